package rootless

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"sync"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/rootless"
)

// shortcuts holds pools of sockets in containers' network namespaces, by which the host connects without passing the switch.
type shortcuts struct {
	mu sync.RWMutex // separate from Wiring.mu, so that a connection never waits for an attach
	to map[netip.Addr]*rootless.Pool
}

// makeSockets creates sockets in a namespace.
type makeSockets func(ctx context.Context, tap *containerTap, id runtime.Identity, n int, v6 bool) ([]*os.File, error)

// follow opens shortcuts to these addresses of an interface and closes its other shortcuts.
func (s *shortcuts) follow(tap *containerTap, addrs []netip.Addr, make makeSockets) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a, pool := range tap.ways {
		if slices.Contains(addrs, a) {
			continue
		}
		pool.Close()
		delete(tap.ways, a)
		if s.to[a] == pool {
			delete(s.to, a)
		}
	}
	if tap.ways == nil {
		tap.ways = map[netip.Addr]*rootless.Pool{}
	}
	if s.to == nil {
		s.to = map[netip.Addr]*rootless.Pool{}
	}
	id := tap.at.Target.ID
	for _, a := range addrs {
		if tap.ways[a] == nil {
			tap.ways[a] = rootless.NewPool(func(ctx context.Context, n int) ([]*os.File, error) { return make(ctx, tap, id, n, a.Is6()) })
		}
		s.to[a] = tap.ways[a]
	}
}

// Socket implements host.Shortcuts.
func (h *Wiring) Socket(at netip.Addr) (*os.File, context.Context) {
	h.shortcuts.mu.RLock()
	defer h.shortcuts.mu.RUnlock()
	if pool := h.shortcuts.to[at]; pool != nil {
		return pool.Take()
	}
	return nil, nil
}

// Permits implements host.Shortcuts.
func (h *Wiring) Permits(frame []byte, size int) bool { return h.dp.Permits(frame, size) }

// makeSockets runs a child that creates sockets for shortcuts. It needs no lock: follow waits for it before closing a shortcut.
func (h *Wiring) makeSockets(ctx context.Context, tap *containerTap, id runtime.Identity, n int, v6 bool) ([]*os.File, error) {
	req := insideRequest{Sockets: n, IPv6: v6}
	req.Attachment.Target.ID = id // the child verifies it, since the PID may have been reused
	_, files, err := h.inside(ctx, int(tap.pid.Load()), req)
	if err != nil && ctx.Err() == nil {
		h.log.Debug("connections to a container's published ports pass the switch", "in", id, "why", err)
	}
	return files, err
}
