package main

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"

	"github.com/vishvananda/netlink"
)

// entry describes a contender and how to set it up.
type entry struct {
	name, title string
	binary      string   // of weave; "" for the one under test
	needs       []string // required programs
	hint        string   // how to install them
	peer        bool     // encrypts in user space, as weave does
	asked       bool     // measured only if named, to keep a default run at about an hour
	join        func(*contender) error
	joinAlone   func(*contender) error // both containers on one host; nil: not measured
	joinUser    func(*contender) error // connects the host or another container to a rootless container on the same host
}

const debian = "as root: apt-get install --no-install-recommends "

// entries lists all contenders. also maps labels to additional weave binaries.
func entries(also map[string]string) []entry {
	all := []entry{
		{name: "veth", title: "raw veth", join: bareCable, joinAlone: bareBridge},
		{name: "vxlan", title: "kernel VXLAN (clear)", join: kernelVXLAN},
		{name: "wireguard-go", title: "wireguard-go", needs: []string{"wireguard-go"}, hint: "make bench builds it", peer: true, join: wireguardGo},
		{name: "nebula", title: "nebula", needs: []string{"nebula", "nebula-cert"}, hint: "make bench builds it", peer: true, join: nebula},
		{name: "tinc", title: "tinc (switch)", needs: []string{"tincd"}, hint: debian + "tinc", peer: true, join: tinc},
		{name: "fastd", title: "fastd (tap)", needs: []string{"fastd"}, hint: debian + "fastd", peer: true, join: fastd},
		weaveEntry("weave"),
		{name: "weave-user", title: "weave without root", asked: true, join: weaveUser, joinAlone: weaveUserAlone, joinUser: weaveUserAlone},
		{name: "weave-publish", title: "weave, published port", asked: true, join: weavePublished, joinUser: weavePublished},
		{name: "weave-publish-far", title: "weave, published port to another host", asked: true, join: weavePublishedFar},
		{
			name: "slirp4netns", title: "slirp4netns, published port", needs: []string{"slirp4netns"}, hint: debian + "slirp4netns",
			asked: true, joinUser: slirp,
		},
		{name: "pasta", title: "pasta, published port", needs: []string{"pasta"}, hint: debian + "passt", asked: true, joinUser: pasta},
		weaveKernel("weave-fastdp", "weave fastdp (clear)", vxlanOverhead),
		weaveKernel("weave-ipsec", "weave fastdp (IPsec, --esp-offload)", espOverhead, "--password=word", "--fastdp-encryption=ipsec", "--esp-offload"),
		weaveKernel("weave-ipsec-plain", "weave fastdp (IPsec)", espOverhead, "--password=word", "--fastdp-encryption=ipsec"),
		weaveKernel("weave-wireguard", "weave fastdp (WireGuard)", wireGuardOverhead, "--password=word", "--fastdp-encryption=wireguard"),
		weaveWith("weave-no-dns", "--no-dns"), // without the redirection of DNS, which makes the host track connections
		weaveWith("weave-chacha20", "--cipher=chacha20"), weaveWith("weave-queues2", "--queues=2"), weaveWith("weave-queues4", "--queues=4"),
	}
	all = append(all, dockers()...)
	others := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return e.name != "weave-user" && e.name != "docker-policy" })
	for _, label := range slices.Sorted(maps.Keys(also)) {
		plain := weaveEntry(label)
		plain.binary = also[label]
		all = append(all, plain)
		for _, e := range others {
			e.name += "@" + label
			e.title += " (" + label + ")"
			e.binary = also[label]
			all = append(all, e)
		}
	}
	return all
}

func (e entry) key() string { return e.name }

// lacks returns the first required program that is missing, or "".
func (e entry) lacks(programs string) string {
	for _, name := range e.needs {
		if _, err := find(programs, name); err != nil {
			return name
		}
	}
	return ""
}

// find looks for a program in the directory programs, then in PATH.
func find(programs, name string) (string, error) {
	if path, err := filepath.Abs(filepath.Join(programs, name)); err == nil {
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return exec.LookPath(name)
}

// figures holds the results of one measurement, by name.
type figures map[string]float64

func (f figures) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(f)) {
		parts = append(parts, fmt.Sprintf("%s=%.4g", name, f[name]))
	}
	return strings.Join(parts, " ")
}

