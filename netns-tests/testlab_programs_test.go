package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// untimed removes the time from each line of a lab's log.
const untimed = " | cut -d' ' -f2-"

// Nodes run the programs of the file, and keep their own files across a restart.
func TestLabPrograms(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "jq")
	asRootAndUser(t, 1, func(t *testing.T, o operator, _ *lab.Lab) {
		o.write("server", `#!/bin/sh
trap 'echo $1 ends; rm /run/up; exit 3' TERM
trap 'echo reloads' HUP
echo run >>$WEAVE_LAB_DATA/runs
echo $WEAVE_LAB_NODE >>/tmp/lock
echo $1 $GREETING $(cat /tmp/lock $WEAVE_LAB_DATA/runs) >&2
touch /run/up
while :; do sleep 100 & wait; done`)
		o.write("lab.yaml", `nodes:
  a:
    command: [./server, one word]
    env: {GREETING: hello}
    ready: test -e /run/up
  b:
    command: ./server hello; echo never
    ready: [test, -e, /run/up]
  plain: {private: false}`)
		l := o.startLab("--file lab.yaml --dir out")
		o.prints("weave lab logs a"+untimed, "a one word hello a run")
		l.do("restart b --signal TERM")
		l.do("kill a")
		o.prints("weave lab logs b"+untimed, "b hello b run\nb hello ends\nb hello b b run run")
		const timeline = "-- restart b --signal TERM\n-- b exited with code 3\n-- b starts\n-- b is ready\n-- kill a\n-- a exited with code 137"
		o.prints("weave lab logs --timeline | tail -6"+untimed, timeline)
		o.prints("weave lab status --json | jq -c '[.nodes[] | .program, .exit_code]'", `["exited",137,"running",null,null,null,null,null]`)
		l.do("kill b --signal hup")
		l.until("weave lab logs | grep 'b reloads'")
		o.prints("weave lab exec plain sh -c 'ls /tmp/lock /run/up $WEAVE_LAB_DATA/runs 2>/dev/null | wc -l'", "0")
		bad(t, o.try("weave lab restart plain"), "plain has no program to restart")
		bad(t, o.try("weave lab logs plain"), "plain has no log")
		bad(t, o.try("weave lab --dir out -- true"), "another lab is running in out")
		if r := l.wait(); r.RC != 0 || r.Stderr != "" {
			t.Error(r)
		}
		o.prints("cat out/a.log out/data/b/runs", "one word hello a run\nrun\nrun")
		o.prints("tail -8 out/timeline.txt"+untimed, timeline+"\n-- kill b --signal hup\n-- tester exited with code 0")
	})
}

// A program that does not get ready ends the lab with its last words, before the command runs.
func TestLabProgramFails(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	for node, want := range map[string]string{
		`{command: "printf 'no disk'; exit 4", ready: "false"}`:          "a exited with code 4 before it was ready\nIts log ends with:\n  no disk",
		`{command: sleep 100, ready: echo busy; sleep 100, timeout: 2s}`: "a is not ready after 2s: \"echo busy; sleep 100\" did not end; correct it, or raise the timeout\nThe check printed:\n  busy",
		`{command: [nosuch]}`: "start the program of a: nosuch: command not found",
	} {
		o.write("lab.yaml", "nodes: {a: "+node+"}\ntest: echo ran")
		r := o.try("weave lab --file lab.yaml")
		if bad(t, r, want); r.Stdout != "" || r.RC != 1 {
			t.Error(r)
		}
	}

	// A later failure is a warning.
	o.write("lab.yaml", "nodes: {a: {command: echo boom; exit 3}}\ntest: until weave lab status | grep -q exited; do sleep 0.1; done")
	if r := o.try("weave lab --file lab.yaml"); r.RC != 0 || !strings.HasPrefix(r.Stderr, "WARNING: weave lab: a exited with code 3\nIts log ends with:\n  boom\n") {
		t.Error(r)
	}
}

// Scheduled faults happen in the order of their times. One that fails fails the lab, and one that never happens is reported.
func TestLabSchedule(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	o := userOf(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
	o.write("lab.yaml", `nodes:
  n1,n2: {command: sleep 100}
faults:
  - heal --after 300ms
  - pause n2 --after 200ms
  - cut n1 --after 100ms
  - link --delay 1ms
  - kill n2 --after 1h
test: |
  await() { until weave lab logs --timeline | grep -q "$1"; do sleep 0.1; done; }
  await heal
  weave lab kill n2 --signal TERM --after 1ms
  await failed
  weave lab status | tail -2`)
	r := o.try("weave lab --file lab.yaml --name l --seed 1 --dir .")
	bad(t, r, `"kill n2 --signal TERM" failed: n2 is paused`)
	bad(t, r, `ended before "kill n2 --after 1h0m0s"`)
	if r.Stdout != "SCHEDULED\nkill n2 --after 1h0m0s\n" {
		t.Error(r)
	}
	o.prints("head -7 timeline.txt"+untimed,
		"-- link --delay 1ms\n-- n1 starts\n-- n2 starts\n-- lab l is ready, with seed 1\n-- cut n1\n-- pause n2\n-- heal")
}

// The name server answers through a cut and a NAT, moves no counter, and leaves port 53 to the nodes.
func TestLabNameServer(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "busybox", "python3")
	l := usersLab(t, "--nodes db1.example.test,web,home --nat home")
	l.do("cut web")
	l.do("cut home")
	before := l.link("web", "tester")
	for _, node := range []string{"web", "home"} {
		ask := func(args string) string {
			return l.try("weave lab exec " + node + " busybox nslookup " + args + " 10.200.0.253").Stdout
		}
		for args, want := range map[string]string{
			"-type=a DB1.example.test": "Address: 10.200.0.1", "10.200.0.2": "name = web", "-type=a db2.example.test": "NXDOMAIN", "-type=a other.invalid": "REFUSED",
		} {
			if got := ask(args); !strings.Contains(got, want) {
				t.Errorf("%s in %s: got %s, want %s", args, node, got, want)
			}
		}
	}
	l.prints("weave lab exec web getent ahostsv4 db1.example.test. | head -1 | cut -d' ' -f1", "10.200.0.1") // the last dot skips /etc/hosts
	l.prints("weave lab exec db1.example.test hostname", "db1.example.test")
	l.does(`weave lab exec web python3 -c 'import socket; socket.socket(type=socket.SOCK_DGRAM).bind(("", 53))'`)
	if after := l.link("web", "tester"); after != before {
		t.Errorf("queries changed the counters from %+v to %+v", before, after)
	}
}

