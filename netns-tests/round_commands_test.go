package netnstests

import "regexp"

// exchange is a short sequence of commands, one per line. It runs on a host with only the engine and on one with weave, and must give the
// same exit codes and output on both. A line that starts with "! " must fail. One with "? " may fail, because not every machine supports
// it. All other lines must succeed.
//
// Exchanges run concurrently, so each must use its own names. The images are those of roundImages. `says NAME WORD` waits until a container
// has logged a word, `becomes NAME FORMAT WORD` waits until inspect shows it, and `direct` bypasses weave.
type exchange struct {
	name  string
	on    string // the engines, separated by spaces; "" means all
	core  bool   // it also runs on older versions of Podman
	lines string
	file  string // the text of ./file
	known []gap
}

// The engines of a round.
const (
	byDocker = "docker" // through weave's proxy
	bySocket = "socket" // the docker client on Podman's socket, also through the proxy
	byPodman = "podman" // the podman command, with weave's hook for all containers
	proxied  = byDocker + " " + bySocket

	notBySocket = byDocker + " " + byPodman // for what Podman 4 does not support through the docker client
)

// gap is an intended difference: the engine's own output, the output with weave, and the reason.
type gap struct {
	on    string
	plain *regexp.Regexp // matches in answer.text
	weave string
	why   string
	both  bool // also rewrite weave's output, as either form may appear
}

func known(on, plain, weave, why string) gap {
	return gap{on: on, plain: regexp.MustCompile(plain), weave: weave, why: why}
}

// Under script, the message is on standard output.
var lostAttach = gap{
	on: bySocket, plain: regexp.MustCompile(`(2> )?Error: read unixpacket .*\n`), both: true,
	why: "Podman may lose its race with a command that ends at once or does not start, with weave or without",
}

var (
	runByShim = known(proxied, `(?m)2> docker: Error response from daemon: [^\n]*(unable to start container process: )(?:error during container init: )?(exec: [^\n]*?)(?:: unknown[^\n.]*(\.?)|$)`,
		"2> docker: Error response from daemon: $1$2$3", "weave's shim looks for the command, the runtime does not say more")
	saidTwice = gap{
		on: proxied, plain: regexp.MustCompile(`(?m)^2> exec: .*\n(2> docker: )`), weave: "$1", both: true,
		why: "the shim may have said so in the container before the proxy ends it",
	}
	hostName = known(proxied, `SHORT-ID\n`, "called\n", "a container's host name is the name by which others find it")
)

// roundImages maps each image of a round to the changes applied to its empty configuration.
var roundImages = map[string][]string{
	"localhost/sleeps": {`CMD ["sh","-c","trap 'exit 0' TERM; echo ready; while sleep 0.1; do :; done"]`},
	"localhost/bare":   nil,
	"localhost/entry":  {`ENTRYPOINT ["sh","-c","echo $# \"$@\"","sh"]`},
	"localhost/both":   {`ENTRYPOINT ["sh","-c","echo $# \"$@\"","sh"]`, `CMD ["one","two words"]`},
	"localhost/rich":   {`ENV COLOUR=red`, `WORKDIR /srv/data`, `USER 12:34`, `VOLUME /keep`, `EXPOSE 80`, `CMD ["sh","-c","id; pwd; echo $COLOUR"]`},
}

