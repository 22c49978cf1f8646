package run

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
	"sync/atomic"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/thread"
	"weave.example/weave/stack/host"
)

// A Port is a port of the host that leads to the program.
type Port struct {
	Network string     // "tcp" or "udp"
	Addr    netip.Addr // of the host; zero for all
	Outside uint16
	Inside  uint16
}

var portSyntax = regexp.MustCompile(`^(?:([0-9]+\.[0-9.]+|\[.+\]):)?([0-9]+)(?::([0-9]+))?(?:/(tcp|udp))?$`)

// ParsePort parses [IP:]PORT[:PORT][/udp]. The second port is the program's, and equals the first by default.
func ParsePort(text string) (Port, error) {
	invalid := fmt.Errorf("invalid port %q, should be like 8888, 8080:80, 127.0.0.1:8888 or 5353:53/udp", text)
	m := portSyntax.FindStringSubmatch(text)
	if m == nil {
		return Port{}, invalid
	}
	addr, errAddr := netip.ParseAddr(strings.Trim(m[1], "[]"))
	outside, errOutside := strconv.ParseUint(m[2], 10, 16)
	inside, errInside := strconv.ParseUint(cmp.Or(m[3], m[2]), 10, 16)
	if m[1] != "" && errAddr != nil || errOutside != nil || errInside != nil || outside == 0 || inside == 0 {
		return Port{}, invalid
	}
	return Port{cmp.Or(m[4], "tcp"), addr.Unmap(), uint16(outside), uint16(inside)}, nil
}

// A publisher relays connections from the host's network namespace into the program's.
type publisher struct {
	namespace *os.File
	own       atomic.Pointer[netip.Addr] // the program's address; nil until it has one
}

// publish opens ports of the host that lead into the calling thread's network namespace.
func publish(ports []Port) (p *publisher, err error) {
	p = &publisher{}
	if p.namespace, err = os.Open("/proc/thread-self/ns/net"); err != nil {
		return nil, err
	}
	relay := host.NewRelay()
	return p, thread.Run(func() error { // a new thread is in the host's network
		for _, port := range ports {
			listen := func(addr netip.Addr) error {
				target := []netip.AddrPort{netip.AddrPortFrom(loopbacks[0], port.Inside)}
				_, err := relay.PublishWith(port.Network, netip.AddrPortFrom(addr, port.Outside), target, p.dial)
				return err
			}
			if err := listen(cmp.Or(port.Addr, netip.IPv4Unspecified())); err != nil {
				return err
			}
			if port.Addr.IsValid() {
				continue
			}
			if err := listen(netip.IPv6Unspecified()); errors.Is(err, unix.EADDRINUSE) { // other errors mean that the host has no IPv6
				return err
			}
		}
		return nil
	})
}

var loopbacks = []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()}

// dial connects a client to the program. Only clients on the host's loopback reach a program that listens on its own loopback, as they
// would without weave.
func (p *publisher) dial(ctx context.Context, network string, to netip.AddrPort) (conn net.Conn, err error) {
	own := p.own.Load()
	if own == nil {
		return nil, errors.New("the program has not started yet")
	}
	addrs := []netip.Addr{*own}
	if host.Client(ctx).Addr().IsLoopback() {
		addrs = slices.Concat(loopbacks, addrs)
	}
	err = thread.Run(func() error {
		if err := thread.Enter(p.namespace, unix.CLONE_NEWNET); err != nil {
			return os.NewSyscallError("setns", err)
		}
		conn, err = host.DialFirst(ctx, network, host.WithPort(addrs, to.Port()), host.DialKernel)
		return err
	})
	return conn, err
}
