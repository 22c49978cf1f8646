package netnstests

import (
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"weave.example/weave/netns-tests/lab"
)

const (
	cloudMTU    = 1450
	privatePort = 99 // is served in every container and outside, and never published
	mailIP6     = "fd00:9:1::25"
	freedPort   = 8087 // passes from mail to the host
)

// dualAddr holds an address for each IP version, 4 and 6.
type dualAddr map[int]netip.Addr

func dualOf(addresses ...string) dualAddr {
	d := dualAddr{}
	for _, text := range addresses {
		if addr, err := netip.ParseAddr(text); err == nil {
			d[ipVersion(addr)] = addr
		}
	}
	return d
}

func ipVersion(addr netip.Addr) int {
	if addr.Is4() {
		return 4
	}
	return 6
}

// Both twins have these addresses, each in its own lab.
var (
	atHost     = dualOf("10.99.0.1", "fd99::1")
	atLAN      = dualOf("10.99.0.2", "fd99::2")
	atSide     = dualOf("10.98.0.1", "fd98::1") // the host's second interface
	atOffice   = dualOf("10.98.0.2", "fd98::2") // a machine behind it
	atLoopback = dualOf("127.0.0.1", "::1")
)

// boundServer is a server in a container, by TCP and UDP.
type boundServer struct {
	port    uint16
	binds   string // addresses; own4 and own6 are those that the engine shows
	kind    string
	publish string // the value of -p, unless an earlier range covers the port
}

// outsideProject describes the containers. The networks are in outsideSite.create.
var outsideProject = map[string]struct {
	network, flags string
	servers        []boundServer
}{
	"mail": {"dual", "-p 8090:90 -e OWN6=" + mailIP6 + " --ip6 " + mailIP6, []boundServer{
		{80, "0.0.0.0", "range", "8080-8083:80-83"},
		{81, "::", "range", ""},
		{82, "own4", "range", ""},
		{83, "own6", "range", ""},
		{84, "own4 own6", "random", "84"},
		{85, "own4 own6", "loopback", "127.0.0.1:8085:85"},
		{86, "::", "all-IPv4", "0.0.0.0:8086:86"},
		{87, "::", "one-IPv6", "[fd99::1]:8087:87"},
		{88, "own4 own6", "unpublished", ""},
	}},
	"web": {"four", "-p 8190:90", []boundServer{
		{80, "0.0.0.0", "fixed", "8180:80"},
		{82, "own4", "fixed", "8182:82"},
	}},
	"peer":     {"dual", "", nil},
	"stranger": {"other", "", nil},
	"vault":    {"safe", "", nil},
	"bridged":  {"yard", "", nil},
	"heir":     {"other", "", []boundServer{{70, "::", "fixed", "8081:70"}}},
}

// outsideProgram is the program of all containers. Its first packets are sent only once. The static httpd resolves no names.
const outsideProgram = `
first() { file=/dev/$1; shift; ping -c 1 -W 5 "$@" >/dev/null && echo answered >$file; }
first any4 $TO4 &
first any6 $TO6 &
[ -z "$OWN6" ] || first own6 -I $OWN6 $TO6 &
hostname -i >/dev/hostname
first own4 -I $(cat /dev/hostname) $TO4 &
httpd -p $(cat /dev/hostname):90
trap exit TERM
sleep 1000000 & wait`

// outsideSite is one of the twins: a host with its surroundings.
type outsideSite struct {
	engineHost
	driver      string
	labelled    bool // containers join by a label: rootless Docker cannot use the driver
	lan, office *lab.NS
	board       switchboard
	networks    map[string]bool
	running     map[string]*siteContainer
	steady      map[string]*steadyClient
}

// siteContainer is a running container.
type siteContainer struct {
	*asker
	own       dualAddr
	addresses []netlink.Addr // of all interfaces but lo
	ports     []string       // lines of the engine's command port
	sockets   []io.Closer
}

func startOutsideSite(t *testing.T, h engineHost, woven bool) *outsideSite {
	ms := machines(t, 2)
	h.Machine = ms[0]
	s := &outsideSite{
		engineHost: h, driver: "bridge",
		networks: map[string]bool{}, running: map[string]*siteContainer{}, steady: map[string]*steadyClient{},
	}
	s.surround(t, ms[1].Host)
	if h.engine == "docker" {
		h.startEngine(t)
	}
	h.importImage(t)
	if woven {
		s.launchWeave(t)
	}
	s.keepSending(t, "before the start")
	return s
}

