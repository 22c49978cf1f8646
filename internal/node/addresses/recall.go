package addresses

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// Prefixes of the keys in the state file that hold a networks.Recall. A host's name follows each. The kernel path outlives the daemons at
// both of its ends, so the next daemon cannot always ask that host.
const (
	occupantsPrefix = "occupants/"
	confirmedPrefix = "confirmed/"
	usesPrefix      = "uses/"
)

// recall returns what the state file has about other hosts.
func (l *Catalogue) recall() networks.Recall {
	return networks.Recall{
		Occupants: loadHosts[[]networks.Occupant](l.store, occupantsPrefix),
		Confirmed: loadHosts[[]networks.Occupant](l.store, confirmedPrefix),
		Uses:      loadHosts[map[string]int](l.store, usesPrefix),
	}
}

// Remember stores what the next daemon recalls about other hosts, until ctx ends. It is a loop of its own, so that a slow disk delays no
// frames. A changed number of containers waits until the end, or each container's start would make all hosts write.
func (l *Catalogue) Remember(ctx context.Context) error {
	changed, stop := l.Watch()
	defer stop()
	kept := l.recall()
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			ended = true
		case <-changed:
		}
		sameUses := func(a, b map[string]int) bool {
			return !ended && maps.EqualFunc(a, b, func(int, int) bool { return true })
		}
		now := l.View().Recall(l.self)
		l.store.Keep(slices.Concat(
			hostSaves(occupantsPrefix, kept.Occupants, now.Occupants, slices.Equal),
			hostSaves(confirmedPrefix, kept.Confirmed, now.Confirmed, slices.Equal),
			hostSaves(usesPrefix, kept.Uses, now.Uses, sameUses),
		)...)
		kept = now
	}
	return nil
}

// loadHosts returns the values under a prefix, by host.
func loadHosts[T any](st *store.Store, prefix string) map[peer.Name]T {
	all := map[peer.Name]T{}
	store.Load(st, prefix, func(text string, v T) bool {
		host, err := peer.ParseName(text)
		if err == nil {
			all[host] = v
		}
		return err == nil
	})
	return all
}

// hostSaves returns the changes of the state file from one set of values under a prefix to another.
func hostSaves[T any](prefix string, was, now map[peer.Name]T, same func(a, b T) bool) (saves []store.Save) {
	for host := range was {
		if _, stays := now[host]; !stays {
			saves = append(saves, store.Save{Key: prefix + host.String()})
		}
	}
	for host, v := range now {
		if had, known := was[host]; !known || !same(had, v) {
			value, _ := json.Marshal(v) // plain data cannot fail
			saves = append(saves, store.Save{Key: prefix + host.String(), Value: value})
		}
	}
	return saves
}
