package netnstests

import (
	"io"
	"net"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// firewalled is a host with two containers on one bridge: weave's, on which it is exposed, or else the engine's own.
type firewalled struct {
	engineHost
	bridge string
	client *lab.NS
	server string // address of an echo service
}

func newFirewalled(t *testing.T, m *lab.Machine, engine string, woven bool) firewalled {
	t.Helper()
	h := firewalled{Machine: m, engine: engine, bridge: engine + "0"}
	// The firewalls write to these directories, which all machines share.
	h.sh(t, `for d in /etc/ufw /etc/default /etc/firewalld; do mkdir -p /run/etc; cp -a $d /run$d; mount --bind /run$d $d; done`)
	if engine == "docker" {
		must(t, m.StartDocker("--ip6tables=false"))
	}
	must(t, m.Import(engine, lab.ImageName, idles), m.Host.Sysctl("net/bridge/bridge-nf-call-iptables", "1"))
	options := ""
	if woven {
		good(t, m.Weave("launch"))
		good(t, m.Weave("expose"))
		if h.bridge, options = "weave", "--network weave"; engine == "podman" {
			good(t, m.Weave("setup-podman"))
			options = "--network none --label weave=true"
		}
	}
	for _, name := range []string{"client", "server"} {
		good(t, h.Run(words("%s run -d --name %s %s %s", engine, name, options, lab.ImageName)...))
	}
	if woven {
		h.server = address(t, m, "server") + ":5000"
	} else {
		h.server = good(t, h.Run(engine, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}:5000", "server"))
	}
	ends := enter(t, h.engineHost, "client", "server")
	h.client = ends[0].NS
	lab.Serve(listens(t, ends[1].NS, h.server), func(c net.Conn) { _, _ = io.Copy(c, c) })
	return h
}

// sh runs a script that must succeed.
func (h firewalled) sh(t *testing.T, script string) {
	t.Helper()
	good(t, h.Run("sh", "-ec", script))
}

// survives opens a busy and an idle connection, and runs the scripts. The busy one must go on after each, for longer than the daemon needs
// to react. The idle one and a new one must work at the end.
func (h firewalled) survives(t *testing.T, scripts ...string) {
	t.Helper()
	const pace, rounds = 10 * time.Millisecond, 40
	dial := func() net.Conn {
		c, err := h.client.Dial(h.server, soon)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	echo := func(c net.Conn) error {
		block := make([]byte, 32<<10)
		_ = c.SetDeadline(time.Now().Add(settle))
		_, err := c.Write(block)
		if err == nil {
			_, err = io.ReadFull(c, block)
		}
		return err
	}
	goesOn := func(c net.Conn, script string) {
		t.Helper()
		ended := make(chan lab.Result, 1)
		go func() { ended <- h.Run("sh", "-ec", script) }()
		for left, tick := rounds, time.Tick(pace); left > 0; left -= len(ended) {
			if err := echo(c); err != nil {
				t.Fatalf("a busy connection, at %q: %v", script, err)
			}
			<-tick
		}
		good(t, <-ended)
	}
	goesOn(dial(), "true") // until the daemon has reacted to the first rules
	busy, idle := dial(), dial()
	must(t, echo(idle))
	for _, script := range scripts {
		goesOn(busy, script)
	}
	must(t, echo(idle), echo(dial()))
}

const dropInvalid = " -m conntrack --ctstate INVALID -j DROP"

// Connections between containers survive a firewall's reload and restart, as they do on a host without weave.
func TestFirewallReload(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "ufw", "firewalld", "dbus-daemon")
	const (
		start = "firewalld --log-target console >/run/firewalld.log 2>&1; timeout 60 sh -c 'until firewall-cmd -q --state; do :; done'"
		stop  = "pid=$(cat /run/firewalld.pid); kill $pid; while [ -e /proc/$pid ]; do busybox usleep 20000; done"
	)
	for _, engine := range []string{"docker", "podman"} {
		for name, woven := range map[string]bool{"twin": false, "weave": true} {
			t.Run(engine+"/"+name, func(t *testing.T) {
				t.Parallel()
				h := newFirewalled(t, machines(t, 1)[0], engine, woven)
				t.Run("firewalld", func(t *testing.T) {
					writeOn(t, h.Machine, "/etc/firewalld/zones/trusted.xml", `<zone target="ACCEPT"><interface name="`+h.bridge+`"/></zone>`)
					h.sh(t, "mkdir /run/dbus; dbus-daemon --system; "+start)
					defer h.sh(t, stop)
					h.survives(t, "firewall-cmd --reload", stop, start)
				})
				t.Run("flush", func(t *testing.T) {
					chain := map[string]string{"docker": "DOCKER-USER", "podman": "FORWARD"}[engine]
					defer h.sh(t, "iptables -F "+chain)
					h.sh(t, "iptables -I "+chain+dropInvalid)
					h.survives(t, "iptables -F "+chain, "iptables -I "+chain+dropInvalid)
				})
				t.Run("ufw", func(t *testing.T) {
					h.sh(t, "sed -i 's/^IPV6=yes/IPV6=no/; /^DEFAULT_FORWARD_POLICY/s/DROP/ACCEPT/' /etc/default/ufw; "+
						"sed -i '/^COMMIT/i -A ufw-before-forward"+dropInvalid+"' /etc/ufw/before.rules; ufw --force enable")
					h.survives(t, "ufw reload", "ufw disable", "ufw --force enable")
				})
			})
		}
	}
}