// keepSending makes steady clients send to mail's range of ports, at once and from now on.
func (s *outsideSite) keepSending(t *testing.T, since string) {
	for _, server := range outsideProject["mail"].servers[:4] {
		for v, addr := range atHost {
			name := fmt.Sprintf("%s at %s by udp%d", since, server.binds, v)
			if s.steady[name] == nil {
				s.steady[name] = startSteadyClient(t, s.lan, netip.AddrPortFrom(addr, 8000+server.port))
			}
			s.steady[name].send()
		}
	}
}

func (s *outsideSite) launchWeave(t *testing.T) {
	good(t, s.launch())
	if s.engine == "podman" {
		good(t, s.weave("setup-podman"))
	}
	s.labelled = s.user && s.engine == "docker"
	if !s.labelled {
		s.driver = "weavemesh"
	}
}

// surround sets up the LAN and the office. Both route everything to the host, and the LAN silently drops packets above cloudMTU.
func (s *outsideSite) surround(t *testing.T, lan *lab.Host) {
	host := s.Host
	s.lan = lan.NS
	s.office = resident(t, host.Lab().ID+"-office")
	must(t, lab.Veth(host.NS, "side", s.office, "eth0", 1500))
	for v, bits := range map[int]string{4: "/24", 6: "/64"} {
		must(t, host.AddAddr("side", atSide[v].String()+bits), s.office.AddAddr("eth0", atOffice[v].String()+bits))
		for n, via := range map[*lab.NS]dualAddr{host.NS: atLAN, s.lan: atHost, s.office: atSide} {
			system(t, n, "ip", "route", "add", "default", "via", via[v].String())
		}
	}
	for _, h := range []*lab.Host{host, lan} {
		must(t, lab.PlainNIC(h.NS, "eth0"), h.BlackHole(cloudMTU))
	}
	must(t, lan.Sysctl("net/ipv4/ip_forward", "0"))
	if s.user { // the host's own sockets carry the containers' traffic
		must(t, host.SetLinkMTU("eth0", cloudMTU), host.Sysctl("net/ipv4/ping_group_range", "0 65535"))
	}
	for _, n := range []*lab.NS{s.lan, s.office} {
		s.board.serve(t, n, netip.AddrPortFrom(netip.IPv6Unspecified(), privatePort))
	}
}

// create creates a network, unless it exists.
func (s *outsideSite) create(t *testing.T, network string) {
	if s.networks[network] {
		return
	}
	s.networks[network] = true
	flags := map[string]string{
		"dual":  "--ipv6 --subnet 10.9.1.0/24 --subnet fd00:9:1::/64",
		"other": "--ipv6 --subnet 10.9.2.0/24 --subnet fd00:9:2::/64",
		"safe":  "--ipv6 --subnet 10.9.3.0/24 --subnet fd00:9:3::/64 --internal",
		"yard":  "--ipv6 --subnet 10.9.4.0/24 --subnet fd00:9:4::/64",
	}[network]
	driver := s.driver
	switch {
	case network == "yard":
		driver = "bridge"
		if s.engine == "podman" {
			flags += " -o metric=50" // between equal default routes, chance decides
		}
	case network == "four" && s.engine == "docker" && driver != "bridge":
		flags = "--ipam-driver " + driver // Docker writes other hosts files with it
	}
	good(t, s.client(words("network create -d %s -o com.docker.network.driver.mtu=%d %s %s", driver, cloudMTU, flags, network)...))
}

// start starts containers of outsideProject.
func (s *outsideSite) start(t *testing.T, names ...string) {
	pinged := atLAN
	if s.user && s.engine == "podman" { // single pings through pasta get lost on the bridge too; this address answers before it
		pinged = atHost
	}
	for _, name := range names {
		c := outsideProject[name]
		s.create(t, c.network)
		args := words("run -d --restart always --cap-add NET_RAW --name %s --network %s %s", name, c.network, c.flags)
		args = append(args, words("-e TO4=%v -e TO6=%v", pinged[4], pinged[6])...)
		if s.labelled {
			args = append(args, "--label", "weave=true")
		}
		for _, server := range c.servers {
			if server.publish != "" {
				args = append(args, "-p", server.publish, "-p", server.publish+"/udp")
			}
		}
		good(t, s.client(append(args, lab.ImageName, "sh", "-c", outsideProgram)...))
		s.open(t, name)
	}
}

