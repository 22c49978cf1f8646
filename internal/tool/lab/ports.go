package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/thread"
	"weave.example/weave/stack/host"
)

// entrance is the name of the node from which the clients of published ports connect. Only a lab with such ports has it.
const entrance = "host"

var loopback = netip.MustParseAddr("127.0.0.1")

// A Port is a port of a node that is published on the machine's loopback.
type Port struct {
	Port     uint16 `json:"port"`
	Protocol string `json:"protocol"`
	HostPort uint16 `json:"host_port"` // in a Config, 0 selects a free one
}

func (p Port) outside() netip.AddrPort { return netip.AddrPortFrom(loopback, p.HostPort) }

// String describes the port, as in "80/tcp at 127.0.0.1:8080".
func (p Port) String() string { return fmt.Sprintf("%d/%s at %v", p.Port, p.Protocol, p.outside()) }

var portSyntax = regexp.MustCompile(`^(?:127\.0\.0\.1:)?(?:(\d*):)?(\d+)(?:/(tcp|udp))?$`)

// Publish publishes a port of each node in a comma-separated list. The port is written as in a Compose file: [HOST_PORT:]PORT[/udp].
func (c *Config) Publish(list, port string) error {
	invalid := fmt.Errorf("invalid port %q: write 80 for a free port of %v, 8080:80 for a fixed one, or 53/udp", port, loopback)
	m := portSyntax.FindStringSubmatch(strings.ToLower(port))
	if m == nil {
		return invalid
	}
	outside, errOutside := strconv.ParseUint(cmp.Or(m[1], "0"), 10, 16)
	inside, errInside := strconv.ParseUint(m[2], 10, 16)
	if errOutside != nil || errInside != nil || inside == 0 {
		return invalid
	}
	p := Port{uint16(inside), cmp.Or(m[3], "tcp"), uint16(outside)}
	group, err := findNodes(c.Nodes, list)
	switch {
	case err != nil:
		return err
	case indexOf(c.Nodes, entrance) >= 0:
		return fmt.Errorf("the name %s stands for the clients of published ports: give that node another", entrance)
	case c.Ports == nil:
		c.Ports, c.fixed = map[string][]Port{}, map[Port]string{}
	}
	fixed := Port{Protocol: p.Protocol, HostPort: p.HostPort}
	for _, i := range group {
		name := c.Nodes[i].Name
		if other, taken := c.fixed[fixed]; taken && p.HostPort != 0 {
			return fmt.Errorf("%v leads to %s already: give %s another port, or leave out \"%d:\" for a free one", p.outside(), other, name, p.HostPort)
		}
		c.Ports[name], c.fixed[fixed] = append(c.Ports[name], p), name
	}
	return c.checkPorts()
}

// checkPorts returns an error if a published port cannot reach its node.
func (c Config) checkPorts() error {
	if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.NAT != "" && c.Ports[n.Name] != nil }); i >= 0 {
		return fmt.Errorf("%s is behind NAT, which lets no client in: publish the port of another node", c.Nodes[i].Name)
	}
	return nil
}

// publish opens the published ports, and records those that the kernel chose. The fixed ones come first, so that it chooses none of them.
func (s *server) publish() error {
	relay := host.NewRelay()
	for _, fixed := range []bool{true, false} {
		for _, n := range s.nodes {
			for i, p := range s.Ports[n.Name] {
				if (p.HostPort != 0) != fixed {
					continue
				}
				target := []netip.AddrPort{netip.AddrPortFrom(n.ip.Addr(), p.Port)}
				forward, err := relay.PublishWith(p.Protocol, p.outside(), target, s.node(entrance).dial)
				if err != nil {
					return fmt.Errorf("%s: %w", n.Name, err)
				}
				s.Ports[n.Name][i].HostPort = forward.Addr().Port()
			}
		}
	}
	return nil
}

// dial connects from the node, for a client of a published port. That must be the lab's owner. It has no timeout and sends no
// keep-alives, so that a cut is as silent as it is for the node's programs.
//
// Thousands of dials can wait during a cut. To hold no thread for each, it replaces the dialer's socket by one from the node's namespace.
func (n *node) dial(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
	from := host.Client(ctx)
	at := host.Server(ctx)
	kind := unix.SOCK_STREAM
	if network == "udp" {
		kind = unix.SOCK_DGRAM
	} else if !peercred.OwnerOrRoot(from, at) {
		return nil, host.ErrForbidden
	}
	replace := func(_, _ string, raw syscall.RawConn) error {
		return thread.Run(func() error {
			if err := thread.Enter(n.namespaces[0], unix.CLONE_NEWNET); err != nil {
				return os.NewSyscallError("setns", err)
			}
			socket, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return os.NewSyscallError("socket", err)
			}
			defer unix.Close(socket)
			closed := raw.Control(func(fd uintptr) { err = unix.Dup3(socket, int(fd), unix.O_CLOEXEC) })
			return errors.Join(closed, err)
		})
	}
	c, err := (&net.Dialer{KeepAlive: -1, Control: replace}).Dial(network+"4", to.String())
	if err != nil || network != "udp" {
		return c, err
	}
	return ownersDatagrams{c, from, at}, nil
}

// ownersDatagrams relays a client's datagrams while its socket is that of the lab's owner. Another user can take the client's port at any
// time.
type ownersDatagrams struct {
	net.Conn
	from, at netip.AddrPort // the client, and the published port
}

// Write implements net.Conn.
func (c ownersDatagrams) Write(b []byte) (int, error) {
	if !peercred.OwnerOrRootSends(c.from, c.at) {
		return 0, host.ErrForbidden
	}
	return c.Conn.Write(b)
}
