package lab

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/sandbox"
	"weave.example/weave/tun"
)

const (
	interfaceName = "eth0"
	// tapQueue is how many frames a node can send before the switch reads them. It holds the largest TCP window that Linux uses by default.
	tapQueue = 10000
)

// namespaceKinds lists a node's namespaces, by their names in /proc/PID/ns. Only a private node has the last.
var namespaceKinds = []string{"net", "uts", "mnt", "ipc"}

// A node is a running Node.
type node struct {
	Node
	Setup
	addresses
	image      *image // nil if the node has the machine's files
	user       imageUser
	namespaces []*os.File  // as in namespaceKinds
	mark, net  uint64      // the inode numbers of the UTS and the network namespace
	tap        *tun.Device // in the router, if the node has one
	tapLinks   *vnl.Handle // in the namespace of tap
	control    net.Listener
	output     *os.File               // for the program; nil without one
	crash      atomic.Pointer[string] // how the program has first failed without a fault, or nil

	// These are guarded by server.processes.
	paused bool
	run    *run // the latest of the program, or nil
}

// node returns the node with a name, which must exist.
func (s *server) node(name string) *node { return s.nodes[indexOf(s.all(), name)] }

func (n *node) pausedError() error {
	return fmt.Errorf("%s is paused: 'weave lab resume %[1]s' lets it go on", n.Name)
}

// hostsFile returns the /etc/hosts of all nodes. Names have only IPv4 addresses, because many servers listen only on those.
func hostsFile(nodes []*node) string {
	var b strings.Builder
	b.WriteString("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\n")
	for _, n := range nodes {
		fmt.Fprintf(&b, "%v\t%s\n", n.ip.Addr(), n.Name)
	}
	return b.String()
}

// create creates the node's namespaces and its interface. It moves the calling thread there.
func (s *server) create(n *node) (err error) {
	kinds, flags := namespaceKinds[:3], unix.CLONE_NEWUTS|unix.CLONE_NEWNS
	if n.Private {
		kinds, flags = namespaceKinds, flags|unix.CLONE_NEWIPC
	}
	if err := sandbox.Unshare(flags); err != nil {
		return err
	}
	if err := unix.Sethostname([]byte(n.Name)); err != nil {
		return os.NewSyscallError("sethostname", err)
	}
	if err := sandbox.NewNetwork(); err != nil {
		return err
	}
	if err := n.plugIn(s.all()); err != nil {
		return err
	}
	if n.NAT != "" {
		if err := hideBehindRouter(n.NAT); err != nil {
			return fmt.Errorf("set up NAT: %w", err)
		}
	}
	_ = sandbox.ShowInterfaces() // it fails where /proc does, for which Serve warns
	for _, kind := range kinds {
		f, err := os.Open("/proc/thread-self/ns/" + kind)
		if err != nil {
			return err
		}
		n.namespaces = append(n.namespaces, f)
	}
	n.mark, n.net = inode("/proc/thread-self/ns/uts"), inode("/proc/thread-self/ns/net")
	if n.control, err = net.Listen("unix", s.Socket); err != nil {
		return err
	}
	return s.mountFiles(n)
}

// plugIn creates the TAP device in the calling thread's network namespace, with addresses, routes and neighbours.
func (n *node) plugIn(all []Node) (err error) {
	if n.tap, err = tun.Open(tun.Config{Name: interfaceName, MAC: n.mac[:], TxQueueLen: tapQueue, Backend: tun.Water}); err != nil {
		return err
	}
	if n.tapLinks, err = vnl.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return err
	}
	h := n.tapLinks
	link, err := h.LinkByName(interfaceName)
	if err != nil {
		return err
	}
	index := link.Attrs().Index
	if err := h.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(n.ip)}); err != nil {
		return fmt.Errorf("add the address: %w", err)
	}
	hasIPv6 := n.NAT == "" && h.AddrAdd(link, &vnl.Addr{IPNet: netns.IPNet(n.ipv6), Flags: unix.IFA_F_NODAD}) == nil
	if !hasIPv6 {
		n.ipv6 = netip.Prefix{}
	}
	// Programs look for a default route to choose their address, and broadcasts to 255.255.255.255 need one.
	for _, to := range []*net.IPNet{netns.IPNet(multicast), netns.Everything(false)} {
		if err := h.RouteAdd(&vnl.Route{LinkIndex: index, Dst: to, Scope: vnl.SCOPE_LINK}); err != nil {
			return fmt.Errorf("add the route to %v: %w", to, err)
		}
	}
	for port, other := range append(all, nameServer) {
		at := addressesOf(port, other)
		for _, ip := range []netip.Addr{at.ip.Addr(), at.ipv6.Addr()} {
			if other == n.Node || ip.Is6() && !hasIPv6 {
				continue
			}
			if err := h.NeighSet(&vnl.Neigh{LinkIndex: index, State: vnl.NUD_PERMANENT, IP: ip.AsSlice(), HardwareAddr: at.mac[:]}); err != nil {
				return fmt.Errorf("add the neighbour %v: %w", ip, err)
			}
		}
	}
	return nil
}

var multicast = netip.MustParsePrefix("224.0.0.0/4")

// overrun returns how many frames the node's kernel dropped because the switch read too slowly.
func (n *node) overrun() uint64 {
	link, err := n.tapLinks.LinkByName(interfaceName)
	if err != nil || link.Attrs().Statistics == nil { // the user may have renamed it
		return 0
	}
	return link.Attrs().Statistics.TxDropped
}
