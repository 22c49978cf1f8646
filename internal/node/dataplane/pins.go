package dataplane

import (
	"context"
	"encoding/json"
	"math"
	"net"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer/link"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

const (
	// keyPins is the state file's key for the pins. A daemon may start while their link is down, and adopts the kernel path.
	keyPins = "pins"

	pinsPoll  = time.Minute            // between listings of the routes if the kernel reports nothing
	pinsPause = 100 * time.Millisecond // after each listing, and longer after a slow one
)

// openPins keeps the packets for trusted subnets on the links that lead there; see runtime.Pin. It comes before the kernel path.
func (ps *Parts) openPins(_ context.Context, p *part.Part) error {
	var pins []runtime.Pin
	if text, ok := ps.Store.Get(keyPins); ok {
		_ = json.Unmarshal(text, &pins) // the routes give them again
	}
	pins = ps.pin(pins)
	p.Loop(part.Carry, "follow the routes to trusted subnets", func(ctx context.Context) error {
		changed := make(chan struct{}, 1)
		defer wait.Alongside(ctx, func(ctx context.Context) {
			_ = netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }) // the poll remains
		})()
		poll := time.NewTicker(pinsPoll)
		defer poll.Stop()
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-changed:
			case <-poll.C:
			}
			began := time.Now()
			pins = ps.pin(pins)
			wait.Sleep(ctx, max(pinsPause, min(20*time.Since(began), pinsPoll)))
		}
	})
	return nil
}

// pin applies the pins for the present routes, and returns them. had is its last result.
func (ps *Parts) pin(had []runtime.Pin) []runtime.Pin {
	pins := had
	routes, err := netlink.OtherRoutes(runtime.HostPrefix, config.BridgeName)
	if err == nil {
		chosen := func(to netip.Addr) string { return netlink.DeviceTo(to, ps.Cfg.Host) }
		pins = runtime.Pins(ps.Cfg.TrustedSubnets, routes, chosen, had, time.Now())
	}
	if !slices.Equal(pins, had) {
		text, _ := json.Marshal(pins) // plain data
		ps.Store.Keep(store.Save{Key: keyPins, Value: text})
	}
	var indexed []link.Pin
	for _, p := range pins {
		indexed = append(indexed, link.Pin{To: p.To, Index: indexOf(p.Device)})
	}
	ps.pins.Set(indexed)
	if err == nil && ps.Bridge != nil {
		err = ps.Bridge.PinFast(pins)
	}
	failure.Note(ps.Log, err, "cannot keep clear text on the links to the trusted subnets; it may take the default route if one fails")
	return pins
}

// indexOf returns the index of a pin's interface. For one that is gone, it returns an index that the kernel refuses.
func indexOf(device string) int32 {
	if device == "" {
		return 0
	}
	found, err := net.InterfaceByName(device)
	if err != nil {
		return math.MaxInt32
	}
	return int32(found.Index)
}
