package netnstests

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// knockTime is how long a door may take to answer before it counts as closed.
const knockTime = 700 * time.Millisecond

// A doorway leads to something that a host protects.
type doorway struct {
	name  string
	knock func() error // nil if the door is open
	open  func() bool  // whether it should be; nil if it never should
}

// tryDoors checks all doors at once.
func tryDoors(t *testing.T, after string, doors []doorway) {
	t.Helper()
	var all sync.WaitGroup
	for _, d := range doors {
		all.Go(func() {
			if d.open != nil && d.open() {
				if err := lab.Eventually(settle, d.knock); err != nil {
					t.Errorf("after %s: %s: closed, want open: %v", after, d.name, err)
				}
			} else if d.knock() == nil {
				t.Errorf("after %s: %s: open, want closed", after, d.name)
			}
		})
	}
	all.Wait()
}

// byTCP returns the knock that connects to a port.
func byTCP(from *lab.NS, host, port string) func() error {
	return func() error {
		c, err := from.Dial(net.JoinHostPort(host, port), knockTime)
		if err != nil {
			return err
		}
		return c.Close()
	}
}

// byUDP returns the knock that sends a datagram to an address of a namespace. It needs no way back.
func byUDP(t *testing.T, from, to *lab.NS, host string) func() error {
	t.Helper()
	at := net.JoinHostPort(host, fmt.Sprint(5000+len(from.Name)))
	in, err := to.Listen(at)
	must(t, err)
	t.Cleanup(func() { _ = in.Close() })
	return func() error {
		text := time.Now().String()
		if err := from.Send("", at, text); err != nil {
			return err
		}
		_, err := in.Expect(text, knockTime)
		return err
	}
}

// byCommand returns the knock that runs a command.
func byCommand(run func(...string) lab.Result, line string) func() error {
	return func() error {
		if r := run(words("%s", line)...); r.RC != 0 || r.Err != nil {
			return errors.New(r.String())
		}
		return nil
	}
}

// stopForwarding gives a namespace the settings of a host that has just booted.
func stopForwarding(n *lab.NS) error {
	return errors.Join(n.Sysctl("net/ipv4/ip_forward", "0"), n.Sysctl("net/ipv6/conf/all/forwarding", "0"))
}

// between puts a host between a neighbour and an office, which both route everything through it. It returns the office.
//
//	neighbour ── host ── office
func between(t *testing.T, host *lab.Host, neighbour *lab.NS) *lab.NS {
	t.Helper()
	office := resident(t, host.Lab().ID+"-office")
	must(t, stopForwarding(host.NS), lab.Veth(host.NS, "side", office, "eth0", 1500))
	for v, bits := range map[int]string{4: "/24", 6: "/64"} {
		must(t, host.AddAddr("side", atSide[v].String()+bits), office.AddAddr("eth0", atOffice[v].String()+bits))
		system(t, neighbour, "ip", "route", "add", "default", "via", atHost[v].String())
		system(t, office, "ip", "route", "add", "default", "via", atSide[v].String())
		reaches(t, office, atSide[v].String())
		reaches(t, neighbour, atHost[v].String())
	}
	return office
}

// firewalls are the scripts that start a host's firewall with its defaults.
var firewalls = map[string]string{
	"none": "true",
	"ufw":  "ufw --force enable",
	"firewalld": "sysctl -w net.ipv6.conf.all.forwarding=1; mkdir /run/dbus; dbus-daemon --system; " +
		"firewalld --log-target console >/run/firewalld.log 2>&1; timeout 60 sh -c 'until firewall-cmd -q --state; do :; done'",
}

