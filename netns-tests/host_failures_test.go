package netnstests

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// greetedAt7000 is a command that succeeds if a server at the host's port 7000 says hello.
const greetedAt7000 = "timeout 2 bash -c 'head -c5 </dev/tcp/127.0.0.1/7000' | grep hello"

// exportsGreeter launches weave, and exports a container's server for greetedAt7000.
func (o operator) exportsGreeter() idler {
	o.t.Helper()
	o.does("weave launch; weave expose")
	web := o.serves("web", "hello", "weave")
	o.does("weave service export 127.0.0.1:7000 web:80")
	return web
}

// hasOneFailure waits until the operator's host has one problem, which contains a text.
func (o operator) hasOneFailure(text string) {
	o.t.Helper()
	eventually(o.t, settle, func() error {
		if all := o.does(`weave report -f '{{range .Problems}}{{println .Text}}{{end}}'`); !strings.Contains(all, text) || strings.Contains(all, "\n") {
			return fmt.Errorf("want one problem with %q, got:\n%s", text, all)
		}
		return nil
	})
}

// hasNoFailure waits until the operator's host has no problem.
func (o operator) hasNoFailure() {
	o.t.Helper()
	o.until(`! weave report -f '{{range .Problems}}{{println .Text}}{{end}}' | grep .`)
}

// holdsPort listens at a TCP address in a namespace until release is called.
func holdsPort(t *testing.T, ns *lab.NS, addr string) (release func()) {
	t.Helper()
	l := listens(t, ns, addr)
	return func() { must(t, l.Close()) }
}

// holdsTap keeps a TAP device in a namespace open until release is called, so that no other program can open it.
func holdsTap(t *testing.T, ns *lab.NS, name string) (release func()) {
	t.Helper()
	request, err := unix.NewIfreq(name)
	must(t, err)
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	var fd int
	must(t, ns.Do(func() (err error) {
		fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
		return err
	}))
	eventually(t, soon, func() error { return unix.IoctlIfreq(fd, unix.TUNSETIFF, request) }) // the keeper has it for some seconds
	return func() { must(t, unix.Close(fd)) }
}

// losesPort restarts the operator's daemon as at a boot. Another program takes a TCP address meanwhile, until release is called.
func (o operator) losesPort(ns *lab.NS, addr string) (release func()) {
	o.t.Helper()
	o.does("weave stop")
	release = holdsPort(o.t, ns, addr)
	o.does("weave launch --resume")
	return release
}

