package check

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
	"weave.example/weave/peer/wire"
)

const (
	dialTime   = 3 * time.Second
	refuseTime = 400 * time.Millisecond // wait for an ICMP error: unreachable, or packet too big
	echoTime   = time.Second
	// wantMTU is the path MTU that the default container MTU of 1,376 bytes needs.
	wantMTU = 1460
)

// reach checks TCP, the password, UDP and full-size packets with one host.
func reach(ctx context.Context, asked Options, h Host) []Finding {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if h.Path != nil && len(asked.Passwords) == 0 {
		return append(connected(ctx, h), blockedPath(asked, h)...)
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", h.Host)
	if err != nil || len(addrs) == 0 {
		return problem("", "its name has no address: check the spelling, or write its address")
	}
	at := netip.AddrPortFrom(addrs[0].Unmap(), uint16(h.Port))
	var found []Finding
	conn, err := (&net.Dialer{Timeout: dialTime}).DialContext(ctx, "tcp", at.String())
	switch {
	case err == nil:
		conn.Close()
		found = append(fine("", "TCP "+at.String()+" answers"), password(ctx, asked, h, at)...)
	case errors.Is(err, syscall.ECONNREFUSED):
		found = problem("", "nobody listens at TCP "+at.String()+": launch weave there, or name its port (HOST:PORT)")
	case errors.Is(err, syscall.ENETUNREACH):
		return problem("", "no route leads to "+at.Addr().String())
	case errors.Is(err, syscall.EHOSTUNREACH):
		found = problem("", at.Addr().String()+" is down, or a firewall refuses TCP "+strconv.Itoa(h.Port)+": allow it there and on the way")
	default:
		found = problem("", "no answer from TCP "+at.String()+": is the host up? Else allow TCP and UDP "+strconv.Itoa(h.Port)+" there and on the way")
	}
	return slices.Concat(found, packets(ctx, at), blockedPath(asked, h))
}

// packets checks UDP and the path MTU. It tests sizes with probes, or with echo requests if probes are not answered.
func packets(ctx context.Context, at netip.AddrPort) []Finding {
	mtu, err := sendFull(ctx, at)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return problem("", "nobody listens at UDP "+at.String())
	case errors.Is(err, os.ErrPermission), errors.Is(err, syscall.EHOSTUNREACH):
		return warning("", "a firewall refuses UDP "+strconv.Itoa(int(at.Port()))+": allow it, or frames go by TCP, which is slower")
	case err != nil:
		return warning("", fmt.Sprintf("cannot send by UDP: %v", err))
	}
	try := func(size int) bool { return echo(ctx, at.Addr(), size) }
	var found []Finding
	if p, ok := probe(ctx, at, 0); ok {
		found = fine("", "UDP "+at.String()+" answers"+p.String())
		try = func(size int) bool { _, ok := probe(ctx, at, size); return ok }
	} else {
		found = warning("", "no answer from UDP "+at.String()+": allow it there and on the way, or frames go by TCP, which is slower")
	}
	small, whole := try(64), try(mtu)
	switch {
	case mtu < wantMTU:
		return append(found, Finding{Warning, "", fmt.Sprintf("the path carries packets of %d bytes: launch all hosts with --mtu auto, or --mtu %d", mtu, mtu-(wantMTU-1376))})
	case small && !whole && !try(mtu): // retry, since one packet may get lost
		return append(found, Finding{Warning, "", fmt.Sprintf("packets of %d bytes get lost on the way, small ones do not: launch all hosts with --mtu auto", mtu)})
	case !small:
		return append(found, Finding{Untried, "", fmt.Sprintf("packets of %d bytes are not refused; echo requests are not answered", mtu)})
	}
	return append(found, Finding{Fine, "", fmt.Sprintf("packets of %d bytes arrive whole", mtu)})
}

