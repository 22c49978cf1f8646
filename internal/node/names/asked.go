package names

import (
	"context"
	"net/netip"
	"sync"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	"weave.example/weave/stack"
)

const (
	// askedPerStation limits the service addresses that one MAC can activate, so that a scan cannot exhaust the sockets.
	askedPerStation = 2
	maxService      = 64
)

// serveAsked starts serving names on any service address that a container looks for. Containers created under an earlier release use an
// address derived from the host's name at that time, which may now belong to another host or to none.
func (l *Loop) serveAsked(ctx context.Context) error {
	if l.Cfg.Listen.IsValid() && !l.Cfg.Listen.Addr().IsUnspecified() {
		return nil
	}
	served := map[netip.Addr]bool{}
	for _, at := range l.listens() {
		served[at.Addr()] = true
	}
	asked := map[stack.MAC]int{}
	var servers sync.WaitGroup
	defer servers.Wait()
	for {
		a, by, ok := l.Asked(ctx)
		if !ok {
			return nil
		}
		if served[a] || !runtime.ServiceRange().Contains(a) || asked[by] >= askedPerStation || len(served) >= maxService {
			continue
		}
		served[a] = true
		asked[by]++
		l.Log.Info("a container asks for names at an address of before; it is answered there", "address", a)
		if err := l.serveAlso(ctx, a, &servers); err != nil {
			l.Log.Warn("names are not served at an address that a container asks", "address", a, "err", err)
		}
	}
}

// serveAlso serves names on another service address until ctx ends. It listens before it makes the address reachable.
func (l *Loop) serveAlso(ctx context.Context, a netip.Addr, servers *sync.WaitGroup) error {
	var more listening
	if l.Stack != nil {
		if err := more.listenIn(l.Stack, a); err != nil {
			return err
		}
	} else if !l.redirected && !l.Cfg.Listen.IsValid() {
		if err := more.listen(ctx, netip.AddrPortFrom(a, config.PortDNS), 1, l.Bridge.Name()); err != nil {
			return err
		}
	}
	if l.Bridge != nil {
		if err := l.Bridge.AddService(a); err != nil {
			more.Close()
			return err
		}
	}
	if len(more.packets) > 0 {
		servers.Go(func() {
			if err := l.server.Run(ctx, more.packets, more.streams); err != nil && ctx.Err() == nil {
				l.Log.Warn("names are no longer served at one address", "address", a, "err", err)
			}
		})
	}
	if l.Bridge == nil {
		return nil
	}
	return l.Bridge.AnnounceService(a)
}
