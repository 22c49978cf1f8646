package sim

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/wire"
)

var busyHosts = flag.Int("hosts", 40, "the number of hosts in TestBusyPairs")

const busyIdle = 20 * time.Second

// fastNet runs one peer.FastPaths for each host of a sparse network. The control connections are fixed, and a host knows only the peers
// that it meets.
type fastNet struct {
	*Network
	hosts             []*fastHost
	flows             [][2]*fastHost // sender and receiver
	heartbeats, moves int
}

// fastHost is a daemon and its kernel.
type fastHost struct {
	name  peer.Name
	addr  netip.Addr
	core  *peer.FastPaths // nil while the daemon is down
	run   uint64
	saved []byte
	peers []*fastHost

	neighbours map[*fastHost]bool
	frames     map[*fastHost]uint64 // sent through user space

	allowed, flooded map[netip.Addr]bool
	targets          []netip.Addr // of heartbeats
	used             map[netip.Addr]time.Time
}

func newFastNet(size int) *fastNet {
	w := &fastNet{Network: New(Config{Seed: 1})}
	for i := range size {
		w.hosts = append(w.hosts, &fastHost{
			name: peer.Name{2, 0, 0, 0, byte(i >> 8), byte(i)}, addr: Address(i).Addr(), neighbours: map[*fastHost]bool{},
			frames: map[*fastHost]uint64{}, flooded: map[netip.Addr]bool{}, used: map[netip.Addr]time.Time{},
		})
	}
	for i, h := range w.hosts {
		for _, ahead := range []int{1, 2, 7, 17} {
			o := w.hosts[(i+ahead)%size]
			h.neighbours[o], o.neighbours[h] = true, true
			h.meet(o)
		}
		w.start(h)
		w.after(time.Duration(w.rng.Int64N(int64(peer.PaceIdle))), func() { w.tick(h) })
	}
	w.send()
	return w
}

func (h *fastHost) meet(o *fastHost) {
	if !slices.Contains(h.peers, o) {
		h.peers, o.peers = append(h.peers, o), append(o.peers, h)
	}
}

// host returns the host whose name or address ends in these bytes.
func (w *fastNet) host(id []byte) *fastHost {
	return w.hosts[int(id[len(id)-2])<<8|int(id[len(id)-1])]
}

func (w *fastNet) start(h *fastHost) {
	h.run++
	h.core = peer.NewFastPaths(rand.NewChaCha8([32]byte{byte(h.run), h.name[4], h.name[5]}))
	w.step(h, peer.FastAdopt{Saved: h.saved, Flooded: slices.SortedFunc(maps.Keys(h.flooded), netip.Addr.Compare)})
}

// send sends a frame of each flow, twice a second.
func (w *fastNet) send() {
	for _, f := range w.flows {
		switch from, to := f[0], f[1]; {
		case !from.flooded[to.addr]:
			from.frames[to]++
		case to.allowed[from.addr]:
			from.used[to.addr], to.used[from.addr] = w.now, w.now
		default:
			w.fail("%s drops the frames of %s", to.addr, from.addr)
		}
	}
	w.after(500*time.Millisecond, w.send)
}

func (w *fastNet) tick(h *fastHost) {
	if h.core != nil {
		for _, o := range h.peers {
			w.step(h, peer.FastPeer{
				Name: o.name, Incarnation: o.run, At: o.addr, Froms: []netip.Addr{o.addr}, Pending: o.core == nil,
				Connected: h.neighbours[o], Distant: !h.neighbours[o], Frames: h.frames[o],
			})
		}
		w.step(h, peer.FastTick{Idle: busyIdle})
		if err := h.core.Check(); err != nil {
			w.fail("%s: %v", h.addr, err)
		}
	}
	w.after(peer.PaceWaiting, func() { w.tick(h) })
}