// What does not work is one problem until its cause ends. It then works without a command.
func TestHostFailures(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl", "nft", "ip")
	id := strings.Repeat("a", 64)
	const site = "192.168.7.0/24"
	losesOwnPort := func(o operator) func() {
		o.does("weave launch")
		return o.losesPort(o.host.NS, ":6783")
	}
	const hasOwnPort = `test "$(weave report -f '{{.Router.Port}}')" = 6783`
	const keepsOwnPort = hasOwnPort + " && weave stop && weave launch --resume && " + hasOwnPort
	for name, c := range map[string]struct {
		of      func(*testing.T, *lab.Host) operator
		breaks  func(o operator) (mend func())
		problem string
		works   string // a shell command
	}{
		"http-addr": {
			rootOf, func(o operator) func() {
				defer o.launch("--http-addr", "127.0.0.1:7000")
				return holdsPort(o.t, o.host.NS, "127.0.0.1:7000")
			}, "nothing is served at --http-addr 127.0.0.1:7000", `curl -sSf --noproxy '*' "$(weave ui)"`,
		},
		"status-addr": {
			rootOf, func(o operator) func() {
				o.launch("--status-addr", "192.0.2.7:7000")
				return func() { must(o.t, o.host.AddAddr("lo", "192.0.2.7/32")) }
			}, "nothing is served at --status-addr 192.0.2.7:7000", "curl -sSf --noproxy '*' http://192.0.2.7:7000/metrics",
		},
		"dns-listen-address": {
			rootOf, func(o operator) func() {
				o.launch("--dns-listen-address", "127.0.0.1:7000")
				return o.losesPort(o.host.NS, "127.0.0.1:7000")
			}, "not at --dns-listen-address 127.0.0.1:7000", "ss -lun | grep 127.0.0.1:7000 && weave status",
		},
		"a user's proxy": {
			userOf, func(o operator) func() {
				o.launch()
				o.does("weave proxy 127.0.0.1:7000")
				return o.losesPort(o.host.NS, "127.0.0.1:7000")
			}, "the proxy for this host's programs does not run", "ss -ltn | grep 127.0.0.1:7000",
		},
		"an export": {
			rootOf, func(o operator) func() {
				o.launch()
				o.does("weave expose")
				o.does("weave service export 127.0.0.1:7000 " + o.joins(id, "web", "weave", nil, nil) + ":80")
				return o.losesPort(o.host.NS, "127.0.0.1:7000")
			}, "services or published ports do not work", "timeout 2 bash -c 'head -c4 </dev/tcp/127.0.0.1/7000' | grep aaaa",
		},
		"the guard": {
			rootOf, func(o operator) func() {
				o.launch()
				o.joins(id, "web", "weave", nil, nil)
				return refuseTable(o.t, o.host.NS, "bridge weave")
			}, "they can forge addresses", "nft list table bridge weave | grep port-",
		},
		"a network's name server": {
			rootOf, func(o operator) func() {
				o.launch()
				o.createsNetwork("shop", "10.77.0.0/24")
				o.joins(id, "web", "shop", nil, nil)
				return o.losesPort(onlySegment(o.t, o.host.RunDir), ":53")
			}, "the name server of a network does not run", "nsenter --net=$(echo $WEAVE_RUN_DIR/segment-*.netns) ss -lun | grep :53",
		},
		"a repair": {
			rootOf, func(o operator) func() {
				o.launch()
				o.does("weave expose 10.77.0.1/24; ip address add 10.77.0.2/24 dev eth0; ip address del 10.77.0.1/24 dev weave")
				return func() { o.does("ip address del 10.77.0.2/24 dev eth0") }
			}, "cannot repair weave's interfaces", "ip address show weave | grep 10.77.0.1/24",
		},
		"the host's route to a site": {
			rootOf, func(o operator) func() {
				o.launch()
				o.does("weave expose; ip route add 192.168.0.0/16 dev eth0; weave client add office --route " + site)
				return func() { o.does("ip route del 192.168.0.0/16") }
			}, "overlaps with the host's route 192.168.0.0/16", "ip route show dev weave | grep " + site,
		},
		"a container's route to a site": {
			rootOf, func(o operator) func() {
				o.launch()
				c, _ := attached(o.t, o.host)
				system(o.t, c.NS, "ip", "route", "del", "10.32.0.0/12")
				o.does("weave client add office --route " + site)
				o.write("inside", "#!/bin/sh\nexec nsenter --net="+c.Path()+` "$@"`)
				return func() { system(o.t, c.NS, "ip", "route", "add", "10.32.0.0/12", "dev", "ethwe") }
			}, "its routes do not allow one to the site " + site, "./inside ip route | grep " + site,
		},
		"the kernel path's port": {
			rootOf, func(o operator) func() {
				var taken net.PacketConn
				must(o.t, o.host.Do(func() (err error) {
					taken, err = net.ListenPacket("udp", fmt.Sprintf(":%d", vxlanPort))
					return err
				}))
				o.launch()
				return func() { must(o.t, taken.Close()) }
			}, "UDP port 6784 is taken here; free it", "ip link show weave-vx4",
		},
		"the daemon's port": {rootOf, losesOwnPort, "weave has port 6793 for now", keepsOwnPort},
		"a user's port":     {userOf, losesOwnPort, "weave has port 6793 for now", keepsOwnPort},
		"a user's port, with a container": {
			userOf, func(o operator) func() {
				o.exportsGreeter()
				return o.losesPort(o.host.NS, ":6783")
			}, "weave has port 6793 for now", hasOwnPort + " && " + greetedAt7000,
		},
		"a user's interface": {
			userOf, func(o operator) func() {
				web := o.exportsGreeter()
				o.does("weave stop")
				release := holdsTap(o.t, web.NS, "ethwe0")
				o.does("weave launch --resume")
				return release
			}, "cannot complete a container's interface", greetedAt7000,
		},
		"an engine's endpoint": {
			rootOf, func(o operator) func() {
				socket := filepath.Join(o.dir, "engine.sock")
				o.launch("--docker-api", "unix://"+socket, "--plugin=false", "--proxy=false")
				return func() {
					must(o.t, os.Symlink(strings.TrimPrefix(fakeEngine(o.t, o.host.RunDir, id, "one", 0), "unix://"), socket))
				}
			}, "docker is not reachable at unix://", "weave status",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := c.of(t, newLab(t, lab.Config{Hosts: 1}).Hosts[0])
			mend := c.breaks(o)
			o.hasOneFailure(c.problem)
			mend()
			o.until(c.works)
			o.hasNoFailure()
		})
	}
}