var exchanges = []exchange{
	{name: "compose", on: byDocker, file: `version: "2.4"
services:
  web:
    image: localhost/bare
    command: ["sh", "-c", "echo serving; exec nc -ll -p 80 -e echo hello"]
    healthcheck: {test: "nc 127.0.0.1 80", interval: 1s, retries: 60}
    networks: {default: {aliases: [www]}}
  client:
    image: localhost/bare
    depends_on: {web: {condition: service_healthy}}
    command: ["nc", "www", "80"]
`, lines: `
docker-compose -p project -f file run --rm -T client
docker-compose -p project -f file down -t 0`},
	{name: "build", file: `FROM localhost/bare
ARG word=built
RUN echo $word >/word
ENV WORD=$word
ENTRYPOINT ["sh", "-c"]
CMD ["cat /word; echo $WORD"]
`, lines: `
docker build -q -t localhost/built - <file
docker run --rm localhost/built
! printf 'FROM localhost/bare\nRUN false\n' | docker build -q -`, known: []gap{{
		on: byPodman, plain: regexp.MustCompile(`2> .*Implicit hook directories are deprecated.*\n`), both: true,
		why: "Podman's builds warn of any directory of hooks",
	}}},
	{name: "entrypoint without command", core: true, lines: `
docker run --rm localhost/entry
docker run --rm localhost/entry a "b c" ""`},
	{name: "entrypoint and command", lines: `
docker run --rm localhost/both
docker run --rm localhost/both three
docker run --rm --entrypoint echo localhost/both
docker run --rm --entrypoint "" localhost/both echo y`},
	{name: "settings of an image", lines: `
docker run --rm localhost/rich`},
	{name: "no command", lines: `
! docker run --rm localhost/bare
! docker run --rm --entrypoint "" localhost/entry`},
	{name: "commands that cannot run", on: notBySocket, lines: `
! docker run --name nofile localhost/bare foo --bar
! docker run --name nofile1 localhost/bare /no/such/file
! docker run --name nofile2 localhost/bare /etc/passwd
! docker run -d --name nofile3 localhost/bare foo
! docker run --rm localhost/bare foo 2>/dev/null
docker rm nofile; docker rm nofile1; docker rm nofile2; docker rm nofile3`, known: []gap{runByShim, saidTwice}},
	{name: "missing image", lines: `
! docker run --rm --pull never localhost/missing true`, known: []gap{
		known(bySocket, `no such image: (localhost/missing): image not known`, "failed to find image $1: $1: No such image",
			"the proxy asks about the image first, and gives that answer"),
	}},
	{name: "exit codes", lines: `
! docker run --rm localhost/bare false
! docker run --rm localhost/bare sh -c 'exit 125'
! docker run --rm localhost/bare sh -c 'exit 126'
! docker run --rm localhost/bare sh -c 'exit 127'
! docker run --rm localhost/bare sh -c 'sh -c "kill -9 \$\$"; exit $?'`},
	{name: "first process", lines: `
docker run --rm localhost/bare sh -c 'echo $$; tr "\0" " " </proc/1/cmdline; ls /proc/self/fd | wc -l; grep -E "Sig...:|Cap|NoNew|Seccomp:" /proc/self/status; ulimit -n; umask'
! docker run --rm --init localhost/bare sh -c 'echo works; exit 4'`},
	{name: "user, directory, environment", lines: `
docker run --rm --user 1000:1001 --group-add 7 -w /tmp -e A=1 -e 'B=two words' -e HOSTNAME=x localhost/bare sh -c 'id; pwd; env | sort'
! docker run --rm --user nobody localhost/bare id`},
	{name: "input", core: true, lines: `
echo hello | docker run --rm -i localhost/bare cat
! echo 'exit 6' | docker run --rm -i localhost/bare sh
docker create -i --name takes localhost/bare cat
echo word | docker start -ai takes
docker rm takes`},
	{name: "outputs and terminal", lines: `
docker run --rm localhost/bare sh -c 'echo out; echo err >&2'
docker run --rm -t localhost/bare sh -c 'tty; echo error >&2'
! script -qec "docker run --rm -it localhost/bare sh -c 'tty; test -t 0 && echo terminal; exit 3'" /dev/null`, known: []gap{lostAttach}},
	{name: "signal to the client", on: byDocker, lines: `
docker run --name signalled localhost/bare sh -c 'trap "echo caught; exit 9" TERM; echo ready; while sleep 0.1; do :; done' >out & echo $! >pid
says signalled ready
kill -TERM $(cat pid); wait $(cat pid); test $? = 9
cat out; docker rm signalled`},
	{name: "stop and kill", lines: `
docker run -d --name stopped localhost/bare sh -c 'trap "echo caught; exit 5" TERM; trap "echo user" USR1; echo ready; while sleep 0.1; do :; done'
says stopped ready
docker kill -s USR1 stopped
says stopped user
docker stop stopped
docker wait stopped
docker logs stopped
docker inspect -f '{{.State.Status}} {{.State.ExitCode}} {{.State.OOMKilled}} {{.State.Pid}}' stopped
docker start stopped
docker kill stopped
docker wait stopped
! docker kill stopped
docker rm stopped
! docker rm stopped`},
	{name: "exec", core: true, lines: `
docker run -d --name execs localhost/sleeps
! echo input | docker exec -i -u 5:6 -w /etc -e A=b execs sh -c 'id; pwd; cat; echo $A; echo err >&2; exit 7'
! docker exec execs foo
! docker exec execs /etc/passwd
! script -qec "docker exec -it execs sh -c 'tty; exit 8'" /dev/null
docker rm -f execs
! docker exec execs true`, known: []gap{lostAttach}},
	{name: "create, start, logs", core: true, lines: `
docker create --name made localhost/bare sh -c 'echo first; echo made; exit 2'
docker inspect -f '{{.State.Status}}' made
! docker start -a made
docker logs --tail 1 -t made
! docker run --name made localhost/bare true
docker rm made`},
	{name: "restart and pause", lines: `
docker run -d --name again --stop-signal KILL localhost/sleeps
docker pause again
docker ps --filter name=again --format '{{.Names}} {{.Status}}'
! docker exec again true
docker unpause again
docker restart again
docker inspect -f '{{.State.Running}} {{.RestartCount}}' again
docker rename again other
! docker rm other
docker rm -f other`},
	{name: "restart policy", lines: `
docker run -d --name tries --restart on-failure:1 localhost/bare sh -c 'echo once; exit 1'
becomes tries '{{.State.Status}} {{.RestartCount}}' 'exited 1'
docker logs tries
docker rm tries`},
	{name: "copy", lines: `
docker create --name holds localhost/sleeps
echo text >from; touch -t 200102030405 from; docker cp from holds:/tmp/to
docker cp holds:/tmp/to - | tar -tv | cut -c 1-10,40-
! docker cp holds:/missing .
docker rm holds`},
	{name: "attach", on: proxied, lines: `
docker run -d -i --name attached localhost/bare sh -c 'read word; echo "got $word"; exit 3'
! echo word | docker attach attached >/dev/null
docker logs attached
docker rm attached`},
	{name: "changes of files", lines: `
docker run --name differs localhost/bare sh -c 'echo x >/tmp/new; rm /etc/group'
docker diff differs | sort
docker export differs | tar -t | grep -v ^bin/ | sort
docker rm differs`, known: []gap{
		known(proxied, `A /tmp/new\n`, "A /tmp/new\nA /w\n", "the engine makes the directory for the shim's mount"),
		known(proxied, `var/\n`, "var/\nw/\n", "the same"),
	}},
	{name: "commit", on: notBySocket, core: true, lines: `
docker run --name origin localhost/both
docker commit origin localhost/committed
docker image inspect -f '{{json .Config.Entrypoint}} {{json .Config.Cmd}}' localhost/committed
docker image inspect -f '{{range .Config.Env}}{{println .}}{{end}}' localhost/committed | sort
docker run --rm localhost/committed
direct run --rm --network none localhost/committed z
docker commit -c 'ENTRYPOINT ["echo"]' -c 'CMD ["changed"]' origin localhost/changed
direct run --rm --network none localhost/changed
docker rm origin`},
	{name: "inspect", lines: `
docker run -d --name shown --restart unless-stopped --user 3:4 -w /tmp -l a=b -l example.test= --memory 64m --tmpfs /scratch -v named:/data:ro -p 127.0.0.1:8099:80 localhost/sleeps
docker inspect -f '{{.Name}} {{.State.Status}} {{.State.Running}} {{.State.ExitCode}} {{.Config.Image}} {{.Driver}}' shown
docker inspect -f '{{json .Config.Labels}} {{.Config.User}} {{.Config.WorkingDir}} {{json .Config.Cmd}} {{.Config.Tty}}' shown
docker inspect -f '{{.HostConfig.RestartPolicy.Name}} {{.HostConfig.NetworkMode}} {{.HostConfig.Memory}} {{json .HostConfig.PortBindings}} {{json .HostConfig.Tmpfs}}' shown
docker inspect -f '{{range .Mounts}}{{if ne .Destination "/w"}}{{.Type}} {{.Name}} {{.Destination}} {{.RW}} {{end}}{{end}}' shown
docker inspect -f '{{json .Config.Entrypoint}} {{.Path}} {{json .Args}}' shown
docker inspect -f '{{range $k, $v := .NetworkSettings.Networks}}{{$k}} {{$v.IPAddress}} {{end}}{{json .NetworkSettings.Ports}}' shown
docker inspect -f '{{.Config.Hostname}}' shown
docker ps --filter label=example.test --format '{{.Names}} {{.Image}} {{.Ports}} {{.Label "a"}} {{.Status}}'
docker ps --filter label=example.test --format '{{.Command}}'
docker port shown
docker top shown -o pid,args | grep -o 'sh -c.*'
docker rm -f shown
! docker inspect shown`, known: []gap{
		known(proxied, `SHORT-ID\n`, "shown\n", hostName.why),
		known(proxied, `(null|\[\]) sh \["-c"`, `["/w/w"] /w/w ["sh","-c"`, "the shim starts first"),
		known(proxied, `"sh -c 'trap 'exit 0…"`, `"/w/w sh -c 'trap 'e…"`, "the shim starts first"),
	}},
	{name: "host name", lines: `
docker run --rm --hostname own localhost/bare hostname
docker run --rm --uts host localhost/bare hostname
docker run --rm --name called localhost/bare hostname`, known: []gap{hostName}},
	{name: "networks of others", lines: `
docker run --rm --network host localhost/bare sh -c 'hostname; ls /sys/class/net/eth0/address; tr "\0" " " </proc/1/cmdline'
docker run -d --name serves --network none localhost/bare nc -ll -p 80 -e echo answer
docker run --rm --network container:serves localhost/bare sh -c 'until nc 127.0.0.1 80; do :; done'
docker rm -f serves
! docker run --rm --network container:serves localhost/bare true`},
	{name: "network of the user", lines: `
docker network create mine
docker run -d --name first --network mine --network-alias one localhost/bare nc -ll -p 80 -e echo answer
docker run --rm --network mine localhost/bare sh -c 'until nc first 80; do :; done; nc one 80; true'
docker inspect -f '{{range $k, $v := .NetworkSettings.Networks}}{{$k}} {{end}}' first
docker rm -f first
docker network rm mine`},
	{name: "published port", lines: `
docker run -d --name published -p 8098:80 localhost/bare nc -ll -p 80 -e echo answer
docker port published 80
until busybox nc 127.0.0.1 8098 2>/dev/null | grep answer; do sleep 0.1; done
docker rm -f published`},
	{name: "volumes", lines: `
docker volume create kept
docker create --name has -v kept:/data localhost/bare true
mkdir dir; echo bound >dir/f; docker run --rm --volumes-from has -v "$PWD/dir:/dir:ro" localhost/bare sh -c 'cp /dir/f /data'
! docker run --rm --read-only -v kept:/data:ro --tmpfs /tmp localhost/bare sh -c 'cat /data/f; touch /tmp/x; touch /x; touch /data/g'
! docker volume rm kept
docker rm has
docker volume rm kept`},
	{name: "privileges", lines: `
docker run --rm --cap-drop ALL --security-opt no-new-privileges --user 7:8 --read-only localhost/bare grep -E 'Cap|NoNew' /proc/self/status
? docker run --rm --privileged localhost/bare grep CapEff /proc/self/status
docker run --rm --userns host --ipc host localhost/bare cat /proc/self/uid_map`},
	{name: "limits", lines: `
docker run --rm --memory 64m --pids-limit 50 --shm-size 8m --sysctl net.ipv4.ip_default_ttl=33 localhost/bare sh -c 'df -k /dev/shm; cat /proc/sys/net/ipv4/ip_default_ttl'`},
	{name: "hosts and name servers", lines: `
docker run --rm --add-host there:10.1.2.3 --dns 10.1.2.3 --dns-search corp.example localhost/bare sh -c 'grep there /etc/hosts; grep -o 10.1.2.3 /etc/resolv.conf; grep -o corp.example /etc/resolv.conf; true'`, known: []gap{{
		on: byPodman, plain: regexp.MustCompile(`(?m)^(10\.1\.2\.3|corp\.example)\n`), both: true,
		why: "weave's name server takes the place of others; Podman 5 does not tell its hooks what else was asked for",
	}}},
	{name: "id file and removal", lines: `
docker run -d --rm --cidfile id localhost/bare true; wc -c <id
until ! docker inspect $(cat id) >/dev/null 2>&1; do sleep 0.1; done`},
	{name: "healthcheck", on: byDocker, lines: `
docker run -d --name healthy --health-cmd 'test -e /tmp/ok' --health-interval 200ms --health-retries 1 localhost/bare sh -c 'touch /tmp/ok; sleep 1000'
becomes healthy '{{.State.Health.Status}}' healthy
docker exec healthy rm /tmp/ok
becomes healthy '{{.State.Health.Status}}' unhealthy
docker rm -f healthy`},
	{name: "images", on: proxied, lines: `
docker tag localhost/bare localhost/tagged:v1
docker rmi localhost/tagged:v1
! docker rmi localhost/tagged:v1
docker version --format '{{.Server.Version}} {{.Server.Os}}'
docker info --format '{{.Driver}} {{.Name}}'`},
}