// sendFull discovers the path MTU. It sends datagrams of the known MTU until no router lowers it.
func sendFull(ctx context.Context, at netip.AddrPort) (mtu int, err error) {
	conn, header, err := dialUnfragmented(ctx, at)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	level, option := unix.IPPROTO_IP, unix.IP_MTU
	if at.Addr().Is6() {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_MTU
	}
	known := func() (mtu int, err error) {
		if e := raw.Control(func(fd uintptr) { mtu, err = unix.GetsockoptInt(int(fd), level, option) }); e != nil {
			return 0, e
		}
		return min(mtu, 65535), err
	}
	for range 4 { // several routers may each lower the MTU
		if mtu, err = known(); err != nil {
			return 0, err
		}
		if _, err := conn.Write(make([]byte, mtu-header)); err != nil && !errors.Is(err, syscall.EMSGSIZE) {
			return 0, err
		}
		_ = conn.SetReadDeadline(time.Now().Add(refuseTime))
		_, err := conn.Read(make([]byte, 1))
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, syscall.EMSGSIZE) {
			return 0, err
		}
		if now, err := known(); err != nil || now == mtu {
			return mtu, err
		}
	}
	return mtu, nil
}

// dialUnfragmented opens a UDP socket whose packets are never fragmented. header is the length of their IP and UDP headers.
func dialUnfragmented(ctx context.Context, at netip.AddrPort) (c *net.UDPConn, header int, err error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "udp", at.String())
	if err != nil {
		return nil, 0, err
	}
	dontFragment(conn)
	if at.Addr().Is6() {
		return conn.(*net.UDPConn), 48, nil
	}
	return conn.(*net.UDPConn), 28, nil
}

// echo reports whether an unfragmented echo request of size bytes, headers included, is answered.
func echo(ctx context.Context, to netip.Addr, size int) bool {
	networks, protocol, header := []string{"udp4", "ip4:icmp"}, 1, 28
	var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	if to.Is6() {
		networks, protocol, header = []string{"udp6", "ip6:ipv6-icmp"}, 58, 48
		request, reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	for i, network := range networks { // the user may be allowed only one kind of socket
		c, err := icmp.ListenPacket(network, map[bool]string{true: "::", false: "0.0.0.0"}[to.Is6()])
		if err != nil {
			continue
		}
		defer c.Close()
		dontFragment(c)
		ours := icmp.Echo{ID: os.Getpid() & 0xffff, Seq: size & 0xffff, Data: make([]byte, size-header)}
		_, _ = rand.Read(ours.Data) // never fails
		text, err := (&icmp.Message{Type: request, Body: &ours}).Marshal(nil)
		if err != nil {
			return false
		}
		var dst net.Addr = &net.UDPAddr{IP: to.AsSlice(), Zone: to.Zone()}
		if i > 0 {
			dst = &net.IPAddr{IP: to.AsSlice(), Zone: to.Zone()}
		}
		if _, err := c.WriteTo(text, dst); err != nil || ctx.Err() != nil {
			return false
		}
		_ = c.SetReadDeadline(time.Now().Add(echoTime))
		for buf := make([]byte, 65536); ; {
			n, _, err := c.ReadFrom(buf)
			if err != nil {
				return false
			}
			m, err := icmp.ParseMessage(protocol, buf[:n])
			if err != nil || m.Type != reply {
				continue
			}
			if got, ok := m.Body.(*icmp.Echo); ok && string(got.Data) == string(ours.Data) {
				return true
			}
		}
	}
	return false
}

// dontFragment disables fragmentation on a socket.
func dontFragment(conn any) {
	if p, ok := conn.(*icmp.PacketConn); ok {
		if v4 := p.IPv4PacketConn(); v4 != nil {
			conn = v4.PacketConn
		} else if v6 := p.IPv6PacketConn(); v6 != nil {
			conn = v6.PacketConn
		}
	}
	s, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_DO)
		})
	}
}

const (
	probeTries = 3
	probeTime  = 400 * time.Millisecond // timeout of each try
)

// probed is the result of a successful probe.
type probed struct {
	from, seen netip.AddrPort // the local address, and the source address that the other host saw
}