// A daemon that continues its launch starts although another program has taken the address of its Docker proxy.
func TestContinuesWithoutProxy(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	o := rootOf(t, l.Hosts[0])
	o.launch("--docker-api", fakeEngine(t, l.Dir, strings.Repeat("a", 64), "one", 0), "--plugin=false", "-H", "tcp://127.0.0.1:7000")
	o.losesPort(o.host.NS, "127.0.0.1:7000")
	o.does("weave status")
}

// A restart does not stop a daemon for an option that the next one would refuse.
func TestRestartChecksOptions(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	asRootAndUser(t, 1, func(_ *testing.T, o operator, _ *lab.Lab) {
		line := "egress"
		if o.user != nil {
			line = "mtu = auto"
		}
		o.does("touch weave.conf; weave launch --config weave.conf; echo " + line + " >weave.conf")
		o.does("weave restart 2>&1 | grep 'weave was not restarted' && weave status")
	})
}

// Two hosts create networks with one subnet before they meet. Each status shows the conflict once.
func TestNetworkConflictIsProblem(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl")
	l := mesh(t, lab.Config{Hosts: 2})
	one := rootOf(t, l.Hosts[0])
	two := rootOf(t, l.Hosts[1])
	two.does("weave stop")
	one.createsNetwork("old", "10.77.0.0/24")
	one.does("weave stop")
	two.does("weave launch --resume")
	two.createsNetwork("new", "10.77.0.0/24")
	one.does("weave launch --resume")
	showsOnce := func(command string) {
		t.Helper()
		one.until(`test "$(` + command + ` | grep -c 'created earlier on host1; stop or disconnect its containers')" = 1`)
	}
	showsOnce("weave status")
	showsOnce("weave status --all-hosts")
}

// Hosts often share one list of peers. None takes the temporary port of a host for that of its target.
func TestLostPortKeepsTargets(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	one := rootOf(t, l.Hosts[0])
	two := rootOf(t, l.Hosts[1])
	one.does("weave launch " + one.host.IP + " " + two.host.IP + "; weave stop")
	release := holdsPort(t, one.host.NS, ":6783")
	two.does("weave launch")
	two.start("weave connect " + one.host.IP)
	one.does("weave launch --resume")
	two.until("weave status connections | grep established")
	release() // the dials to the usual port fail now, and both hosts search the others
	one.until(`test "$(weave report -f '{{.Router.Port}}')" = 6783`)
	one.prints("weave status targets", one.host.IP+"\n"+two.host.IP)
	two.prints("weave status targets", one.host.IP)
}
