package netnstests

import (
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The name server's addresses for containers and for the host.
const forContainers, forHost = "169.254.64.53", "169.254.64.54"

// findWeb waits until a container and its host resolve web.
func findWeb(t *testing.T, c, host *lab.NS) {
	t.Helper()
	for _, at := range []string{forContainers, forHost} {
		findsAt(t, c, at, "web.weave.local.", mdns.TypeA, "10.2.1.1")
		findsAt(t, host, at, "web.weave.local.", mdns.TypeA, "10.2.1.1")
	}
}

// keptSocket opens a socket to a name server and keeps it, as nginx does. finds waits until web resolves through it.
func keptSocket(t *testing.T, n *lab.NS, server string) (finds func()) {
	t.Helper()
	conn, err := n.DialUDP(server + ":53")
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return func() {
		t.Helper()
		eventually(t, soon, func() error {
			if m, _, err := exchangeOn(conn, forA("web.weave.local")); err != nil || !slices.Equal(addresses(m), []string{"10.2.1.1"}) {
				return fmt.Errorf("the old socket of %s to %s: %v, %w", n.Name, server, m, err)
			}
			return nil
		})
	}
}

// otherNAT makes a host track connections, as an engine does.
const otherNAT = "add table ip others; add chain ip others c { type nat hook postrouting priority 100; }; add rule ip others c oifname nowhere masquerade"

// A published port 53 and the host's dnsmasq work as on a twin without weave, whether they start before or after it. weave's names work
// beside them.
func TestPort53StaysFree(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	const answer = "192.0.2.80"
	const dnsmasq = "dnsmasq --conf-file=/dev/null --no-resolv --user=root --pid-file=/run/dnsmasq.pid --address=/example.com/" + answer
	for kind, variants := range map[string][]string{"docker": {""}, "podman": {""}, "dnsmasq": {"", "--bind-interfaces", "--bind-dynamic"}} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			needs(t, kind, "dnsmasq", "busybox")
			ms := machines(t, 2)
			twin, m := ms[0], ms[1]
			for _, m := range ms {
				if kind == "docker" {
					must(t, m.StartDocker("--ip-masq"))
				}
				if kind != "dnsmasq" {
					must(t, m.Import(kind, lab.ImageName, idles))
				}
			}
			start := func(m *lab.Machine, flags string) {
				t.Helper()
				if kind == "dnsmasq" {
					good(t, m.Run(words("%s %s", dnsmasq, flags)...))
					return
				}
				good(t, m.Run(words("%s run -d --name dns --network bridge --stop-timeout 0 -p 53:53 -p 53:53/udp %s", kind, lab.ImageName)...))
				pid := good(t, m.Run(kind, "inspect", "-f", "{{.State.Pid}}", "dns"))
				good(t, m.Run(words("nsenter -n -t %s %s", pid, dnsmasq)...))
			}
			stop := func(m *lab.Machine) {
				t.Helper()
				good(t, m.Run("sh", "-c", "kill $(cat /run/dnsmasq.pid)"))
				if kind != "dnsmasq" {
					good(t, m.Run(kind, "rm", "-f", "dns"))
				}
				prints(t, `^$`, m.Run, "ss", "-Hlntu", "sport = 53 and not src 169.254.64.0/18")
			}
			answers := func(m *lab.Machine) {
				t.Helper()
				for _, from := range ms {
					findsAt(t, from.Host.NS, m.Host.IP, "www.example.com.", mdns.TypeA, answer)
				}
			}
			var c *lab.NS
			both := func() {
				t.Helper()
				answers(m)
				findWeb(t, c, m.Host.NS)
			}
			for _, flags := range variants {
				start(twin, flags)
				answers(twin)
				stop(twin)

				start(m, flags)
				good(t, m.Weave("launch"))
				if c == nil {
					pid := good(t, m.Run("sh", "-c", "ip netns add web; ip netns exec web sh -c 'sleep 1000 >/dev/null 2>&1 & echo $!'"))
					good(t, m.Weave("attach", "10.2.1.1/24", "--name", "web", "web"))
					var err error
					c, err = lab.NSOf(m.Path("/proc/" + pid))
					must(t, err)
					t.Cleanup(func() { _ = c.Close() })
				}
				both()
				stop(m)
				good(t, m.Weave("stop"))
				good(t, m.Weave("launch")) // first, as after a boot
				start(m, flags)
				both()
				good(t, m.Run("sh", "-ec", "nft list table ip weave-service >/run/saved; nft -f /run/saved"))
				good(t, m.Weave("stop"))
				answers(m)
				stop(m)
			}
		})
	}
}

