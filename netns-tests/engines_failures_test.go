package netnstests

import (
	"fmt"
	"net"
	"net/http"
	"regexp"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A breakage is something that works again without a restart of weave, and is a problem until then.
type breakage struct {
	name    string
	cause   func(t *testing.T) // nil if it was broken before the launch
	problem string             // a pattern for the only problem
	mend    func(t *testing.T) // it also waits until the thing works
}

// breakEach tries the breakages in turn.
func breakEach(t *testing.T, weave func(...string) lab.Result, list ...breakage) {
	t.Helper()
	problems := []string{"report", "-f", `{{range .Problems}}{{println .Text}}{{end}}`}
	for _, b := range list {
		passed := t.Run(b.name, func(t *testing.T) {
			if b.cause != nil {
				b.cause(t)
			}
			prints(t, "^"+b.problem+".*$", weave, problems...)
			b.mend(t)
			prints(t, "^$", weave, problems...)
		})
		if !passed {
			return
		}
	}
}

// The name server gets an address that another program had at the launch.
func TestNameServerAddressComesLate(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	good(t, h.Run(t.Context(), nil, "", "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind"))
	var other net.PacketConn
	must(t, h.Do(func() (err error) {
		other, err = net.ListenPacket("udp", forHost+":334")
		return err
	}))
	defer other.Close()
	launch(t, h)
	named(t, h, "10.2.1.1/24", "--name", "web")
	breakEach(t, h.Weave, breakage{"taken", nil, "cannot serve DNS .*" + forHost, func(t *testing.T) {
		must(t, other.Close())
		findsAt(t, h.NS, forHost, "web.weave.local.", mdns.TypeA, "10.2.1.1")
	}})
}

// An API server that does not answer is one problem, although each kind of object has its own watch.
func TestAPIServerAwayIsProblem(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	c := newPodCluster(t)
	away := func(*testing.T) {
		c.api.Refuse(http.StatusServiceUnavailable)
		c.api.Cut()
	}
	breakEach(t, c.Hosts[0].Weave, breakage{"unavailable", away, "cannot watch the API server", func(*testing.T) { c.api.Refuse(0) }})
}

func TestDockerFailuresEnd(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	shell := func(format string, args ...any) func(*testing.T) {
		return func(t *testing.T) { good(t, m.Run("sh", "-ec", fmt.Sprintf(format, args...))) }
	}
	const start = "docker run -d --stop-signal KILL --name "
	const socket = "/run/docker/plugins/weavemesh.sock"
	good(t, m.Weave("launch"))
	shell("mkdir -p %s/x %s/x", socket, proxySocket)(t)
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	breakEach(t, m.Weave,
		breakage{"sockets", nil, "cannot open the plugin socket.*" + regexp.QuoteMeta(socket) + ".*\ncannot start the proxy", func(t *testing.T) {
			shell("rm -r %s %s", socket, proxySocket)(t)
			succeeds(t, m.Docker, "network", "inspect", "weave")
			succeeds(t, m.Proxied, "ps")
		}},
		breakage{"hidden network", func(t *testing.T) {
			good(t, m.Weave("stop"))
			good(t, m.Docker("network", "create", "weave"))
			good(t, m.Weave("launch"))
		}, "a local Docker network has the name .*'docker network rm weave'", func(t *testing.T) {
			good(t, m.Docker("network", "rm", "weave"))
			prints(t, "^weavemesh$", m.Docker, "network", "inspect", "-f", "{{.Driver}}", "weave")
		}},
		breakage{
			"way out", shell("%s web --net weave %s; ip link set docker_gwbridge down", start, lab.ImageName),
			"the containers .* docker_gwbridge is down", shell("ip link set docker_gwbridge up"),
		},
		breakage{"address in use", func(t *testing.T) {
			good(t, m.Weave("expose", "10.32.0.99/12"))
			shell("%s db -l weave.cidr=10.32.0.99/12 %s", start, lab.ImageName)(t)
		}, "the container db runs without the default network", func(t *testing.T) {
			good(t, m.Weave("hide", "10.32.0.99/12"))
			prints(t, `10\.32\.0\.99`, m.Weave, "ps", "db")
		}},
	)
}

// Docker's firewall cuts off the way out of root's Podman. The problem's commands open it.
func TestPodmanBehindDockersFirewall(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needsDrivers(t)
	needs(t, "dockerd", "podman", "iptables", "busybox")
	ms := machines(t, 2)
	m := ms[0]
	must(t, m.StartDocker("--iptables"), m.Import("podman", lab.ImageName, idles))
	good(t, m.Run("iptables", "-P", "FORWARD", "DROP")) // Docker does so only if it turns forwarding on
	good(t, m.Weave("launch"))
	h := engineHost{Machine: m, engine: "podman"}
	good(t, h.weave("setup-podman"))
	good(t, h.client(words("network create --ignore -d weave weave")...))
	good(t, h.client(words("run -d --stop-signal KILL --cap-add NET_RAW --name web --network weave %s", lab.ImageName)...))
	ping := words("exec web ping -c1 -W1 %s", ms[1].Host.IP)
	if h.client(ping...).RC == 0 { // netavark's driver for iptables has added its own rules
		prints(t, `^\[\]$`, h.problems)
		return
	}
	breakEach(t, m.Weave, breakage{"FORWARD", nil, "Podman's containers .* FORWARD is DROP", func(t *testing.T) {
		for _, command := range regexp.MustCompile(`'(iptables -[^']+)'`).FindAllStringSubmatch(good(t, h.problems()), -1) {
			good(t, m.Run(words("%s", command[1])...))
		}
		succeeds(t, h.client, ping...)
	}})
}

// The managers cannot refuse a network, so its creator learns of the fault from the status.
func TestDockerSwarmFaultIsProblem(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	dir, ms := plugins(t, 1)
	m := ms[0]
	good(t, m.Weave("launch"))
	enable(t, m, dir)
	join(t, ms)
	create := func(t *testing.T) {
		good(t, m.Docker(words("network create -d weave/net:latest --subnet 10.32.5.0/24 wrong")...))
	}
	breakEach(t, m.Weave, breakage{"overlap", create, "the swarm's network wrong cannot be used", func(t *testing.T) {
		succeeds(t, m.Docker, "network", "rm", "wrong")
	}})
}
