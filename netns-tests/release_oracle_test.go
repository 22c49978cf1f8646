package netnstests

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const curl = "curl -sS --fail --unix-socket /run/weave/weave-api.sock http://weave"

// A correction is an intended change in the answers to some commands. An answer is the standard output, and then a line such as
// "exit code 0". Its varying parts are already replaced.
type correction struct {
	reason   string
	commands []string
	what     string // a regular expression for a part of the earlier answer
	by       string // the template of its replacement
}

// corrections lists all intended differences from the previous release. They also apply to its recorded answers.
var corrections = []correction{{
	reason:   "the default has never applied to a container's way out",
	commands: []string{"weave policy test 10.2.1.1 192.0.2.1 icmp"},
	what:     `denied by default(\s+exit code) 2`,
	by:       "allowed: it is outside weave's networks, and no rule denies that address$1 0",
}}

// corrected returns the previous release's answer to a command, as this version must give it.
func corrected(command, answer string) string {
	for _, c := range corrections {
		if slices.Contains(c.commands, command) {
			answer = regexp.MustCompile(c.what).ReplaceAllString(answer, c.by)
		}
	}
	return answer
}

// edgeCases lists commands that meet mistakes and edge cases, in the form of recorded.
var edgeCases = [][]string{
	{"ps", "nobody"},
	{"ps", "nobody", "@web"},
	{"ps", "/no/such/path"},
	{"ps", "weave:expose"},
	{"policy", "test", "app", "store", "80"},
	{"policy", "test", "store", "app"},
	{"policy", "test", "web", "gate", "udp/53"},
	{"policy", "test", "10.2.1.1", "192.0.2.1", "icmp"},
	{"policy", "test", "nobody", "web"},
	{"dns-lookup", "nobody"},
	{"dns-remove", "nobody"},
	{"dns-remove", "192.0.2.8", "-h", "nobody.weave.local"},
	{"dns-add", "nobody"},
	{"attach", "nobody"},
	{"attach", "@web"},
	{"detach", "nobody"},
	{"detach", "10.2.9.9/24", "@web"},
	{"hide", "10.2.9.9/24"},
	{"forget", "10.99.0.78"},
	{"rmpeer", "nobody"},
	{"rmpeer", "two"},
	{"admit", "nobody"},
	{"expel", "nobody"},
	{"service", "remove", "9001"},
	{"password", "retire", "third"},
	{"password", "add", "second"},
	{"status", "nonsense"},
	{"report", "-f", "{{.Nonsense}}"},
	{"prime"},
	{"launch"},
}

// aboutContainers lists the commands that need an engine, and so are not among the recorded ones.
var aboutContainers = []string{
	"weave ps store",
	"weave ps queue",
	"weave ps --all-hosts",
	"weave ps --json",
	"weave status --json dns",
	"weave status --json networks",
	"weave status --all-hosts",
	"weave status --all-hosts dns",
	"weave dns-lookup store",
	"weave dns-lookup queue",
	"weave dns-lookup api",
	"weave policy test web queue 80",
	curl + "/status",
	curl + "/status/dns",
	curl + "/status/networks",
	curl + "/ps",
	curl + "/ps?name=web",
	curl + "/lookup/api",
	curl + "/service",
	"docker exec web nslookup -type=a store.weave.local.",
	"docker exec web nslookup -type=a api.weave.local.",
	"docker exec web nslookup -type=a tasks.api.weave.local.",
	"docker exec web ip route show dev ethwe",
	"docker network inspect -f {{.Options}} front",
	"docker network create -d weavemesh --subnet 10.8.1.0/24 -o com.example.owner=x owned",
	"docker network create -d weavemesh --subnet 10.8.2.0/24 --ipam-driver weavemesh --ipam-opt com.example.owner=x pooled",
	"docker network inspect -f {{.Options}}{{.IPAM.Options}} owned pooled",
}

