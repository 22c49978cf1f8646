package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/peer"
)

// ParseTarget splits a peer address as users write it: host, host:port, or an IPv6 address with or without brackets. port is the default
// port.
func ParseTarget(target string, port uint16) (host string, _ uint16, _ error) {
	malformed := fmt.Errorf("invalid peer name %q, should be host[:port]", target)
	if target == "" || strings.ContainsAny(target, " \t\r\n/") {
		return "", 0, malformed
	}
	bare := target
	if strings.HasPrefix(target, "[") && strings.HasSuffix(target, "]") {
		bare = target[1 : len(target)-1]
	}
	if addr, err := netip.ParseAddr(bare); err == nil {
		return addr.String(), port, nil
	}
	if !strings.Contains(target, ":") {
		return target, port, nil
	}
	host, p, err := net.SplitHostPort(target)
	if err != nil || host == "" {
		return "", 0, malformed
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil || n == 0 {
		return "", 0, malformed
	}
	return host, uint16(n), nil
}

// dial connects to one target, trying its addresses in turn, and serves the
// connection.
func (t *Transport) dial(ctx context.Context, target string) {
	addrs, err := t.resolve(ctx, t.AddressOf(target))
	if err != nil {
		t.emit(DialFailed{Target: target, Err: err, Cause: peer.CauseUnresolved})
		return
	}
	failed := &DialError{}
	answered := func() {
		if t.cfg.Answered != nil {
			t.cfg.Answered(target)
		}
	}
	for _, addr := range addrs {
		tcp, s, err := t.connectAny(ctx, addr, t.limits.Dial, answered)
		if err == nil {
			t.serve(tcp, target, s)
			return
		}
		if ctx.Err() != nil {
			return
		}
		failed.Errs = append(failed.Errs, err)
	}
	t.emit(DialFailed{Target: target, Err: failed, Cause: CauseOf(failed)})
}

// resolve looks up a target. It does not cache, because addresses change.
func (t *Transport) resolve(ctx context.Context, target string) ([]netip.AddrPort, error) {
	host, port, err := ParseTarget(target, t.cfg.Port)
	if err != nil {
		return nil, err
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(addr.Unmap(), port)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, t.limits.Dial)
	defer cancel()
	found, err := t.cfg.Resolver.LookupNetIP(ctx, "ip", host)
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return nil, fmt.Errorf("cannot resolve peer name %q: %s", host, dns.Err)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot resolve peer name %q: %w", host, err)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("cannot resolve peer name %q: it has no addresses", host)
	}
	addrs := make([]netip.AddrPort, 0, len(found))
	for _, a := range found {
		addrs = append(addrs, netip.AddrPortFrom(a.Unmap(), port))
	}
	return addrs, nil
}

// connectAny tries our PSKs in order until the other end accepts one. If all fail it returns the first refusal, which is the most
// informative.
func (t *Transport) connectAny(ctx context.Context, addr netip.AddrPort, patience time.Duration, answered func()) (tcp *net.TCPConn, s session, err error) {
	ring := t.ring.Load()
	var refusal error
	for _, psk := range ring.dialled() {
		tcp, s, err = t.connect(ctx, addr, patience, preface{password: psk != [32]byte{}}, psk, answered)
		if err == nil && !ring.allows(psk, s.static) {
			_ = tcp.Close()
			err = ErrPeerHasNoPassword
		}
		if !CauseOf(err).Refused() {
			return tcp, s, err
		}
		refusal = cmp.Or(refusal, err)
	}
	return nil, session{}, refusal
}

// CauseOf returns the cause of a failed dial, or "".
func CauseOf(err error) peer.Cause {
	switch {
	case errors.Is(err, ErrPeerHasPassword):
		return peer.CauseTheirPassword
	case errors.Is(err, ErrPeerHasNoPassword):
		return peer.CauseOurPassword
	case errors.Is(err, ErrPassword):
		return peer.CauseWrongPassword
	case errors.Is(err, syscall.ECONNREFUSED):
		return peer.CauseClosed
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH):
		return peer.CauseUnanswered
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" && op.Timeout() {
		return peer.CauseUnanswered
	}
	return ""
}

// connect opens a TCP connection within patience, calls answered unless it is nil, and performs the handshake.
func (t *Transport) connect(ctx context.Context, addr netip.AddrPort, patience time.Duration, ours preface, psk [32]byte, answered func()) (*net.TCPConn, session, error) {
	network := "tcp4"
	if addr.Addr().Is6() {
		network = "tcp6"
	}
	local := &net.TCPAddr{} // set even without a source, so that errors show the familiar ":0->"
	if from := t.cfg.Source; from.IsValid() && from.Unmap().Is4() == addr.Addr().Is4() {
		local = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from.Unmap(), 0))
	}
	d := net.Dialer{Timeout: patience, LocalAddr: local}
	conn, err := d.DialContext(ctx, network, addr.String())
	if err != nil {
		return nil, session{}, err
	}
	if answered != nil {
		answered()
	}
	tcp := conn.(*net.TCPConn)
	s, err := t.runHandshake(ctx, tcp, ours, psk, nil)
	if err != nil {
		_ = tcp.Close()
		return nil, session{}, err
	}
	return tcp, s, nil
}

// Try performs a handshake with target and closes the connection. It returns the other end's key if that accepts one of our PSKs. patience
// limits the wait for each TCP connection. Try does not need Run.
func (t *Transport) Try(ctx context.Context, target string, patience time.Duration) ([32]byte, error) {
	addrs, err := t.resolve(ctx, target)
	errs := []error{err}
	for _, addr := range addrs {
		tcp, s, err := t.connectAny(ctx, addr, patience, nil)
		if err == nil {
			return s.static, tcp.Close()
		}
		errs = append(errs, err)
	}
	return [32]byte{}, errors.Join(errs...)
}
