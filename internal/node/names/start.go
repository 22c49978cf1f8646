package names

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

const (
	// awaitPeers limits the wait for other peers' names after the start. It is below the 5 s after which resolvers give up on a server.
	awaitPeers = 3 * time.Second
	// keyPeers is the state file's key for the names of the peers that a start waits for and the boot, separated by spaces.
	keyPeers = "dns/peers"
)

// start tracks what a new daemon lacks before it may deny a name. All fields but known belong to the core's goroutine.
type start struct {
	known atomic.Bool

	began    time.Time
	until    time.Time   // ends the wait for peers; set by Run
	had      []peer.Name // the peers at the end of the previous run
	hadSome  bool        // the previous run had peers, but did not save which
	met      bool        // all expected peers are reachable
	complete func() bool // the reachable peers have listed their names and claims
	restored bool        // the local names are registered
}

// begin loads the peers of the previous run.
func (l *Server) begin(complete func() bool) {
	s := &l.start
	_, saved := l.Store.Get(keyPeers)
	s.began, s.complete, s.hadSome = time.Now(), complete, l.Joined && !saved
	s.had, _ = savedPeers(l.Store)
}

// thisBoot returns the word that ends the value of keyPeers.
var thisBoot = sync.OnceValue(func() string { return "boot=" + ports.BootID() })

// savedPeers returns the peers of savePeers, and reports whether the machine has booted since.
func savedPeers(st *store.Store) (all []peer.Name, booted bool) {
	text, _ := st.Get(keyPeers)
	for word := range strings.FieldsSeq(string(text)) {
		if n, err := peer.ParseName(word); err == nil {
			all = append(all, n)
		} else {
			booted = word != thisBoot()
		}
	}
	return all, booted
}

// savePeers saves the peers that the next run must wait for: the reachable ones, and those that single names still wait for.
func (l *Server) savePeers() {
	all := slices.AppendSeq(l.claims().Awaited(), maps.Keys(l.reported))
	slices.SortFunc(all, peer.Name.Compare)
	var text []byte
	for _, n := range slices.Compact(all) {
		if n != l.Name {
			text = append(text, n.String()+" "...)
		}
	}
	l.Store.Keep(store.Save{Key: keyPeers, Value: append(text, thisBoot()...)})
}

// claimsComplete reports whether the reachable peers have listed their claims.
func (l *Server) claimsComplete() bool {
	if l.Claims == nil {
		return true
	}
	v := l.Claims()
	return v.Complete && maps.Equal(v.Peers, l.reported)
}

// meets reports whether no further peer is expected: those of the previous run and those that others are connected to are reachable, and
// no target is being dialled for the first time.
func (s *start) meets(v *peer.View) bool {
	missing := func(n peer.Name) bool { return n != v.Self.Name && v.Peer(n) == nil }
	if slices.ContainsFunc(s.had, missing) || s.hadSome && len(v.Peers) < 2 {
		return false
	}
	for _, c := range v.Connections {
		if !c.Peer.IsZero() && missing(c.Peer) || c.State == peer.StateConnecting && isTarget(v, c.Address) {
			return false
		}
	}
	for _, p := range v.Peers {
		for i := range p.Connections.Len() {
			if missing(p.Connections.Peer(i)) {
				return false
			}
		}
	}
	return true
}

// isTarget reports whether an address, "host:port", is on the host of a target.
func isTarget(v *peer.View, address string) bool {
	host, _, _ := net.SplitHostPort(address)
	return slices.ContainsFunc(v.Targets, func(target string) bool {
		target, _ = peer.ParseTarget(target, peer.DefaultPort)
		h, _, _ := net.SplitHostPort(target)
		return h == host
	})
}

// review makes the catalogue known if nothing is lacking, or if only peers are and the wait for them is over.
func (l *Server) review(now time.Time) {
	s := &l.start
	if l.Known() || !s.restored {
		return
	}
	if all := s.met && s.complete(); all || !now.Before(s.until) {
		s.known.Store(true)
		l.savePeers()
		l.Log.Info("names are known", "complete", all, "took", now.Sub(s.began).Round(time.Millisecond))
	}
}

// Announce lets other peers learn the local names. Call it once those of the previous run are registered again.
func (l *Server) Announce(ctx context.Context) {
	if l != nil {
		_, _ = l.Call(ctx, dns.Restored{}) // fails only when ctx ends
	}
}

// Prune removes the names of holders that are no longer alive.
func (l *Server) Prune(ctx context.Context, alive func(ownerID string) bool) {
	if l == nil {
		return
	}
	for _, r := range l.saved("", "") {
		if !alive(r.OwnerID) {
			l.UnregisterAll(ctx, r.OwnerID)
		}
	}
}