// mistyped lists commands that must fail. They run last, because they leave networks behind if they succeed.
var mistyped = []string{
	"docker network create -d weavemesh --subnet 10.8.3.0/24 -o mut=1200 mistyped",
	"docker network create -d weavemesh --subnet 10.8.4.0/24 --ipam-driver weavemesh --ipam-opt size=24 sized",
}

// oracleCommands returns the recorded commands, and then those of the lists above that are not among them.
// The words of a command are separated by tabs.
func oracleCommands() (all []string) {
	for _, args := range slices.Concat(recorded, edgeCases) {
		all = append(all, strings.ReplaceAll("weave\t"+strings.Join(args, "\t"), "\t@", "\t"))
	}
	more := slices.Clone(aboutContainers)
	for _, c := range corrections {
		more = append(more, c.commands...)
	}
	for _, command := range append(more, mistyped...) {
		if command = strings.ReplaceAll(command, " ", "\t"); !slices.Contains(all, command) {
			all = append(all, command)
		}
	}
	return all
}

// In the same scenario, this version and the previous release print the same fields into a pipe and have the same exit codes, except for
// the corrections. All programs meet the same containers, one after the other.
//
//	web (healthy), store (unhealthy), queue (starting) ── host1 ═══ host2 ── app (a plain namespace)
func TestDockerAnswersLikePreviousRelease(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox", "curl")
	previousBin := releaseBinary(t, previousRelease)
	ms := machines(t, 2)
	one, two := ms[0], ms[1]
	nowBin := one.Host.Bin
	must(t, one.StartDocker(), one.Import("docker", lab.ImageName, idles))
	for _, c := range []struct{ name, check, health string }{
		{"web", "true --health-interval 2s", "healthy"},
		{"store", "false --health-interval 2s --health-retries 1", "unhealthy"},
		{"queue", "true --health-interval 1h", "starting"},
	} {
		good(t, one.Docker(words("run -d --name %s --hostname %[1]s.weave.local --health-cmd %s %s", c.name, c.check, lab.ImageName)...))
		defer prints(t, "^"+c.health+"$", one.Docker, "inspect", "-f", "{{.State.Health.Status}}", c.name) // the scenario has not changed it
	}
	prints(t, "^healthy\nunhealthy$", one.Docker, "inspect", "-f", "{{.State.Health.Status}}", "web", "store")
	good(t, two.Run("sh", "-c", "ip netns add app && ip route add 10.8.0.0/25 dev lo"))
	greets(t, two.Host.NS, two.Host.IP+":70", "file")

	previous := oracleAnswers(t, one, two, previousBin)
	now := oracleAnswers(t, one, two, nowBin)
	for i, command := range oracleCommands() {
		command = strings.ReplaceAll(command, "\t", " ")
		for _, c := range corrections {
			if slices.Contains(c.commands, command) && !regexp.MustCompile(c.what).MatchString(previous[i]) {
				t.Errorf("%s: the previous release's answer lacks %q, although %s:\n%s", command, c.what, c.reason, previous[i])
			}
		}
		want := comparableLines(command, corrected(command, previous[i]))
		if diff := cmp.Diff(want, comparableLines(command, now[i])); diff != "" {
			t.Errorf("%s (-%s +now):\n%s", command, previousRelease, diff)
		}
	}
}

// comparableLines returns the lines of a command's answer, with one space between their fields.
func comparableLines(command, answer string) (lines []string) {
	for line := range strings.Lines(answer) {
		lines = append(lines, strings.Join(strings.Fields(line), " "))
	}
	if strings.Contains(command, "lookup") { // the name server shuffles addresses
		slices.Sort(lines)
	}
	return lines
}