// No ordinary command opens more than it says, to a neighbour, another user or a container. A container on Docker's bridge with a published
// port is the control, and so is the host before the launch.
func TestDoors(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox", "curl", "ufw", "firewalld", "dbus-daemon")
	for name, start := range firewalls {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ms := machines(t, 2)
			h := firewalled{Machine: ms[0], engine: "docker"}
			neighbour := ms[1].Host.NS
			office := between(t, h.Host, neighbour)
			h.sh(t, `for d in /etc/ufw /etc/default /etc/firewalld; do mkdir -p /run/etc; cp -a $d /run$d; mount --bind /run$d $d; done; `+start)
			must(t, h.StartDocker("--bip", "172.17.0.1/16", "-H", "tcp://10.99.0.1:2375", "--tls=false"))
			must(t, h.Import("docker", lab.ImageName, idles))
			good(t, h.Docker("run", "-d", "--name", "bridged", "-p", "8081:80", lab.ImageName))
			bridged := enter(t, h.engineHost, "bridged")[0].NS
			greets(t, bridged, ":80", "ctl.")
			open(t, neighbour, net.JoinHostPort(h.Host.IP, "8081"))
			doors := []doorway{{name: "neighbour to the control", knock: byUDP(t, neighbour, bridged, "172.17.0.2")}}
			exported := false
			for v := range atHost {
				routes := byUDP(t, neighbour, office, atOffice[v].String())
				routed := routes() == nil
				published := byTCP(neighbour, atHost[v].String(), "8081")() == nil
				doors = append(doors,
					doorway{fmt.Sprint("neighbour to the office by IPv", v), routes, func() bool { return routed }},
					doorway{fmt.Sprint("neighbour to the export by IPv", v), byTCP(neighbour, atHost[v].String(), "8080"), func() bool { return exported && published }},
				)
			}

			bin, err := lab.Binary()
			must(t, err)
			good(t, h.RunEnv([]string{"DOCKER_HOST=tcp://10.99.0.1:2375"}, "", bin, "launch", "--status-addr", "0.0.0.0:6782"))
			h.sh(t, fmt.Sprintf("eval $(%s env); docker run -d --name db %s; docker run -d --name alone --network none %[2]s", bin, lab.ImageName))
			ends := enter(t, h.engineHost, "db", "alone")
			db := ends[0].NS
			greets(t, db, ":80", "db..")
			greets(t, h.Host.NS, "127.0.0.1:9000", "own.")
			running := true
			doors = slices.Concat(doors, dbDoors(t, h.Machine, db, neighbour, bridged, ends[1].NS), daemonDoors(t, h.Machine, neighbour, &running))
			tryDoors(t, "launch", doors)
			bad(t, h.Docker(words("network create -d weave --internal --subnet 10.40.8.0/24 vault")...), "10.32.0.0/12")

			for _, command := range []string{
				"expose --publish 127.0.0.1:5433:db:80", "expose 10.2.1.1/24", "service export 8080 db:80", "service import own:9000 127.0.0.1:9000",
				"service remove 8080", "stop", "launch --resume", "hide", "reset",
			} {
				good(t, h.Weave(words("%s", command)...))
				exported = command == "service export 8080 db:80" || exported && command != "service remove 8080"
				running = command != "stop" && command != "reset"
				tryDoors(t, command, doors)
			}
		})
	}
}

// dbDoors returns the doors to the container db, and to the host's own address beside it.
func dbDoors(t *testing.T, m *lab.Machine, db, neighbour, bridged, alone *lab.NS) (doors []doorway) {
	t.Helper()
	shown := strings.Fields(good(t, m.Weave("ps", "db")))
	if len(shown) != 4 {
		t.Fatalf("ps shows %q, want two addresses", shown)
	}
	for _, cidr := range shown[2:] {
		ip, _, _ := strings.Cut(cidr, "/")
		doors = append(doors,
			doorway{name: "neighbour to " + ip + " by UDP", knock: byUDP(t, neighbour, db, ip)},
			doorway{name: "neighbour to " + ip, knock: byTCP(neighbour, ip, "80")},
			doorway{name: "Docker's bridge to " + ip, knock: byTCP(bridged, ip, "80")},
			doorway{name: "--network none to " + ip, knock: byTCP(alone, ip, "80")},
		)
	}
	return append(doors,
		doorway{name: "neighbour to the loopback's port", knock: byTCP(neighbour, m.Host.IP, "5433")},
		doorway{name: "neighbour to an import", knock: byTCP(neighbour, "10.2.1.1", "9000")},
		doorway{name: "Docker's bridge to an import", knock: byTCP(bridged, "10.2.1.1", "9000")},
	)
}

