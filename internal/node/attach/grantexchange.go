package attach

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
)

const (
	callTimeout = time.Second // a container's start waits for it
)

// exchangeLists gives a host the caller's list, and returns its own.
var exchangeLists = api.Op[list, list]{Method: "grants.exchange"}

// telling records what the reachable hosts know of this host's list.
type telling struct {
	ready atomic.Bool // calls work

	mu   sync.Mutex // one round at a time
	told map[peer.Name]told
}

type told struct {
	incarnation uint64 // of the other host
	version     uint64 // of this host's list
	reserved    bool   // that list had reservations
}

// Operations returns the operation that other hosts call.
func (k *Granter) Operations() []api.Handler {
	return []api.Handler{exchangeLists.By(func(ctx context.Context, theirs list) (list, error) {
		if err := theirs.check(); err != nil {
			return list{}, err
		}
		k.adopt(ctx, calls.Caller(ctx), theirs)
		return k.ownList(), nil
	})}
}

// tell exchanges lists with the hosts that may have an outdated one, and reports whether all have answered. It drops the lists of hosts
// that will not return.
func (k *Granter) tell(ctx context.Context) (complete bool) {
	t := &k.telling
	if !t.ready.Load() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	v := k.View()
	for _, host := range v.Gone {
		if had := k.listOf(host); len(had.Reserved) > 0 {
			k.adopt(ctx, host, list{})
		}
	}
	own := k.ownList()
	reachable := v.Incarnations()
	delete(reachable, v.Self.Name)
	was := t.told
	t.told = map[peer.Name]told{}
	var mu sync.Mutex
	var round sync.WaitGroup
	complete = true
	for host, incarnation := range reachable {
		last, known := was[host]
		now := told{incarnation: incarnation, version: own.Version, reserved: len(own.Reserved) > 0}
		current := known && last.incarnation == incarnation && last.version == own.Version
		if current || !now.reserved && !last.reserved && len(k.listOf(host).Reserved) == 0 {
			mu.Lock()
			if known {
				t.told[host] = last
			}
			mu.Unlock()
			continue
		}
		round.Go(func() {
			err := k.exchange(ctx, host, own)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				k.Log.Debug("cannot exchange reserved addresses; trying again", "host", host, "err", err)
				now = told{reserved: true} // it may have got the list
				complete = false
			}
			t.told[host] = now
		})
	}
	round.Wait()
	return complete
}

func (k *Granter) exchange(ctx context.Context, host peer.Name, own list) error {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	theirs, err := calls.Ask(limited, k.Calls, host, exchangeLists, own)
	if err == nil {
		err = theirs.check()
	}
	if err == nil {
		k.adopt(ctx, host, theirs)
	}
	return err
}