// open starts the servers of a container that has just started.
func (s *outsideSite) open(t *testing.T, name string) {
	described := outsideProject[name]
	format := "{{.State.Running}} {{with .NetworkSettings.Networks." + described.network + "}}{{.IPAddress}} {{.GlobalIPv6Address}}{{end}}"
	own := dualOf(strings.Fields(prints(t, `^true \d`, s.client, "container", "inspect", "-f", format, name))...)
	c := &siteContainer{asker: enter(t, s.engineHost, name)[0], own: own}
	s.running[name] = c
	if name == "mail" {
		s.keepSending(t, "before the bind")
	}
	s.readPorts(t, name)
	addresses := map[string]netip.Addr{"0.0.0.0": netip.IPv4Unspecified(), "::": netip.IPv6Unspecified(), "own4": own[4], "own6": own[6]}
	for _, server := range append([]boundServer{{port: privatePort, binds: "::"}}, described.servers...) {
		for at := range strings.FieldsSeq(server.binds) {
			c.sockets = append(c.sockets, s.board.serve(t, c.NS, netip.AddrPortFrom(addresses[at], server.port))...)
		}
	}
}

// release closes all that would keep a container's namespace alive.
func (s *outsideSite) release(name string) {
	c := s.running[name]
	for _, socket := range c.sockets {
		socket.Close()
	}
	c.Close()
	delete(s.running, name)
}

func (s *outsideSite) readPorts(t *testing.T, name string) {
	if outsideProject[name].servers != nil {
		s.running[name].ports = strings.Split(good(t, s.client("port", name)), "\n")
	}
}

func (c *siteContainer) readAddresses(t *testing.T) {
	links, err := c.Links()
	must(t, err)
	defer links.Close()
	var all []netlink.Addr
	eventually(t, soon, func() error { // a change interrupts the dump
		all, err = links.AddrList(nil, netlink.FAMILY_ALL)
		return err
	})
	c.addresses = nil
	for _, addr := range all {
		if !addr.IP.IsLoopback() {
			c.addresses = append(c.addresses, addr)
		}
	}
}

// hostPort returns the port at which the engine says that it publishes a port, or that port itself.
func (c *siteContainer) hostPort(port uint16, transport string, version int) uint16 {
	found := port
	for _, line := range c.ports {
		at, ok := strings.CutPrefix(line, fmt.Sprintf("%d/%s -> ", port, transport))
		if ok && (found == port || strings.Contains(at, ".") == (version == 4)) {
			_, _ = fmt.Sscan(at[strings.LastIndex(at, ":")+1:], &found) // Podman puts no brackets around IPv6 addresses
		}
	}
	return found
}

// owner names the holder of an address, and its family.
func (s *outsideSite) owner(addr netip.Addr) string {
	v := ipVersion(addr)
	owner := "gateway"
	for name, at := range map[string]dualAddr{"host": atHost, "LAN": atLAN, "side": atSide, "office": atOffice, "loopback": atLoopback} {
		if at[v] == addr {
			owner = name
		}
	}
	for name, c := range s.running {
		for _, a := range c.addresses {
			if a.IP.Equal(addr.AsSlice()) {
				owner = name
			}
		}
	}
	return fmt.Sprint(owner, v)
}

// restartEngine restarts dockerd, which restarts the containers.
func (s *outsideSite) restartEngine(t *testing.T) {
	names := slices.Collect(maps.Keys(s.running))
	for _, name := range names {
		s.release(name)
	}
	s.stopEngine(t)
	s.startEngine(t)
	for _, name := range names {
		s.open(t, name)
	}
}

// replaceMail removes mail, and gives one of its ports to a server on the host and another to heir.
func (s *outsideSite) replaceMail(t *testing.T) {
	s.release("mail")
	good(t, s.client("rm", "-f", "mail"))
	s.board.serve(t, s.Host.NS, netip.AddrPortFrom(netip.IPv6Unspecified(), freedPort))
	s.start(t, "heir")
}