// daemonDoors returns the doors to the daemon's own servers. Some are open while it is running.
func daemonDoors(t *testing.T, m *lab.Machine, neighbour *lab.NS, running *bool) []doorway {
	t.Helper()
	const curl = "curl -fsS -m 2 -H Accept:application/json -o /dev/null "
	fromNeighbour := func(args ...string) lab.Result { return neighbour.Run(t.Context(), nil, "", args[0], args[1:]...) }
	whileRunning := func() bool { return *running }
	return []doorway{
		{name: "neighbour to the Docker proxy", knock: byTCP(neighbour, m.Host.IP, "12375")},
		{name: "neighbour to the report", knock: byCommand(fromNeighbour, curl+m.Host.IP+":6782/report")},
		{name: "neighbour to the names", knock: byCommand(fromNeighbour, curl+m.Host.IP+":6782/status/dns")},
		{name: "neighbour to the name server", knock: func() error {
			reply, err := query(neighbour, "udp", "169.254.64.54", "db.weave.local.", mdns.TypeA)
			if err == nil && len(reply.Answer) == 0 {
				err = errors.New(reply.String())
			}
			return err
		}},
		{name: "another user to the report", knock: byCommand(m.AsUser, curl+"127.0.0.1:6782/report")},
		{name: "another user to the survey", knock: byCommand(m.AsUser, curl+"127.0.0.1:6784/survey")},
		{"another user to the metrics", byCommand(m.AsUser, curl+"127.0.0.1:6782/metrics"), whileRunning},
		{"root to the report", byCommand(m.Run, curl+"127.0.0.1:6784/report"), whileRunning},
	}
}

// crossing keeps sending datagrams from a neighbour to the office. The function that it returns stops that, and counts those that arrived.
func crossing(t *testing.T, neighbour, office *lab.NS) func() int64 {
	t.Helper()
	var arrived atomic.Int64
	var all sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	for _, addr := range atOffice {
		at := net.JoinHostPort(addr.String(), "5999")
		in, err := office.Listen(at)
		must(t, err)
		all.Go(func() {
			defer in.Close()
			for ctx.Err() == nil {
				_ = neighbour.Send("", at, "knock") // the host may answer that it has no route
				if _, err := in.Expect("knock", 10*time.Millisecond); err == nil {
					arrived.Add(1)
				}
			}
		})
	}
	return func() int64 {
		cancel()
		all.Wait()
		return arrived.Load()
	}
}

// Root's Podman makes no host a router for the sake of weave's networks. A bridge of its own is the control.
func TestPodmanMakesNoRouter(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	shells := podmanShells(t, 2, false)
	s := shells[0]
	neighbour := shells[1].Host.NS
	office := between(t, s.Host, neighbour)
	greets(t, office, ":80", "off.")
	inWeb := func(args ...string) lab.Result { return s.sh("podman exec web " + strings.Join(args, " ")) }
	always := func() bool { return true }
	var router bool
	var doors []doorway
	for v := range atHost {
		doors = append(doors,
			doorway{fmt.Sprint("neighbour to the office by IPv", v), byUDP(t, neighbour, office, atOffice[v].String()), func() bool { return router }},
			doorway{fmt.Sprint("neighbour to the published port by IPv", v), byTCP(neighbour, atHost[v].String(), "8080"), always},
			doorway{fmt.Sprint("container to the office by IPv", v), byCommand(inWeb, "nc -w 1 "+atOffice[v].String()+" 80"), always},
		)
	}
	good(t, s.sh("weave launch --runtime=podman && podman network create -d weave --ipv6 six"))
	routed := crossing(t, neighbour, office)
	good(t, s.sh("podman run -d --name web --network six -p 8080:80 nginx"))
	tryDoors(t, "the first container", doors)
	good(t, s.sh("podman run --rm --network six busybox true"))
	tryDoors(t, "a further container", doors)
	if n := routed(); n > 0 {
		t.Errorf("%d datagrams have reached the office while containers started", n)
	}
	good(t, s.sh("podman network create --ipv6 own && podman run -d --network own nginx"))
	router = true
	tryDoors(t, "a container on Podman's bridge", doors)
}

