package check

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

const (
	dialTime   = 3 * time.Second
	refuseTime = 400 * time.Millisecond // for somebody on the way to refuse a datagram, or say that it is too large
	echoTime   = time.Second
	// wantMTU is what the containers' default of 1,376 bytes needs of a path.
	wantMTU = 1460
)

// reach tries TCP, the password, UDP and full-size packets with one host.
func reach(ctx context.Context, asked Asked, h Host) []Finding {
	if h.Path != "" && len(asked.Passwords) == 0 {
		return fine("", "connected: "+h.Path)
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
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
		found = problem("", at.Addr().String()+" is not there, or a firewall refuses TCP "+strconv.Itoa(h.Port)+": allow it there and on the way")
	default:
		found = problem("", "no answer from TCP "+at.String()+": is the host up? Else allow TCP and UDP "+strconv.Itoa(h.Port)+" there and on the way")
	}
	return append(found, packets(ctx, at)...)
}

// packets sends datagrams as large as the link takes, which must not be cut, and echo requests of what the path is said to carry.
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
		found = warning("", "no answer from UDP "+at.String()+": allow it there and on the way, or frames go by TCP, which is slower. "+
			"An earlier release of weave does not answer: then 'weave status connections' tells after launch")
	}
	small, whole := try(64), try(mtu)
	switch {
	case mtu < wantMTU:
		return append(found, Finding{Warning, "", fmt.Sprintf("the path carries packets of %d bytes: launch all hosts with --mtu auto, or --mtu %d", mtu, mtu-(wantMTU-1376))})
	case small && !whole && !try(mtu): // once more: one may get lost
		return append(found, Finding{Warning, "", fmt.Sprintf("packets of %d bytes get lost on the way, small ones do not: launch all hosts with --mtu auto", mtu)})
	case !small:
		return append(found, Finding{Fine, "", fmt.Sprintf("packets of %d bytes are not refused; echo requests are not answered", mtu)})
	}
	return append(found, Finding{Fine, "", fmt.Sprintf("packets of %d bytes arrive whole", mtu)})
}

// sendFull sends datagrams that fill packets of the path's MTU, as far as that is known, until nobody objects.
func sendFull(ctx context.Context, at netip.AddrPort) (mtu int, err error) {
	conn, header, err := dialWhole(ctx, at)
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
	for range 4 { // routers with ever smaller links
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

// dialWhole opens a UDP socket whose packets are never cut. header is what each has before its data.
func dialWhole(ctx context.Context, at netip.AddrPort) (c *net.UDPConn, header int, err error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "udp", at.String())
	if err != nil {
		return nil, 0, err
	}
	whole(conn)
	if at.Addr().Is6() {
		return conn.(*net.UDPConn), 48, nil
	}
	return conn.(*net.UDPConn), 28, nil
}

// echo tells whether an echo request of so many bytes, headers included, is answered without being cut.
func echo(ctx context.Context, to netip.Addr, size int) bool {
	networks, protocol, header := []string{"udp4", "ip4:icmp"}, 1, 28
	var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
	if to.Is6() {
		networks, protocol, header = []string{"udp6", "ip6:ipv6-icmp"}, 58, 48
		request, reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
	}
	for i, network := range networks { // not everybody may use each
		c, err := icmp.ListenPacket(network, map[bool]string{true: "::", false: "0.0.0.0"}[to.Is6()])
		if err != nil {
			continue
		}
		defer c.Close()
		whole(c)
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

// whole keeps a socket's packets from being cut.
func whole(conn any) {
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
