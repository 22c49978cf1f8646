package dataplane

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/peer"
)

// maxKnocks limits the addresses of a peer that its kernel is asked for.
const maxKnocks = 4

// Carried tells other loops which peers are on the kernel path. Their containers are reachable even if their daemons are not.
type Carried struct {
	watchers  []func()
	peers     atomic.Pointer[peer.Carried]
	next      peer.Carried
	silent    atomic.Pointer[[]peer.Name]
	nicknames sync.Map // of the peers, by name

	mu      sync.Mutex
	removed []peer.Name // not yet passed to the core
}

// Remove ends the kernel path to a peer whose addresses may be given to others, once it is unreachable. It is safe for concurrent use.
func (c *Carried) Remove(n peer.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, on := c.Peers()[n]; on && !slices.Contains(c.removed, n) {
		c.removed = append(c.removed, n)
	}
}

// takeRemoved returns the arguments of Remove since the last call.
func (c *Carried) takeRemoved() (names []peer.Name) {
	c.mu.Lock()
	defer c.mu.Unlock()
	names, c.removed = c.removed, nil
	return names
}

// Peers returns the peers. It is safe for concurrent use, and the result must not be modified.
func (c *Carried) Peers() peer.Carried {
	if p := c.peers.Load(); p != nil {
		return *p
	}
	return nil
}

// Nickname returns the nickname of one of the peers, or "" if this daemon has never met it. It is safe for concurrent use.
func (c *Carried) Nickname(n peer.Name) string {
	known, _ := c.nicknames.Load(n)
	nickname, _ := known.(string)
	return nickname
}

// note remembers the nickname of a peer that the view has.
func (c *Carried) note(w *desired, n peer.Name) {
	if w == nil || w.view == nil {
		return
	}
	if p := w.view.Peer(n); p != nil && p.Nickname != c.Nickname(n) {
		c.nicknames.Store(n, p.Nickname)
	}
}

// fastHold passes what the core knows about the peers' daemons to the encryption manager and to the watchers.
func (l *SessionLoop) fastHold(now time.Time) {
	c := &l.Fast.Carried
	if clear(c.next); c.next == nil {
		c.next = peer.Carried{}
	}
	for s := range l.Fast.Core.Open() {
		l.Fast.Encryption.Hold(s.At, s.Acked, s.Welcome, now)
		if s.On {
			c.next[s.Name] = s.Lives
			c.note(l.Desired.Load(), s.Name)
		}
		if p := l.named(s.Name); p != nil && s.Doubted { // user space must show soon whether it works, so it needs fast heartbeats
			l.tickNow = l.tickNow || now.Sub(p.trafficAt) >= trafficFor
			p.trafficAt = now
		}
	}
	if !maps.Equal(c.next, c.Peers()) {
		for n := range c.Peers() {
			if _, stays := c.next[n]; !stays {
				c.nicknames.Delete(n)
			}
		}
		c.peers.Store(new(maps.Clone(c.next)))
		c.notify()
	}
}

func (c *Carried) notify() {
	for _, wake := range c.watchers {
		wake()
	}
}

// fastTrusted reports whether the kernel path to a peer may be clear despite a password. Trust is agreed on the control connection. A path
// that is on keeps it until the next connection has decided otherwise, as it does over a restart of this daemon.
func (l *SessionLoop) fastTrusted(p *peerState) bool {
	if p.desired.clear || p.desired.conn != 0 && !p.desired.undecided {
		return p.desired.clear
	}
	on, _ := l.Fast.state(p.Name)
	at := l.Fast.Core.At(p.Name)
	return on && !l.Fast.Encryption.Has(at) && l.Fast.clearAt(at, true)
}

// hosts returns the IPv4 addresses that a peer may have itself.
func (p *peerState) hosts() (all []netip.Addr) {
	for _, c := range p.desired.candidates {
		if a := c.Addr().Unmap(); a.Is4() && len(all) < maxKnocks && !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// Watch makes wake be called after each change. wake must not block. Watch must be called before the session loop runs.
func (c *Carried) Watch(wake func()) { c.watchers = append(c.watchers, wake) }
