package host

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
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
	socksForbidden       = 2
	socksNetUnreachable  = 3
	socksHostUnreachable = 4
	socksRefused         = 5
	socksTimedOut        = 6
	socksBadCommand      = 7
	socksBadAddress      = 8
)

// socksError is the reply code for a rejected request.
type socksError byte

func (e socksError) Error() string { return fmt.Sprintf("SOCKS reply %d", byte(e)) }

// readSOCKSMethods reads the greeting:
//
//	version (1) | number of methods (1) | methods
func readSOCKSMethods(r io.Reader) ([]byte, error) {
	if err := readSOCKSHead(r, make([]byte, 1)); err != nil {
		return nil, err
	}
	return readShort(r)
}

// readSOCKSHead fills head with the start of a message and checks its version.
func readSOCKSHead(r io.Reader, head []byte) error {
	_, err := io.ReadFull(r, head)
	if err == nil && head[0] != socksVersion {
		return fmt.Errorf("SOCKS version %d, want 5", head[0])
	}
	return err
}

// readShort reads a field with a one-byte length prefix.
func readShort(r io.Reader) ([]byte, error) {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return nil, err
	}
	b := make([]byte, n[0])
	_, err := io.ReadFull(r, b)
	return b, err
}

// readSOCKSRequest reads the destination. If the error is a socksError, the caller must reply with it.
//
//	version (1) | command (1) | 0 (1) | type (1) | address: 4, 16, or length (1) and name | port (2)
func readSOCKSRequest(r io.Reader) (host string, port uint16, err error) {
	var head [4]byte
	if err := readSOCKSHead(r, head[:]); err != nil {
		return "", 0, err
	}
	switch head[3] {
	case socksIPv4:
		var b [4]byte
		_, err = io.ReadFull(r, b[:])
		host = netip.AddrFrom4(b).String()
	case socksIPv6:
		var b [16]byte
		_, err = io.ReadFull(r, b[:])
		host = netip.AddrFrom16(b).String()
	case socksDomain:
		var name []byte
		name, err = readShort(r)
		if host = string(name); err == nil && (host == "" || slices.Contains(name, 0)) {
			err = socksError(socksFailed)
		}
	default:
		err = socksError(socksBadAddress)
	}
	if err == nil {
		err = binary.Read(r, binary.BigEndian, &port)
	}
	if err == nil && head[1] != socksConnect {
		err = socksError(socksBadCommand)
	}
	return host, port, err
}

// serveSOCKS serves one SOCKS5 client.
func (p *Proxy) serveSOCKS(ctx context.Context, b *buffered) {
	if !socksHello(b) {
		return
	}
	host, port, err := readSOCKSRequest(b)
	if code, refused := errors.AsType[socksError](err); refused {
		_, _ = b.Write(socksReply(byte(code), netip.AddrPort{}))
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
		abort(out)
		return
	}
	b.connected()
	splice(ctx, b, out)
}

// socksHello negotiates the method "no authentication" and reports whether the client offers it.
func socksHello(b *buffered) bool {
	methods, err := readSOCKSMethods(b)
	if err != nil {
		return false
	}
	if !slices.Contains(methods, socksNoAuth) {
		_, _ = b.Write([]byte{socksVersion, socksNoMethod})
		return false
	}
	_, err = b.Write([]byte{socksVersion, socksNoAuth})
	return err == nil
}

// socksReply builds a reply. bound is the connection's local address; an invalid one is sent as 0.0.0.0.
func socksReply(code byte, bound netip.AddrPort) []byte {
	addr, kind := cmp.Or(bound.Addr(), netip.IPv4Unspecified()), byte(socksIPv4)
	if addr.Is6() {
		kind = socksIPv6
	}
	return binary.BigEndian.AppendUint16(append([]byte{socksVersion, code, 0, kind}, addr.AsSlice()...), bound.Port())
}

// socksCode returns the reply code for a dial error.
func socksCode(err error) byte {
	switch {
	case errors.Is(err, ErrForbidden):
		return socksForbidden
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