// oracleAnswers sets the scenario up with a program, runs oracleCommands on the first host, and resets both hosts.
func oracleAnswers(t *testing.T, one, two *lab.Machine, bin string) (answers []string) {
	t.Helper()
	one.Host.Bin, two.Host.Bin = bin, bin
	inhabitMachines(t, one, two)
	prints(t, `(?s)"starting".*"unhealthy"`, one.Weave, "ps", "--json")
	prints(t, `^[\d.]+$`, one.Weave, "dns-lookup", "api") // the only fit replica
	prints(t, "overlaps 10.8.0.0/25", one.Weave, "status")
	version := regexp.MustCompile(`\b` + regexp.QuoteMeta(good(t, one.Weave("report", "-f", "{{.Version}}"))) + `\b`)
	for _, command := range oracleCommands() {
		args := strings.Split(command, "\t")
		run := one.Run
		if args[0] == "weave" {
			run, args = one.Weave, args[1:]
		}
		r := run(args...)
		must(t, r.Err)
		text := version.ReplaceAllString(answerOf(r), "VERSION")
		if strings.HasPrefix(command, "docker\tnetwork\tcreate") {
			text = regexp.MustCompile(`^[0-9a-f]{64}\n`).ReplaceAllString(text, "ID\n")
		}
		for _, v := range varying {
			if v.between == runs {
				text = regexp.MustCompile(v.what).ReplaceAllString(text, v.by)
			}
		}
		answers = append(answers, text)
	}
	good(t, one.Docker("network", "disconnect", "front", "web"))
	good(t, one.Run("sh", "-c", "docker network rm $(docker network ls -q -f driver=weavemesh)"))
	// The next program would otherwise attach what the reset has cut off, in any order.
	good(t, one.Weave("detach", "web"))
	good(t, one.Weave("detach", "10.2.1.1/24", "net:default", "store"))
	good(t, one.Weave("detach", "queue"))
	good(t, two.Weave("detach", "app"))
	good(t, one.Weave("reset", "--force"))
	good(t, two.Weave("reset", "--force"))
	return answers
}

// inhabitMachines is like inhabited and addClients, with Docker's containers on the first host. The unfit ones share the name api with
// app. The network front overlaps a route of the second host.
func inhabitMachines(t *testing.T, one, two *lab.Machine) {
	t.Helper()
	do := func(m *lab.Machine, format string, args ...any) {
		t.Helper()
		good(t, m.Weave(words(format, args...)...))
	}
	do(one, "launch --name=8a:00:00:00:00:01 --nickname=one --password=first --no-fastdp")
	do(two, "launch --name=8a:00:00:00:00:02 --nickname=two --password=first --no-fastdp --runtime=none %s", one.Host.IP)
	prints(t, "established.* rtt=", one.Weave, "status", "connections")
	do(one, "prime")
	do(one, "attach web")
	do(one, "attach 10.2.1.1/24 net:default store")
	do(one, "attach queue")
	do(two, "attach --name=app --name=api app")
	for _, name := range []string{"store", "queue"} {
		do(one, "dns-add %s -h api.weave.local", name)
	}
	do(one, "dns-add 192.0.2.7 -h outside.weave.local")
	do(one, "expose 10.2.1.9/24 net:default -h gate.weave.local")
	do(one, "service export 9000 api:90")
	do(one, "service import files:70 %s:70", two.Host.IP)
	do(one, "password add second")
	do(one, "client add phone")
	good(t, one.Policy(clientsPolicy))
	good(t, one.Docker(words("network create -d weavemesh --subnet 10.8.0.0/24 -o mtu=1300 -o com.docker.network.bridge.name=b front")...))
	good(t, one.Docker(words("network connect --ip 10.8.0.200 --driver-opt com.example.port=x front web")...))
	prints(t, `(?m)^front .* one\(1\)`, one.Weave, "status", "networks")
	prints(t, `(?ms)^api +[\d.]+ +net:.*^app .*^web +10\.8\.0\.200 `, one.Weave, "status", "dns")
	prints(t, `(?m)^two: web +10\.8\.0\.200 `, one.Weave, "status", "--all-hosts", "dns")
	prints(t, "clients +2 addresses", one.Weave, "policy", "status")
	eventually(t, settle, func() error {
		if r := one.Weave("service", "list"); strings.Contains(r.Stdout, "unknown") {
			return fmt.Errorf("targets are not checked yet: %v", r)
		}
		return nil
	})
}
