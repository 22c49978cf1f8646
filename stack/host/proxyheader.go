package host

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// The fixed parts of a header in version 2 of HAProxy's PROXY protocol.
const (
	proxySignature = "\r\n\r\n\x00\r\nQUIT\n"

	commandLocal = 0x20 // the sender's own connection
	commandProxy = 0x21 // a client's connection

	familyNone = 0x00
	familyTCP4 = 0x11
	familyTCP6 = 0x21
)

// LocalProxyHeader returns the PROXY header of a connection that has no client, such as a health check.
func LocalProxyHeader() []byte { return encodeProxyHeader(commandLocal, familyNone, nil) }

// proxyHeader returns the PROXY header of a TCP connection from client to server. Both addresses must be of one family.
func proxyHeader(client, server netip.AddrPort) []byte {
	family := byte(familyTCP6)
	if client.Addr().Is4() {
		family = familyTCP4
	}
	ends := slices.Concat(client.Addr().AsSlice(), server.Addr().AsSlice())
	ends = binary.BigEndian.AppendUint16(ends, client.Port())
	ends = binary.BigEndian.AppendUint16(ends, server.Port())
	return encodeProxyHeader(commandProxy, family, ends)
}

func encodeProxyHeader(command, family byte, ends []byte) []byte {
	b := append([]byte(proxySignature), command, family)
	b = binary.BigEndian.AppendUint16(b, uint16(len(ends)))
	return append(b, ends...)
}

// serverKey is the context key of the address to which the client of a Proxy or a Forward has connected.
type serverKey struct{}

// withProxyHeader returns a Dialer for a TCP Forward that begins each connection of dial with the client's PROXY header. It does not wait
// for the client's data, because a server may speak first.
func withProxyHeader(dial Dialer) Dialer {
	return func(ctx context.Context, network string, to netip.AddrPort) (net.Conn, error) {
		c, err := dial(ctx, network, to)
		if err != nil {
			return nil, err
		}
		header := proxyHeader(Client(ctx), Server(ctx))
		if err := sendFirst(ctx, c, header); err != nil {
			return nil, fmt.Errorf("send the PROXY header to %v: %w", to, err)
		}
		return c, nil
	}
}

// sendFirst writes a few bytes to a new connection, whose empty buffer takes them at once. It resets the connection if it fails.
func sendFirst(ctx context.Context, c net.Conn, b []byte) error {
	if s, ok := c.(*shortcut); ok {
		return s.sendFirst(ctx, b)
	}
	_, err := c.Write(b)
	if err != nil {
		abort(c)
	}
	return err
}