// contender is one way to connect two containers, set up in its own lab.
type contender struct {
	entry
	lab      *lab.Lab
	programs string
	mtu      int                             // of the underlay
	from, to *lab.NS                         // the containers
	addr     string                          // of `to`, as seen by `from`
	dev      string                          // the containers' interface; "" if it is unknown or one end is the host
	onePort  bool                            // only iperf3's TCP port leads to `to`
	pids     []int                           // its daemons
	procs    []*exec.Cmd                     // processes that the lab does not manage
	opened   []*lab.NS                       // namespaces of containers that an engine created
	disks    []string                        // of engines
	engine   *lab.Machine                    // the first host's Docker, if it has one
	network  string                          // of the containers in it
	weave    func(args ...string) lab.Result // runs a command on one of its hosts; nil unless it is weave
	failed   map[string]int
	figures  map[string][]float64
}

func newContender(e entry, u underlay, programs string, m *meter) (*contender, error) {
	c := &contender{entry: e, programs: programs, mtu: u.mtu, dev: "ethwe", failed: map[string]int{}, figures: map[string][]float64{}}
	var err error
	if c.lab, err = u.build(); err != nil {
		return c, err
	}
	c.plainBridges()
	for _, h := range c.lab.Hosts {
		h.Bin = e.binary
		unpaced(h.NS)
	}
	if u.delay > 0 {
		err = startRelay(c, u, m)
	}
	return c, err
}

// plainBridges keeps bridged frames away from iptables and connection tracking, as on hosts without br_netfilter. On a kernel with
// br_netfilter built in, only contenders that install rules would otherwise pay for it.
func (c *contender) plainBridges() {
	for _, h := range c.lab.Hosts {
		for _, family := range []string{"iptables", "ip6tables", "arptables"} {
			_ = h.Sysctl("net/bridge/bridge-nf-call-"+family, "0") // fails harmlessly without br_netfilter
		}
	}
}

func (c *contender) reaches() error {
	_, err := c.from.Ping(c.addr, 56, time.Second)
	return err
}

// reachesInFull is like reaches, with the largest packet that the containers' MTU allows. It retries, because the path's MTU may still be
// being probed.
func (c *contender) reachesInFull() error {
	if c.dev == "" {
		return nil
	}
	mtu := 0
	err := c.from.WithLink(c.dev, func(_ *netlink.Handle, l netlink.Link) error { mtu = l.Attrs().MTU; return nil })
	if err != nil {
		return err
	}
	const headers = 28 // IPv4 and ICMP
	return lab.Eventually(5*time.Second, func() error {
		_, err := c.from.Ping(c.addr, mtu-headers, time.Second)
		return err
	})
}

// fragments returns the number of packets that the hosts fragmented.
func (c *contender) fragments() (n int) {
	for _, h := range c.lab.Hosts {
		_ = h.Do(func() error {
			text, err := os.ReadFile("/proc/thread-self/net/snmp")
			n += fragmented(string(text))
			return err
		})
	}
	return n
}

// fragmented returns the counter FragOKs from /proc/net/snmp. The file has two "Ip:" lines: names, then values.
func fragmented(snmp string) int {
	var names []string
	for line := range strings.Lines(snmp) {
		f := strings.Fields(line)
		if len(f) == 0 || f[0] != "Ip:" {
			continue
		}
		if names == nil {
			names = f
		} else if i := slices.Index(names, "FragOKs"); i > 0 && i < len(f) {
			n, _ := strconv.Atoi(f[i])
			return n
		}
	}
	return 0
}

// start starts a program that runs until the contender is closed. Its output goes to a log file.
func (c *contender) start(n *lab.NS, cmd *exec.Cmd) error {
	log, err := os.Create(filepath.Join(c.lab.Dir, fmt.Sprintf("%s-%d.log", filepath.Base(cmd.Path), len(c.procs))))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd.Stderr = log
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if err := n.Start(cmd); err != nil {
		return err
	}
	c.procs = append(c.procs, cmd)
	return nil
}

// daemon is like start, for a program that carries the contender's traffic and whose memory is measured.
func (c *contender) daemon(n *lab.NS, cmd *exec.Cmd) error {
	if err := c.start(n, cmd); err != nil {
		return err
	}
	c.pids = append(c.pids, cmd.Process.Pid)
	return nil
}

// logs returns the last line of each program's log, for a note in the report.
func (c *contender) logs() string {
	if c.lab == nil {
		return ""
	}
	files, _ := filepath.Glob(filepath.Join(c.lab.Dir, "*.log"))
	var all strings.Builder
	for _, f := range files {
		text, _ := os.ReadFile(f)
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		if last := lines[len(lines)-1]; last != "" {
			fmt.Fprintf(&all, "; %s: %s", filepath.Base(f), last)
		}
	}
	return all.String()
}