// An exposed host routes into the network only for the sources of --route-from, and between its other networks only once another program has
// turned forwarding on.
func TestRouteFrom(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 3})
	gate := l.Hosts[0]
	neighbour := l.Hosts[1].NS
	far := l.Hosts[2]
	office := between(t, gate, neighbour)
	launch(t, gate)
	launch(t, far, gate.IP)
	waitMesh(t, gate, far)
	db, ip := attached(t, far)
	greets(t, db.NS, ":80", "db..")
	greets(t, gate.NS, "127.0.0.1:9000", "own.")
	own := strings.TrimSpace(run(t, gate, "expose"))
	run(t, gate, "service", "import", "own:9000", "127.0.0.1:9000")
	greets(t, office, ":9001", "off.")
	run(t, gate, "service", "import", "office:9001", atOffice[4].String()+":9001")
	var named, router bool
	isNamed := func() bool { return named }
	var doors []doorway
	for v, addr := range map[int]string{4: ip, 6: v6Of(t, db, ip)} {
		doors = append(doors,
			doorway{"neighbour to " + addr, byTCP(neighbour, addr, "80"), isNamed},
			doorway{name: "office to " + addr, knock: byUDP(t, office, db.NS, addr)},
			doorway{fmt.Sprint("neighbour to the office by IPv", v), byUDP(t, neighbour, office, atOffice[v].String()), func() bool { return router }},
		)
	}
	for _, port := range []string{"9000", "9001"} {
		open(t, db.NS, net.JoinHostPort(own, port))
		open(t, gate.NS, net.JoinHostPort(own, port))
		doors = append(doors, doorway{"neighbour to the import at " + port, byTCP(neighbour, own, port), isNamed})
	}
	tryDoors(t, "expose", doors)
	run(t, gate, "stop")
	tryDoors(t, "stop", doors)
	for _, wrong := range []string{"lan", "10.99.0.2/24", "::ffff:10.99.0.2"} {
		refused(t, gate, 1, "invalid --route-from", "launch", "--resume", "--route-from", wrong)
	}
	launch(t, gate, "--resume", "--route-from", "10.99.0.2,fd99::/64")
	named = true
	tryDoors(t, "--route-from", doors)
	must(t, gate.Sysctl("net/ipv4/ip_forward", "1"), gate.Sysctl("net/ipv6/conf/all/forwarding", "1"))
	router = true
	tryDoors(t, "sysctl", doors)
	must(t, stopForwarding(gate.NS))
	router = false
	tryDoors(t, "the end of forwarding", doors)
	run(t, gate, "reset")
	named = false
	tryDoors(t, "reset", doors)
}

// On a terminal, an export says where it listens. Its UDP replies come from the address that the client has called.
func TestWhereAnExportListens(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts[0]
	neighbour := l.Hosts[1]
	launch(t, h)
	web, ip := attached(t, h, "--name", "web")
	for _, at := range []string{ip, v6Of(t, web, ip)} {
		answersBoth(t, web.NS, net.JoinHostPort(at, "80"))
	}
	run(t, h, "expose")
	for command, want := range map[string]string{
		"service export 8080/udp web:80":         "on port 8080 of all addresses, also for other machines",
		"service export 10.99.0.1:8081 web:80":   "on 10.99.0.1:8081, for all machines that reach that address",
		"expose --publish 127.0.0.1:8082:web:80": "on 127.0.0.1:8082, for every user of this machine",
	} {
		onTerminal(t, h, words("%s", command)...).shows(want)
	}
	must(t, h.AddAddr("eth0", "fd99::77/64"))
	for _, at := range []string{h.IP6, "fd99::77"} {
		eventually(t, settle, func() error { return neighbour.AskUDP(net.JoinHostPort(at, "8080"), []byte("question"), time.Second) })
	}
}

// The host's address in a separate network answers that network and the host, but no neighbour with a route.
func TestAddressInNetworkIsInside(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	o := rootOf(t, l.Hosts[0])
	neighbour := l.Hosts[1].NS
	o.launch()
	o.createsNetwork("blog", "10.9.3.0/24")
	web := o.serves("web", "web.", "blog")
	own := o.does("weave expose --network blog")
	o.does("weave service export " + own + ":8080 web:80")
	greets(t, o.host.NS, own+":81", "host")
	system(t, neighbour, "ip", "route", "add", own, "via", o.host.IP)
	always := func() bool { return true }
	tryDoors(t, "expose", []doorway{
		{"container to the host", byTCP(web.NS, own, "81"), always},
		{"host to its export", byTCP(o.host.NS, own, "8080"), always},
		{name: "neighbour to the host", knock: byTCP(neighbour, own, "81")},
		{name: "neighbour to the export", knock: byTCP(neighbour, own, "8080")},
	})
}
