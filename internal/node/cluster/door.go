package cluster

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// A Door keeps a newcomer's state and frames from its peers until it has taken their state. While it is closed, the mesh connects as usual,
// but the rest of the daemon sees no peer, and none is saved. A daemon that is killed therefore finds it closed again.
//
// The door of a host without an invitation opens by itself if the host has no state, or meets only hosts that never had a peer either.
type Door struct {
	loop    *Mesh
	invited bool
	hasPast func() bool
	knocks  chan struct{} // capacity 1
	opened  chan struct{}
	view    atomic.Pointer[peer.View]
	equals  sync.Map // the names of peers that were alone when they said hello
	inbox   inbox

	// These fields belong to the loop.
	saves  map[string]store.Save
	missed []peer.ReceivedMessage
}

// maxMissed limits the messages that wait for the door to open. Their senders repeat what matters.
const maxMissed = 512

// peerKeys lists the key prefixes of what the mesh saves about other hosts.
var peerKeys = []string{meshPrefix + "pin/", meshPrefix + "used/", meshPrefix + "contact/", rulingPrefix}

const rulingPrefix = meshPrefix + "ruling/"

// CloseDoor makes this host a newcomer. It must be called before the first Step. hasPast reports whether the host has state that could
// conflict, and must not block.
func (l *Mesh) CloseDoor(invited bool, hasPast func() bool) *Door {
	l.door = &Door{
		loop: l, invited: invited, hasPast: hasPast,
		knocks: make(chan struct{}, 1), opened: make(chan struct{}), saves: map[string]store.Save{},
	}
	return l.door
}

// Knocks is signalled when peers wait at the door.
func (d *Door) Knocks() <-chan struct{} { return d.knocks }

// Opened is closed once the door is open.
func (d *Door) Opened() <-chan struct{} { return d.opened }

// Open lets the peers in.
func (d *Door) Open(ctx context.Context) error { return d.loop.Apply(ctx, peer.Entered{}) }

// Host opens the door for the guest of an invitation, unless peers wait there. It does not block.
func (d *Door) Host() {
	if !d.Waiting() {
		queue.Offer[peer.Input](d.loop.In, peer.Entered{}) // if this drops it, the guest still counts as an equal
	}
}

// Waiting reports whether peers wait at the door.
func (d *Door) Waiting() bool {
	select {
	case <-d.opened:
		return false
	default:
		return hasPeers(d.view.Load())
	}
}

// Link returns the way to the peers that wait.
func (d *Door) Link() Link {
	return Link{
		View: d.view.Load, Receive: d.inbox.take, equal: d.isEqual,
		Send: func(ctx context.Context, in peer.Input) error { return d.loop.Submit(ctx, visiting{in}) },
	}
}

// visiting is an input that passes a closed door.
type visiting struct{ peer.Input }

func (d *Door) isEqual(n peer.Name) bool {
	_, is := d.equals.Load(n)
	return is
}

func hasPeers(v *peer.View) bool { return len(v.Peers) > 1 || len(v.Neighbours) > 0 }

// isDialling reports whether the first attempt at some address is under way.
func isDialling(v *peer.View) bool {
	return slices.ContainsFunc(v.Connections, func(c peer.ConnView) bool { return c.State == peer.StateConnecting })
}

// admit returns the input for the mesh. d may be nil.
func (d *Door) admit(in peer.Input) peer.Input {
	switch in := in.(type) {
	case visiting:
		return in.Input
	case peer.SendMessage:
		if d != nil {
			return peer.Tick{}
		}
	case peer.Received:
		if hello := in.Message.GetHello(); d != nil && !d.invited && hello != nil {
			s, err := peer.OpenRecord(hello.GetRecord())
			if err == nil && s.Record.Capabilities&peer.CapNewcomer != 0 && s.Record.Links.Len() == 0 {
				d.equals.Store(s.Record.Name, true)
			}
		}
	}
	return in
}

// withhold takes from the effects what would show a peer to the daemon.
func (d *Door) withhold(eff *peer.Effects) {
	eff.Save = slices.DeleteFunc(eff.Save, func(s peer.Save) bool {
		key := meshPrefix + s.Key
		held := hasPrefixIn(key, peerKeys)
		if held {
			d.saves[key] = store.Save{Key: key, Value: s.Value}
		}
		return held
	})
	d.inbox.put(eff.Received)
	d.missed = append(d.missed, eff.Received[:min(len(eff.Received), maxMissed-len(d.missed))]...)
	eff.Received = nil
	if v := eff.Publish; v != nil {
		d.view.Store(v)
		if hasPeers(v) {
			eff.Publish = nil
			queue.Wake(d.knocks)
		}
	}
}

// needless reports whether the peers that wait can come in without a comparison.
func (d *Door) needless() bool {
	v := d.view.Load()
	if d.invited || !hasPeers(v) {
		return false
	}
	others := slices.ContainsFunc(v.Neighbours, func(n peer.Neighbour) bool { return !d.isEqual(n.Name) })
	return !d.hasPast() || len(v.Neighbours) > 0 && !others && !isDialling(v)
}

// release adds to the effects all that was withheld.
func (d *Door) release(eff *peer.Effects) {
	d.loop.Store.Keep(slices.Collect(maps.Values(d.saves))...)
	eff.Publish = d.view.Load()
	visited := d.inbox.wasRead()
	eff.Received = slices.DeleteFunc(d.missed, func(m peer.ReceivedMessage) bool { return visited && m.Channel == peer.ChannelCalls })
	d.missed = nil
	d.saves = nil
	d.inbox.take()
}

func hasPrefixIn(key string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// AfterEntry returns the warnings about targets, and the notes of Entry. Targets look unanswered while they wait at the door.
func (l *Mesh) AfterEntry(ctx context.Context, warn func() []string) []string {
	warnings := warn()
	if l.Entry == nil {
		return warnings
	}
	notes, waited := l.Entry(ctx)
	if waited {
		warnings = warn()
	}
	return append(warnings, notes...)
}
