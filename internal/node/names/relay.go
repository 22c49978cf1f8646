package names

import (
	"context"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"sync"

	"weave.example/weave/dns/server"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Client is a namespace that keeps name servers of its own.
type Client struct {
	Target  runtime.Target
	Servers []netip.Addr
	// Stations yields the segment and an address of each of its interfaces.
	Stations iter.Seq2[uint16, netip.Addr]
	// Yields reports whether its servers keep a single-label name that the network has too.
	Yields func(name string) bool
}

// Relay puts the name server between a client and its servers, with sockets in the client's namespace. It needs a bridge. When stop has
// returned, new queries go directly to those servers. Pending ones get a moment to finish, and keep the namespace alive until then.
func (l *Loop) Relay(c Client) (stop func(), err error) {
	inside, err := l.Bridge.OpenDiversion(c.Target)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	own, err := divert(ctx, inside, c.Servers)
	if err != nil {
		cancel()
		inside.Close()
		return nil, fmt.Errorf("relay its queries: %w", err)
	}
	r := server.Relay{Visible: func(a netip.Addr) bool { return l.sees(c, a) }, Yields: c.Yields}
	for _, a := range c.Stations {
		r.Client = a
	}
	var serving sync.WaitGroup
	for i, a := range c.Servers {
		r := r
		r.Dial = func(ctx context.Context, network string) (net.Conn, error) { return inside.Dial(ctx, network, a) }
		serving.Go(func() { l.server.RunRelay(ctx, r, own.packets[i], own.streams[i]) })
	}
	return func() {
		if err := inside.End(); err != nil {
			l.Log.Warn("cannot end the relay of a container's queries", "target", c.Target.Text, "err", err)
		}
		cancel()
		go func() {
			serving.Wait()
			inside.Close()
		}()
	}, nil
}

// divert opens a pair of sockets for each server, and diverts the server's queries there. The sockets share the address of Docker's embedded
// server, which a container's programs do not bind.
func divert(ctx context.Context, inside *netlink.Diversion, servers []netip.Addr) (own listening, err error) {
	sockets := map[netip.Addr]netip.AddrPort{}
	err = inside.Do(func() error {
		for i, a := range servers {
			if err := own.listen(ctx, netip.AddrPortFrom(runtime.Embedded(), 0), 1); err != nil {
				return err
			}
			sockets[a] = own.packets[i].LocalAddr().(*net.UDPAddr).AddrPort()
		}
		return nil
	})
	if err == nil {
		err = inside.Begin(sockets)
	}
	if err != nil {
		own.Close()
	}
	return own, err
}

// sees reports whether an address is in one of a client's networks.
func (l *Loop) sees(c Client, a netip.Addr) bool {
	for segment, own := range c.Stations {
		if l.Visible == nil || l.Visible(segment, own, a) {
			return true
		}
	}
	return false
}

// newServer returns a server for the clients in a segment.
func (l *Loop) newServer(segment uint16, serves func(netip.Addr) bool) *server.Server {
	cfg := server.Config{Index: l.index, Domain: l.Cfg.Domain, TTL: l.Cfg.TTL, Upstreams: l.upstreams, Serves: serves, Log: l.Log}
	if l.Visible != nil {
		cfg.Visible = func(client, a netip.Addr) bool { return l.Visible(segment, client.Unmap(), a) }
	}
	return server.New(cfg)
}
