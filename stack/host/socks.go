package host

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"syscall"
)

// SOCKS5 constants: RFC 1928 sections 3, 4 and 6.
const (
	socksVersion = 5

	socksNoAuth   = 0
	socksNoMethod = 0xff

	socksConnect = 1

	socksIPv4   = 1
	socksDomain = 3
	socksIPv6   = 4

	socksSucceeded       = 0
	socksFailed          = 1
	socksNetUnreachable  = 3
	socksHostUnreachable = 4
	socksRefused         = 5
	socksTimedOut        = 6
	socksBadCommand      = 7
	socksBadAddress      = 8
)

// socksError is a rejected request with its reply code.
type socksError struct {
	code byte
	why  string
}

func (e *socksError) Error() string { return e.why }

// readSOCKSMethods reads the greeting:
//
//	version (1) | number of methods (1) | methods
func readSOCKSMethods(r io.Reader) ([]byte, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	if head[0] != socksVersion {
		return nil, fmt.Errorf("SOCKS version %d, want 5", head[0])
	}
	methods := make([]byte, head[1])
	_, err := io.ReadFull(r, methods)
	return methods, err
}

// readShort reads a string with a one-byte length prefix.
func readShort(r io.Reader) (string, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return "", err
	}
	b := make([]byte, n[0])
	_, err := io.ReadFull(r, b)
	return string(b), err
}

// readSOCKSRequest reads the destination. If the error is a *socksError, the caller must reply with its code.
//
//	version (1) | command (1) | 0 (1) | type (1) | address: 4, 16, or length (1) and name | port (2)
func readSOCKSRequest(r io.Reader) (host string, port uint16, err error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return "", 0, err
	}
	if head[0] != socksVersion {
		return "", 0, fmt.Errorf("SOCKS version %d, want 5", head[0])
	}
	switch head[3] {
	case socksIPv4, socksIPv6:
		b := make([]byte, 4)
		if head[3] == socksIPv6 {
			b = make([]byte, 16)
		}
		if _, err := io.ReadFull(r, b); err != nil {
			return "", 0, err
		}
		a, _ := netip.AddrFromSlice(b)
		host = a.String()
	case socksDomain:
		if host, err = readShort(r); err != nil {
			return "", 0, err
		}
		if host == "" || bytes.IndexByte([]byte(host), 0) >= 0 {
			return "", 0, &socksError{socksFailed, "the name is no name"}
		}
	default:
		return "", 0, &socksError{socksBadAddress, fmt.Sprintf("address of type %d", head[3])}
	}
	var p [2]byte
	if _, err := io.ReadFull(r, p[:]); err != nil {
		return "", 0, err
	}
	if head[1] != socksConnect {
		return "", 0, &socksError{socksBadCommand, fmt.Sprintf("command %d: only CONNECT is served", head[1])}
	}
	return host, binary.BigEndian.Uint16(p[:]), nil
}

// serveSOCKS serves one SOCKS5 client.
func (p *Proxy) serveSOCKS(ctx context.Context, b *buffered) {
	if !socksHello(b) {
		p.h.count.connsRefused.Add(1)
		return
	}
	host, port, err := readSOCKSRequest(b)
	var refused *socksError
	if errors.As(err, &refused) {
		p.h.count.connsRefused.Add(1)
		_, _ = b.Write(socksReply(refused.code, netip.AddrPort{}))
	}
	if err != nil {
		return
	}
	out, err := p.dial(ctx, host, port)
	if err != nil {
		_, _ = b.Write(socksReply(socksCode(err), netip.AddrPort{}))
		return
	}
	if _, err := b.Write(socksReply(socksSucceeded, addrPort(out.LocalAddr()))); err != nil {
		out.Abort()
		return
	}
	p.relay(ctx, b, out)
}

// socksHello negotiates the method "no authentication" and reports whether the client offers it.
func socksHello(b *buffered) bool {
	methods, err := readSOCKSMethods(b)
	if err != nil {
		return false
	}
	if bytes.IndexByte(methods, socksNoAuth) < 0 {
		_, _ = b.Write([]byte{socksVersion, socksNoMethod})
		return false
	}
	_, err = b.Write([]byte{socksVersion, socksNoAuth})
	return err == nil
}

// socksReply builds a reply. bound is the connection's local address; an invalid one is sent as 0.0.0.0.
func socksReply(code byte, bound netip.AddrPort) []byte {
	out := []byte{socksVersion, code, 0, socksIPv4}
	switch {
	case !bound.IsValid():
		out = append(out, 0, 0, 0, 0)
	case bound.Addr().Is4():
		out = append(out, bound.Addr().AsSlice()...)
	default:
		out[3] = socksIPv6
		out = append(out, bound.Addr().AsSlice()...)
	}
	return binary.BigEndian.AppendUint16(out, bound.Port())
}

// socksCode returns the reply code for a dial error.
func socksCode(err error) byte {
	switch {
	case errors.Is(err, errNoName), errors.Is(err, syscall.EHOSTUNREACH):
		return socksHostUnreachable
	case errors.Is(err, syscall.ECONNREFUSED):
		return socksRefused
	case errors.Is(err, syscall.ENETUNREACH):
		return socksNetUnreachable
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT):
		return socksTimedOut
	}
	return socksFailed
}
