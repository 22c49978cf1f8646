package wiring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"time"

	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/netlink"
)

const (
	mtuInterval = time.Second      // between checks of the paths
	resizeAgain = 10 * time.Second // after a change that has failed
	// guessedOverhead is the encapsulation overhead in bytes that is assumed before any path is measured. It allows for IPv6.
	guessedOverhead = 102
)

// MTU implements --mtu auto. Each host announces the largest MTU that reaches all its peers, and all hosts use the smallest of these,
// because a sender must not exceed the receiver's MTU.
type MTU struct {
	Bridge   *netlink.Host
	Resize   func(ctx context.Context, mtu int) error // sets the MTU of containers' interfaces
	Mesh     *cluster.Mesh
	Sessions *dataplane.SessionLoop
	Expected func(peer.Name) bool // reports whether an absent peer is expected back
	Store    *store.Store
	Log      *slog.Logger

	reported int // the MTU in this peer's record
	choice   mtuChoice
	was      int       // the MTU before the last change
	retry    time.Time // when that change is repeated; zero unless it has failed
}

// FirstMTU returns the initial value for --mtu auto: the saved one, or else an estimate from the host's interfaces.
func FirstMTU(st *store.Store) (int, error) {
	text, _ := st.Get(keyMTU)
	if mtu, err := strconv.Atoi(string(text)); err == nil && mtu >= config.MinMTU && mtu <= config.MaxMTU {
		return mtu, nil
	}
	ifaces, err := net.Interfaces()
	if err != nil {
		return 0, fmt.Errorf("find an mtu: %w", err)
	}
	least := 0
	for _, i := range ifaces {
		if i.Flags&net.FlagUp == 0 || i.Flags&net.FlagLoopback != 0 || len(cluster.AddressesOf(i)) == 0 {
			continue
		}
		if least == 0 || i.MTU < least {
			least = i.MTU
		}
	}
	if least == 0 {
		return config.DefaultMTU, nil
	}
	return min(max(least-guessedOverhead, config.MinMTU), config.MaxMTU), nil
}

// Run adjusts the MTU until ctx ends.
func (k *MTU) Run(ctx context.Context) error {
	for now := range ticker.Every(ctx, mtuInterval) {
		k.check(ctx, now)
	}
	return nil
}

// check announces the MTU of this host's paths and applies the network's minimum.
func (k *MTU) check(ctx context.Context, now time.Time) {
	v, current := k.Mesh.View.Load(), k.Bridge.MTU()
	if v == nil {
		return
	}
	k.choice.observe(now, v, k.Sessions.Reports.Read(), k.Expected)
	fit, next := k.choice.choose(now, current)
	if fit != 0 && fit != k.reported && k.Mesh.Submit(ctx, peer.MTU{MTU: uint16(fit)}) == nil {
		k.reported = fit
	}
	switch {
	case next != current:
		k.was = current
		k.apply(ctx, now, next)
		k.Store.Keep(store.Save{Key: keyMTU, Value: []byte(strconv.Itoa(next))})
		k.Log.Info("MTU of containers changed", "was", current, "is", next)
	case !k.retry.IsZero() && now.After(k.retry):
		k.apply(ctx, now, current)
	}
}

// apply sets the MTU of this host's interfaces, in an order that never leaves the bridge with a smaller MTU than a container.
func (k *MTU) apply(ctx context.Context, now time.Time, mtu int) {
	var err error
	if mtu > k.was {
		err = k.Bridge.SetMTU(mtu)
	}
	err = errors.Join(err, k.Resize(ctx, mtu))
	if mtu < k.was {
		err = errors.Join(err, k.Bridge.SetMTU(mtu))
	}
	k.retry = time.Time{}
	if err != nil {
		k.retry = now.Add(resizeAgain)
	}
	failure.Note(k.Log, err, "cannot set the network's MTU on every interface; large packets may be lost")
}

const keyMTU = "mtu" // state file key: the last automatic MTU, in decimal
