package netnstests

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// These patterns match what varies between listings: interface indexes and timers.
var (
	linkNumber = regexp.MustCompile(`(?m)^\d+: `)
	lifetime   = regexp.MustCompile(`(valid_lft|preferred_lft) \S+|expires \d+sec|timer +[\d.]+`)
)

// everythingOf lists all kernel state in a namespace that weave could change.
func everythingOf(t *testing.T, n *lab.NS) string {
	t.Helper()
	var all strings.Builder
	for _, words := range [][]string{
		{"ip", "-d", "link"},
		{"ip", "addr"},
		{"ip", "rule"},
		{"ip", "-6", "rule"},
		{"ip", "route", "show", "table", "all"},
		{"ip", "-6", "route", "show", "table", "all"},
		{"bridge", "fdb"},
		{"nft", "-s", "list", "ruleset"},
		{"iptables-save"},
		{"ip6tables-save"},
	} {
		all.WriteString("# " + strings.Join(words, " ") + "\n")
		for line := range strings.Lines(system(t, n, words...)) {
			if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, ":") { // these lines have times and counters
				all.WriteString(lifetime.ReplaceAllString(linkNumber.ReplaceAllString(line, ""), ""))
			}
		}
	}
	return all.String()
}

// differing returns the lines of a that b lacks.
func differing(a, b string) string {
	has := map[string]bool{}
	for line := range strings.Lines(b) {
		has[line] = true
	}
	var out strings.Builder
	for line := range strings.Lines(a) {
		if !has[line] {
			out.WriteString(line)
		}
	}
	return out.String()
}

// sameAs returns an error that shows the differences, if the texts differ.
func sameAs(before, after string) error {
	if before == after {
		return nil
	}
	return fmt.Errorf("gone:\n%sleft:\n%s", differing(before, after), differing(after, before))
}