// remember records the resident memory of the largest daemon as the figure named when.
func (c *contender) remember(when string) {
	for i, pid := range c.pids {
		mb, err := rss(pid)
		if err != nil {
			continue
		}
		if i == 0 {
			c.figures[when] = []float64{mb}
		} else if have := c.figures[when]; len(have) > 0 {
			have[0] = max(have[0], mb)
		}
	}
}

// close ends the contender's processes and takes its network down.
func (c *contender) close() {
	for _, p := range c.procs {
		_ = p.Process.Kill()
		_ = p.Wait()
	}
	for _, n := range c.opened {
		_ = n.Close()
	}
	if c.lab != nil {
		_ = c.lab.Close()
	}
	for _, d := range c.disks {
		_ = os.RemoveAll(d)
	}
}

// unpaced makes the TCP connections of a namespace start with Reno, which every namespace may use. iperf3 selects CUBIC only after it has
// connected. If the connection had started with BBR, the default on some machines, the kernel would keep pacing it (net/ipv4/tcp_bbr.c,
// bbr_init). That costs a timer interrupt per super-frame and halves the throughput of some contenders.
func unpaced(n *lab.NS) {
	_ = n.Sysctl("net/ipv4/tcp_congestion_control", "reno") // a kernel without this setting has no pacing algorithm either
}

func (c *contender) ends(i int, n *lab.NS) {
	unpaced(n)
	if i == 0 {
		c.from = n
	} else {
		c.to = n
	}
}

// bridged creates a container on each host and bridges it to the contender's interface dev:
//
//	c1 ── br ── dev ═══ dev ── br ── c2
func (c *contender) bridged(dev string, mtu int) error {
	c.addr = "10.31.0.2"
	for i, h := range c.lab.Hosts {
		n, err := h.NewContainer()
		if err != nil {
			return err
		}
		err = errors.Join(
			lab.Bridge(h.NS, "br", mtu),
			lab.Enslave(h.NS, dev, "br"),
			setMTU(h.NS, dev, mtu),
			h.Up(dev),
			lab.Veth(h.NS, "veth", n.NS, "ethwe", mtu),
			lab.Enslave(h.NS, "veth", "br"),
			n.AddAddr("ethwe", fmt.Sprintf("10.31.0.%d/24", i+1)))
		if err != nil {
			return err
		}
		c.ends(i, n.NS)
	}
	return nil
}

// routed creates a container on each host. The host routes between it and the contender's interface dev:
//
//	c1 10.31.1.2 ── 10.31.1.1 host1 dev ═══ dev host2 10.31.2.1 ── 10.31.2.2 c2
func (c *contender) routed(dev string, mtu int) error {
	c.addr = "10.31.2.2"
	for i, h := range c.lab.Hosts {
		n, err := h.NewContainer()
		if err != nil {
			return err
		}
		side := i + 1
		gateway := fmt.Sprintf("10.31.%d.1", side)
		err = errors.Join(
			lab.Veth(h.NS, "veth", n.NS, "ethwe", mtu),
			h.AddAddr("veth", gateway+"/24"),
			n.AddAddr("ethwe", fmt.Sprintf("10.31.%d.2/24", side)),
			h.Sysctl("net/ipv4/ip_forward", "1"),
			h.Up(dev),
			route(h.NS, dev, fmt.Sprintf("10.31.%d.0/24", 3-side), ""),
			route(n.NS, "ethwe", "10.31.0.0/16", gateway))
		if err != nil {
			return err
		}
		c.ends(i, n.NS)
	}
	return nil
}

// route routes dst through dev. It replaces a route that the contender added itself.
func route(n *lab.NS, dev, dst, via string) error {
	return n.WithLink(dev, func(h *netlink.Handle, l netlink.Link) error {
		_, to, err := net.ParseCIDR(dst)
		if err != nil {
			return err
		}
		return h.RouteReplace(&netlink.Route{LinkIndex: l.Attrs().Index, Dst: to, Gw: net.ParseIP(via)})
	})
}

func setMTU(n *lab.NS, dev string, mtu int) error {
	return n.WithLink(dev, func(h *netlink.Handle, l netlink.Link) error { return h.LinkSetMTU(l, mtu) })
}

// appears waits until a daemon has created the interface dev.
func appears(n *lab.NS, dev string) error {
	return lab.Eventually(10*time.Second, func() error {
		return n.WithLink(dev, func(*netlink.Handle, netlink.Link) error { return nil })
	})
}