// step gives a running daemon an input and performs the effects.
func (w *fastNet) step(h *fastHost, in peer.FastInput) {
	if h.core == nil {
		return
	}
	eff := h.core.Step(w.now, in)
	if eff.Save != nil {
		h.saved = eff.Save
	}
	if eff.Changed {
		h.allowed, h.targets = map[netip.Addr]bool{}, eff.Heartbeats
		for _, a := range eff.Allow {
			h.allowed[a] = true
		}
	}
	for _, m := range eff.Moves {
		w.moves++
		delete(h.flooded, m.At)
		if m.On {
			h.flooded[m.At] = true
		}
	}
	if eff.Heartbeat != nil {
		w.heartbeat(h, wire.FastHeartbeat{Name: h.name, Nonce: *eff.Heartbeat})
	}
	if eff.Inspect {
		w.step(h, peer.FastInspected{Began: w.now, Used: h.used})
	}
	for _, s := range eff.Reports {
		report := peer.FastReported{Name: h.name, Report: s.Report, RoundTrip: w.now.Add(-peer.PaceWaiting)}
		w.after(w.cfg.Latency, func() { w.step(w.host(s.To[:]), report) })
	}
}

func (w *fastNet) heartbeat(h *fastHost, b wire.FastHeartbeat) {
	targets := h.targets
	w.heartbeats += len(targets)
	w.after(w.cfg.Latency, func() {
		for _, a := range targets {
			if o := w.host(a.AsSlice()); o.allowed[h.addr] {
				w.step(o, peer.FastHeartbeat{Heartbeat: b})
			}
		}
	})
}

// exact returns an error unless the kernel path joins the neighbours and the ends of the flows, and no others.
func (w *fastNet) exact() error {
	busy := map[[2]*fastHost]bool{}
	for _, f := range w.flows {
		busy[f], busy[[2]*fastHost{f[1], f[0]}] = true, true
	}
	for _, h := range w.hosts {
		for _, o := range h.peers {
			if want := h.neighbours[o] || busy[[2]*fastHost{h, o}]; h.flooded[o.addr] != want {
				_, why := h.core.State(o.name)
				return fmt.Errorf("%s has %s on the kernel path: %t (%s)", h.addr, o.addr, !want, why)
			}
		}
	}
	return nil
}

// toOthers returns flows from each host to n others, chosen at random.
func (w *fastNet) toOthers(n int) (flows [][2]*fastHost) {
	for i, h := range w.hosts {
		for range n {
			o := w.hosts[(i+1+w.rng.IntN(len(w.hosts)-1))%len(w.hosts)]
			h.meet(o)
			flows = append(flows, [2]*fastHost{h, o})
		}
	}
	return flows
}

// Busy pairs get the kernel path within seconds, keep it over a restart, and lose it when they are idle. The cost then is as before. All
// traffic goes one way. Each host sends to three others, and all send to a database.
func TestBusyPairs(t *testing.T) {
	w := newFastNet(*busyHosts)
	reach := func(what string, limit time.Duration) {
		t.Helper()
		took, err := w.RunUntil(limit, w.exact)
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s after %v", what, took)
	}
	// hold returns the heartbeats per host and second of a time in which no path may change.
	hold := func(what string, span time.Duration) float64 {
		t.Helper()
		heartbeats, moves := w.heartbeats, w.moves
		if err := w.Run(span); err != nil || w.moves != moves {
			t.Fatalf("%s: %d moves, %v", what, w.moves-moves, err)
		}
		rate := float64(w.heartbeats-heartbeats) / float64(len(w.hosts)) / span.Seconds()
		t.Logf("%s: %.1f heartbeats per host and second", what, rate)
		return rate
	}
	reach("neighbours are on", 5*time.Second)
	before := hold("idle", 5*time.Second)

	w.flows = w.toOthers(3)
	hold("short bursts", 500*time.Millisecond)
	w.flows = nil
	hold("after the bursts", 5*time.Second)

	database := w.hosts[0]
	w.flows = w.toOthers(3)
	for _, h := range w.hosts[1:] {
		h.meet(database)
		w.flows = append(w.flows, [2]*fastHost{h, database})
	}
	reach(fmt.Sprint(len(w.flows), " flows are on"), 6*time.Second)
	hold("busy", busyIdle*3/2)
	database.core, w.hosts[1].core = nil, nil
	hold("two daemons are down", 5*time.Second)
	w.start(database)
	w.start(w.hosts[1])
	hold("they are back", 10*time.Second)

	w.flows = nil
	reach("idle pairs are off", busyIdle*3/2)
	if after := hold("idle again", 10*time.Second); after > before*1.01 {
		t.Errorf("%.1f heartbeats per host and second, and %.1f before", after, before)
	}
}
