package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/node/wiring/rootless"
	"weave.example/weave/tun"
)

// openPorts opens the registry of containers' interfaces, with those that an earlier daemon recorded.
func (n *node) openPorts(ctx context.Context, p *part) (err error) {
	cfg := ports.Config{
		Default: n.host, Segments: userSegments{n}, Store: n.store, Boot: ports.BootID(),
		Guard: !n.cfg.AllowSpoof, Cache: !n.cfg.NoFlowCache, Names: n.cfg.Names.Domain != "",
		Beside: func(list []netip.Prefix) []netip.Prefix { return n.cfg.Addresses.Beside(list) }, Log: n.log.With("part", "ports"),
	}
	if n.bridge != nil {
		cfg.Persistent = true
		cfg.Segments = &ports.Bridges{
			Host: n.bridge, Data: n.dp,
			Tap: tun.Config{Name: dataplane.TapName, Queues: n.cfg.TapQueues(), Backend: n.tap.Backend()},
		}
	}
	defer n.closeTaps()
	if n.ports, err = ports.Open(ctx, cfg); err != nil {
		return err
	}
	p.do(takeInterfaces, n.ports.TakeOver)
	p.reset = func(context.Context) error {
		if n.ports.StopIntercepting(); n.bridge == nil { // a bridge removes its segments itself
			n.ports.RemoveSegments()
		}
		return nil
	}
	p.leave = n.ports.StopIntercepting
	p.close = func() { n.ports.Close() }
	return nil
}

// userSegments creates segments without root. Only the containers' interfaces outlive the daemon.
type userSegments struct{ *node }

// Left implements ports.Opener.
func (userSegments) Left() ([]uint16, error) { return nil, nil }

// Drop implements ports.Opener.
func (userSegments) Drop(uint16) error { return nil }

// Open implements ports.Opener.
func (n userSegments) Open(number uint16) (ports.Segment, error) {
	cfg := n.rootlessConfig()
	cfg.Log = cfg.Log.With("segment", number)
	return rootless.OpenSegment(n.dp, number, cfg)
}