// A reset removes all of weave's devices, addresses, routes, rules and sets, on the host and in its containers. It leaves those of Docker
// and other programs alone.
func TestResetLeavesWhatWasThere(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	one, two := l.Hosts[0], l.Hosts[1]
	dockerRules(t, one)
	system(t, one.NS, "nft", "add table inet stranger; add chain inet stranger c { type filter hook forward priority 5; policy drop; }; "+
		"add set inet stranger s { type ipv4_addr; elements = { 10.32.0.1 } }; add table bridge stranger; add chain bridge stranger c")
	system(t, one.NS, "ip", "link", "add", "stranger", "type", "bridge")
	system(t, one.NS, "ip", "rule", "add", "from", "192.0.2.1", "table", "77")
	c, err := one.NewContainer()
	must(t, err)
	system(t, c.NS, "nft", "add table inet stranger")
	must(t, one.Sysctl("net/ipv4/ip_forward", "1"), one.Sysctl("net/ipv6/conf/all/forwarding", "0")) // as Docker leaves them
	eventually(t, soon, func() error {
		if text := system(t, one.NS, "ip", "addr"); strings.Contains(text, "tentative") {
			return fmt.Errorf("still looking for doubles:\n%s", text)
		}
		return nil
	})
	host, inside := everythingOf(t, one.NS), everythingOf(t, c.NS)
	launch(t, one)
	launch(t, two, one.IP)
	waitMesh(t, one, two)
	ip := attachTo(t, one, c, "--name", "c")
	_, farIP := attached(t, two)
	pings(t, c, farIP, settle)
	run(t, one, "expose")
	run(t, one, "expose", "10.7.0.1/24", "--without-masquerade")
	greets(t, c.NS, ":80", "one.")
	greets(t, two.NS, ":5432", "two.")
	run(t, one, "service", "export", "8080", ip+":80")
	run(t, one, "service", "import", "db", two.IP+":5432")
	userRun(t, one.Policy("group web name c\nallow * -> web tcp 80\ndefault deny\n"))
	eventually(t, settle, func() error {
		if r := one.Run(t.Context(), nil, "", "nft", "list", "tables"); !strings.Contains(r.Stdout, "bridge weave") {
			return fmt.Errorf("the policy is not enforced: %v", r)
		}
		return overlays(one, "fastdp", 1)
	})
	if everythingOf(t, one.NS) == host || everythingOf(t, c.NS) == inside {
		t.Fatal("nothing has changed that a reset could take away")
	}
	run(t, one, "reset")
	eventually(t, soon, func() error { return sameAs(host, everythingOf(t, one.NS)) })
	eventually(t, soon, func() error { return sameAs(inside, everythingOf(t, c.NS)) })
	launch(t, one) // again from scratch, but reset after the daemon was killed
	run(t, one, "expose")
	must(t, one.KillAll())
	eventually(t, soon, func() error {
		if r := one.Weave("reset", "--force"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return sameAs(host, everythingOf(t, one.NS))
	})
}

// A reset removes weave's networks from Docker and leaves no process, or names the containers that prevent it.
func TestDockerReset(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	reset := func(left string, flags ...string) (warnings string) {
		t.Helper()
		r := m.Weave(append([]string{"reset"}, flags...)...)
		good(t, r)
		got := strings.Fields(good(t, m.Docker("network", "ls", "--filter", "type=custom", "--format", "{{.Name}}")))
		if slices.Sort(got); strings.Join(got, " ") != left {
			t.Fatalf("Docker has the networks %q, want %q: %v", got, left, r)
		}
		return r.Stderr
	}
	quiet := func(warnings string) {
		t.Helper()
		if sockets := good(t, m.Run("ls", "/run/docker/plugins")); warnings != "" || sockets != "" {
			t.Errorf("reset printed %q and left the sockets %q", warnings, sockets)
		}
		eventually(t, settle, func() error {
			if r := m.Run("pgrep", "-x", "weave"); r.RC == 0 {
				return fmt.Errorf("a process is left: %v", r)
			}
			return nil
		})
	}
	good(t, m.Docker("network", "create", "-d", "weavemesh", "idle"))
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	good(t, m.Docker("run", "--name", "db", "--net", "weave", lab.ImageName, "true"))
	warnings := reset("docker_gwbridge weave")
	for _, want := range []string{
		"network weave, which is used by db, web\n", "network docker_gwbridge, which is used by web\n",
		"docker rm -f db web && docker network rm docker_gwbridge weave\n",
	} {
		if !strings.Contains(warnings, want) {
			t.Errorf("no %q in\n%s", want, warnings)
		}
	}
	bad(t, m.Docker("start", "db"), "weave does not run on this host")
	good(t, m.Docker("rm", "-f", "db", "web"))
	good(t, m.Run("rm", "/var/lib/weave/docker.json")) // without the note, a reset assumes the defaults
	quiet(reset(""))

	// A killed daemon has cleaned up nothing. This one also used non-default flags.
	good(t, m.Weave("launch", "--no-restart", "--plugin-mesh-socket=/run/docker/plugins/other.sock"))
	daemon := regexp.MustCompile(`weave starts.* pid=(\d+)`).FindStringSubmatch(m.Log())
	if daemon == nil {
		t.Fatal("the log names no daemon")
	}
	good(t, m.Run("sh", "-c", "kill -KILL "+daemon[1]))
	quiet(reset("", "--force"))

	// A swarm keeps its gateway, also while no task uses it.
	good(t, m.Weave("launch"))
	good(t, m.Docker("swarm", "init", "--advertise-addr", m.Host.IP))
	eventually(t, settle, func() error {
		m.RunEnv(nil, "y\n", "docker", "network", "rm", "ingress")
		if r := m.Docker("network", "inspect", "-f", "{{len .Containers}}", "docker_gwbridge"); strings.TrimSpace(r.Stdout) != "0" || m.Docker("network", "inspect", "ingress").RC == 0 {
			return fmt.Errorf("the ingress network is still there: %v", r)
		}
		return nil
	})
	quiet(reset("docker_gwbridge"))
}
