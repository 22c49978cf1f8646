package control

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/wire"
)

const maxOwner = 64 // bytes of a user's name

// ErrJoined means that Greeting has reached a peer that is our neighbour already.
var ErrJoined = errors.New("joined already")

// Greeting returns the Hello of the peer at target without joining it: the peer learns our key, but not our record. It fails if that peer
// refuses our PSKs, and if no TCP connection is made within patience. It returns ErrJoined for a peer whose key joined accepts: such a
// peer would hold its Hello back.
func (t *Transport) Greeting(ctx context.Context, target string, patience time.Duration, joined func(static [32]byte) bool) (*wire.Hello, error) {
	addrs, err := t.resolve(ctx, target)
	for _, addr := range addrs {
		var hello *wire.Hello
		if hello, err = t.greetingAt(ctx, addr, patience, joined); err == nil || errors.Is(err, ErrJoined) {
			return hello, err
		}
	}
	return nil, err
}

func (t *Transport) greetingAt(ctx context.Context, addr netip.AddrPort, patience time.Duration, joined func(static [32]byte) bool) (*wire.Hello, error) {
	tcp, s, err := t.connectAny(ctx, addr, patience, nil)
	if err != nil {
		return nil, err
	}
	defer tcp.Close()
	if joined(s.static) {
		return nil, ErrJoined
	}
	defer context.AfterFunc(ctx, func() { _ = tcp.Close() })()
	c := &Conn{tr: t, tcp: tcp, in: half{cs: s.recv, rekey: t.limits.Rekey, pool: &t.pool}}
	defer c.in.release()
	b, err := c.readMessage(tcp)
	if err != nil {
		return nil, err
	}
	var m wire.Control
	if proto.Unmarshal(b, &m) != nil || m.GetHello() == nil {
		return nil, errors.New("the first message is no hello")
	}
	return m.GetHello(), nil
}

// Owner returns the user that a Hello names, or "".
func Owner(hello *wire.Hello) string {
	name := hello.GetOwner()
	return name[:min(len(name), maxOwner)]
}