// The redirection to the name server's port follows changes of that port and of the host's rules, also for clients that keep their socket.
func TestNamesRedirection(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	if rules := nft(t, h, "list", "table", "inet", "weave"); !strings.Contains(rules, "notrack") {
		t.Errorf("bridged packets are tracked:\n%s", rules)
	}
	if held := system(t, h.NS, "ss", "-Hlntu", "sport = 53"); held != "" {
		t.Fatalf("weave holds port 53:\n%s", held)
	}
	c, d := named(t, h, "10.2.1.1/24", "--name", "web"), dockerRules(t, h)
	relaunch := func(flags ...string) {
		t.Helper()
		run(t, h, "stop")
		launch(t, h, flags...)
	}
	relaunch()
	inContainer := keptSocket(t, c.NS, forContainers)
	onHost := keptSocket(t, h.NS, forHost)
	onDocker := keptSocket(t, d.NS, "172.17.0.1")
	works := func() {
		t.Helper()
		findWeb(t, c.NS, h.NS)
		inContainer()
		onHost()
		onDocker()
	}
	table := func() lab.Result { return h.Run(t.Context(), nil, "", "nft", "list", "table", "ip", "weave-service") }
	load := func(rules string) { good(t, h.Run(t.Context(), nil, rules, "nft", "-f", "-")) }
	becomes := func(want string) {
		t.Helper()
		eventually(t, soon, func() error {
			if got := table().Stdout; got != want {
				return fmt.Errorf("the table is\n%s\nwant\n%s", got, want)
			}
			return nil
		})
		works()
	}
	works()
	stale := table().Stdout

	run(t, h, "stop")
	listens(t, h.NS, ":334")
	launch(t, h)
	works()
	current := table().Stdout
	for _, rules := range []string{stale, "delete table ip weave-service\n" + stale, "flush ruleset\n" + otherNAT} {
		load(rules)
		becomes(current)
	}

	relaunch("--dns-listen-address", "0.0.0.0:53")
	works()
	current = table().Stdout
	load(stale)
	becomes(current)
	relaunch()
	works()

	// No other server answers in place of a stopped daemon.
	serveOutsideWithTCP(t, h, "0.0.0.0", "192.0.2.1")
	run(t, h, "stop")
	if m, err := query(c.NS, "udp", forContainers, "web.weave.local.", mdns.TypeA); err == nil {
		t.Errorf("without a daemon: %v", m)
	}
	good(t, h.Weave("reset", "--force"))
	if r := table(); r.RC == 0 {
		t.Errorf("reset left %s", r.Stdout)
	}
}

// The name server takes port 53 if the kernel refuses the redirection.
func TestNamesWithoutRedirection(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	owner := exec.CommandContext(t.Context(), "nft", "-i")
	owner.Env = []string{"HOME=/nonexistent"} // it would save its history
	commands, err := owner.StdinPipe()
	must(t, err, h.Start(owner))
	t.Cleanup(func() { _ = owner.Wait() })
	_, err = io.WriteString(commands, "add table ip weave-service { flags owner; }\n")
	must(t, err)
	succeeds(t, func(args ...string) lab.Result { return h.Run(t.Context(), nil, "", "nft", args...) }, "list table ip weave-service")
	launch(t, h)
	c := named(t, h, "10.2.1.1/24", "--name", "web")
	findWeb(t, c.NS, h.NS)
	nameAt(t, c.NS, asked, "web.weave.local.", "10.2.1.1")
	if log := h.Log(); !strings.Contains(log, "weave listens on port 53") {
		t.Errorf("no warning:\n%s", log)
	}
}