// String returns a remark about NAT, or "" if the address did not change.
func (p probed) String() string {
	if p.from.Addr().Unmap().WithZone("") == p.seen.Addr() {
		return ""
	}
	return fmt.Sprintf(", and sees this host as %s: it is behind NAT", p.seen.Addr())
}

// probe sends a probe to another host's daemon in an unfragmented packet of size bytes, and waits for the answer.
func probe(ctx context.Context, at netip.AddrPort, size int) (p probed, ok bool) {
	conn, header, err := dialUnfragmented(ctx, at)
	if err != nil {
		return p, false
	}
	defer conn.Close()
	var token wire.ProbeToken
	_, _ = rand.Read(token[:]) // never fails
	question, buf := wire.AppendProbe(nil, token, size-header), make([]byte, 2048)
	for range probeTries {
		if _, err := conn.Write(question); err != nil || ctx.Err() != nil {
			return p, false
		}
		_ = conn.SetReadDeadline(time.Now().Add(probeTime))
		for {
			n, err := conn.Read(buf)
			if err != nil {
				break
			}
			if got, seen, valid := wire.ParseProbeAnswer(buf[:n]); valid && got == token {
				return probed{conn.LocalAddr().(*net.UDPAddr).AddrPort(), seen}, true
			}
		}
	}
	return p, false
}

// refusals maps the values of Host.Refusal to the errors of a handshake.
var refusals = map[peer.Cause]error{
	peer.CauseWrongPassword: control.ErrPassword, peer.CauseTheirPassword: control.ErrPeerHasPassword, peer.CauseOurPassword: control.ErrPeerHasNoPassword,
}

// password checks whether a host accepts this host's password, from the daemon's last attempt or by a handshake.
func password(ctx context.Context, asked Options, h Host, at netip.AddrPort) []Finding {
	given := len(asked.Passwords) > 0
	err := refusals[peer.Cause(h.Refusal)]
	if err == nil || given {
		err = handshake(ctx, at, asked.Passwords)
		switch {
		case given:
		case errors.Is(err, control.ErrPeerHasPassword) && asked.Encrypted && h.Target:
			return fine("", "it has a password, and has not refused this host's")
		case errors.Is(err, control.ErrPeerHasPassword) && (asked.Encrypted || !asked.Running):
			return untried("", "it has a password: 'weave connect' pairs with it, and 'weave check --password-file FILE' tries one")
		case err == nil && asked.Encrypted:
			err = control.ErrPeerHasNoPassword
		}
	}
	switch {
	case err == nil && given:
		return fine("", "it accepts the password")
	case err == nil:
		return fine("", "it needs no password")
	case errors.Is(err, control.ErrPassword):
		return problem("", "it refuses this host's password: use the same on both, or pair them with 'weave connect'")
	case errors.Is(err, control.ErrPeerHasPassword):
		return problem("", "it refuses this host, which has no password: 'weave invite' there prints the command for this one, or launch with the same password")
	case errors.Is(err, control.ErrPeerHasNoPassword):
		return problem("", "it has no password and refuses this host's: 'weave invite' there prints the command for this one")
	}
	if _, foreign := errors.AsType[*control.ForeignError](err); foreign {
		return problem("", fmt.Sprintf("%v. Launch weave there, or name its port (HOST:PORT)", err))
	}
	return warning("", fmt.Sprintf("cannot tell whether it accepts this host: no handshake: %v", err))
}

// handshake tries the passwords. It uses a throwaway key, so that the other host does not take it for a peer.
func handshake(ctx context.Context, at netip.AddrPort, passwords []string) error {
	cfg := control.Config{Limits: control.Limits{Dial: dialTime, Handshake: dialTime}}
	_, _ = rand.Read(cfg.Private[:]) // never fails
	for _, typed := range passwords {
		for _, spelling := range peer.Spellings(typed) {
			cfg.PSKs = append(cfg.PSKs, peer.PSK(spelling))
		}
	}
	t, err := control.New(cfg)
	if err != nil {
		return err
	}
	_, err = t.Try(ctx, at.String(), dialTime)
	return err
}