// An image of Podman is a node like any other, and Podman itself comes to no harm in a lab.
func TestLabImageOfPodman(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needs(t, "podman", "busybox", "newuidmap")
	m := machines(t, 1)[0]
	image, err := lab.Image()
	must(t, err)
	const topology = `nodes:
  web1..web2:
    image: web
    ready: [wget, -qO-, http://127.0.0.1]
  once:
    image: web
    command: echo $WEAVE_LAB_NODE $COLOUR $OUTSIDE >/dev/stdout
    env: {COLOUR: red-$WEAVE_LAB_NODE}
test: |
  get() { busybox wget -qO- http://$1/; }
  get web1
  weave lab exec web1 sh -c 'cat /run/work/given; wget -qO- http://web2'
  weave lab restart web1
  get web1
  weave lab cut web1
  weave lab exec web2 timeout 1 wget -qO- http://web1 2>/dev/null || echo cut off
  weave lab logs once | cut -d' ' -f2-`
	const serves = `echo $(hostname) $(id -u):$(id -g) $PWD $COLOUR >>$WEAVE_LAB_DATA/index.html; exec httpd -f -h $WEAVE_LAB_DATA`
	const web1 = "web1 70:71 /var blue\n"
	path := "PATH=" + usersWeave(t, m) + ":/usr/sbin:/usr/bin:/sbin:/bin"
	root := func(stdin string, args ...string) lab.Result { return m.RunEnv(nil, stdin, args...) }
	for _, run := range []func(string, ...string) lab.Result{m.AsUserWith, root} {
		sh := func(stdin, script string) lab.Result {
			return run(stdin, "env", path, "OUTSIDE=leaks", "sh", "-ec", "mkdir -p ~/lab; cd ~/lab; "+script)
		}
		good(t, run(string(image), "podman", "import", "-q", "-c", "USER 70:71", "-c", "WORKDIR /var", "-c", "ENV COLOUR=blue", "-c", "VOLUME /bin",
			"-c", `ENTRYPOINT ["sh", "-c"]`, "-c", `CMD ["`+serves+`"]`, "-", "web"))
		got := good(t, sh(topology, "cat >lab.yaml; echo a file >given; weave lab --file lab.yaml"))
		if want := web1 + "a file\nweb2 70:71 /var blue\n" + web1 + web1 + "cut off\nonce once red-once"; got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
		// A volume starts with the image's files, and --dir keeps it for the next lab.
		got = good(t, sh("nodes: {a: {image: web}}", `cat >kept.yaml
for _ in 1 2; do weave lab --file kept.yaml --dir out -- weave lab exec --root a sh -c 'echo run >>/bin/runs; echo $(cat /bin/runs)'; done
echo $(cat out/volumes/a/bin/runs)`))
		if got != "run\nrun run\nrun run" {
			t.Errorf("the volume had %q", got)
		}
		bad(t, sh("nodes: {a: {image: web, command: exit 1, ready: 'false'}}", "weave lab --file - -- true"), "replaces the image's entry point")
		// From another terminal, and until kill -9.
		got = good(t, sh("", `mkfifo up; weave lab --file lab.yaml --json -- sleep 100 >up & read -r _ <up
weave lab exec web2 id -u; weave lab exec --root web2 id -u; kill -9 $!`))
		if got != "70\n0" {
			t.Errorf("exec ran as %s", got)
		}
		succeeds(t, func(script ...string) lab.Result { return sh("", script[0]) },
			`! pgrep -a httpd && [ -z "$($([ $(id -u) = 0 ] || echo podman unshare) podman image mount)" ]`)
		bad(t, sh("nodes: {a: {image: localhost/nosuch}}", "REGISTRY_AUTH_FILE=/nosuch weave lab --file - -- true"), "image localhost/nosuch: it is not in 'podman images'")
	}

	good(t, m.WeaveAsUser("launch", "--http-addr", "", "--status-addr", ""))
	const record = "cat $XDG_RUNTIME_DIR/libpod/tmp/pause.pid $XDG_RUNTIME_DIR/libpod/tmp/ns_handles 2>/dev/null | cksum"
	before := good(t, m.AsUser("sh", "-c", record))
	bad(t, m.WeaveAsUser("lab", "--", "podman", "ps"), `give the node "image: NAME"`)
	bad(t, m.WeaveAsUser("run", "--", "/usr/bin/podman", "ps"), "Run it outside")
	if after := good(t, m.AsUser("sh", "-c", record)); after != before || strings.HasSuffix(after, " 0") {
		t.Errorf("Podman's record of its namespace went from %s to %s", before, after)
	}
}
