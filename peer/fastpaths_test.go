package peer

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer/wire"
)

// fastEnd is one of two ends in a fastWorld.
type fastEnd struct {
	f           *FastPaths
	name        Name
	addr        netip.Addr
	up          bool // the daemon runs
	sealed      bool // there is a password
	encryption  bool // and encryption
	raised      map[netip.Addr]bool
	scope       Scope
	incarnation uint64
	why         string
	saved       []byte
	allow       []netip.Addr // the kernel's, which outlive the daemon
	heartbeats  []netip.Addr
	flooded     []netip.Addr
	moves       []FastMove
	stalled     bool        // the daemon exists, but takes no step
	queued      []FastInput // arrived during a stall
	roundTrip   time.Time
	distant     bool
	frames      uint64
	used        time.Time // by containers, on the kernel path
	opening     bool
	patience    time.Duration
	accepted    []SecretID // by the other end
	secrets     []SecretID
}

// fastWorld is two ends with the links for their VXLAN traffic and their session.
type fastWorld struct {
	t       rapid.TB
	now     time.Time
	ends    [2]*fastEnd
	vxlan   [2]bool // from ends[i]
	session bool
	gone    [2]bool // the mesh no longer reports the other end to ends[i]
}

func newFastWorld(t rapid.TB) *fastWorld {
	w := &fastWorld{t: t, now: epoch, vxlan: [2]bool{true, true}, session: true}
	for i := range w.ends {
		w.ends[i] = &fastEnd{name: Name{byte(2 * (i + 1))}, addr: netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), raised: map[netip.Addr]bool{}}
		w.start(i)
	}
	return w
}

// start starts a daemon. After a restart it adopts the kernel's state.
func (w *fastWorld) start(i int) {
	e := w.ends[i]
	e.f = NewFastPaths(rand.NewChaCha8([32]byte{byte(i), byte(e.incarnation)}))
	e.up = true
	e.incarnation++
	w.step(i, FastAdopt{Saved: e.saved, Flooded: slices.Clone(e.flooded)})
}

func (w *fastWorld) step(i int, in FastInput) {
	e, o := w.ends[i], w.ends[1-i]
	eff := e.f.Step(w.now, in)
	if err := e.f.Check(); err != nil {
		w.t.Fatalf("after %T%+v: %v", in, in, err)
	}
	if eff.Save != nil {
		e.saved = eff.Save
	}
	for _, s := range eff.Raise {
		if e.raised[s.At] {
			w.t.Fatalf("raised twice: %+v", s)
		}
		e.raised[s.At] = true
	}
	if eff.Changed {
		e.allow, e.heartbeats = eff.Allow, eff.Heartbeats
	}
	for _, m := range eff.Moves {
		if was := slices.Contains(e.flooded, m.At); was == m.On {
			w.t.Fatalf("moved to where it is: %+v", m)
		}
		if m.On && (!slices.Contains(e.allow, m.At) || !slices.Contains(e.heartbeats, m.At)) {
			w.t.Fatalf("on and not let in: %+v", m)
		}
		if m.On {
			e.flooded = append(e.flooded, m.At)
		} else {
			e.flooded = slices.DeleteFunc(e.flooded, func(a netip.Addr) bool { return a == m.At })
		}
		e.moves = append(e.moves, m)
	}
	for _, s := range eff.Lower {
		if !e.raised[s.At] || slices.Contains(e.allow, s.At) || slices.Contains(e.heartbeats, s.At) || slices.Contains(e.flooded, s.At) {
			w.t.Fatalf("lowered while in use, or not raised: %+v", s)
		}
		delete(e.raised, s.At)
	}
	if e.encryption && len(e.allow)+len(e.heartbeats)+len(e.flooded) > 0 && !e.raised[o.addr] {
		w.t.Fatalf("in use without its shield: %v %v %v", e.allow, e.heartbeats, e.flooded)
	}
	if eff.Heartbeat != nil && w.vxlan[i] && slices.Contains(e.heartbeats, o.addr) && slices.Contains(o.allow, e.addr) && o.up {
		w.deliver(1-i, FastHeartbeat{Heartbeat: wire.FastHeartbeat{Name: e.name, Nonce: *eff.Heartbeat}})
	}
	if len(eff.Knocks) > 0 && w.vxlan[0] && w.vxlan[1] && slices.Contains(o.allow, e.addr) {
		w.step(i, FastAnswered{Name: o.name})
	}
	if eff.Inspect {
		w.step(i, FastInspected{Began: w.now, Used: map[netip.Addr]time.Time{o.addr: e.used}})
	}
	for _, s := range eff.Reports {
		if s.To == o.name && w.session && o.up {
			w.deliver(1-i, FastReported{Name: e.name, Report: s.Report})
		}
	}
}

// deliver passes an end what the other has sent, or queues it during a stall.
func (w *fastWorld) deliver(i int, in FastInput) {
	e := w.ends[i]
	if e.stalled {
		e.queued = append(e.queued, in)
		return
	}
	if r, ok := in.(FastReported); ok {
		r.RoundTrip = e.roundTrip
		in = r
	}
	w.step(i, in)
}

// run advances time in ticks of 250 ms, stepping the ends in turn.
func (w *fastWorld) run(d time.Duration) {
	const half = 125 * time.Millisecond
	for end := w.now.Add(d); w.now.Before(end); {
		for i, e := range w.ends {
			o := w.ends[1-i]
			w.now = w.now.Add(half)
			if !e.up || e.stalled {
				continue
			}
			if w.session && o.up && !o.stalled {
				e.roundTrip = w.now
			}
			for len(e.queued) > 0 {
				in := e.queued[0]
				e.queued = e.queued[1:]
				w.deliver(i, in)
			}
			if !w.gone[i] {
				w.step(i, FastPeer{
					Name: o.name, Incarnation: o.incarnation, At: o.addr, Froms: []netip.Addr{o.addr}, Why: e.why, Encrypt: e.encryption,
					Pending: !o.up, Connected: o.up && !e.distant, Distant: e.distant, Tie: ConnOrigin{Reserved: e.scope.NoDiscovery, Secrets: e.accepted}, Hosts: []netip.Addr{o.addr},
					Frames: e.frames, Opening: e.opening, Patience: e.patience,
				})
			}
			w.step(i, FastTick{Sealed: e.sealed, Scope: e.scope, Secrets: e.secrets, Idle: time.Minute})
		}
	}
}

func (w *fastWorld) on(i int) bool {
	s, _ := w.ends[i].f.State(w.ends[1-i].name)
	return s == wire.FastOn
}

func (w *fastWorld) want(on bool, what string) {
	w.t.Helper()
	for i := range w.ends {
		if w.on(i) != on {
			_, why := w.ends[i].f.State(w.ends[1-i].name)
			w.t.Fatalf("%s: end %d on: %v (%s)", what, i, !on, why)
		}
		if got := len(w.ends[i].flooded) == 1; got != on {
			w.t.Fatalf("%s: end %d floods to %v", what, i, w.ends[i].flooded)
		}
	}
}

func TestFastPathsUpAndLeft(t *testing.T) {
	for what, block := range map[string][2]bool{"both ways": {}, "to one end": {true, false}, "to the other": {false, true}} {
		t.Run(what, func(t *testing.T) {
			w := newFastWorld(t)
			w.run(4 * time.Second)
			w.want(true, "at first")
			w.vxlan = block
			w.run(3 * time.Second)
			w.want(false, "blocked")
			if _, why := w.ends[0].f.State(w.ends[1].name); why == "" {
				t.Error("no reason")
			}
			w.run(10 * time.Minute)
			w.want(false, "blocked for long")
			w.vxlan = [2]bool{true, true}
			w.run(30 * time.Second)
			w.want(true, "open again")
		})
	}
}

// A path that has failed with encryption may work without, so a change of trust ends the back-off.
func TestFastPathsTrustEndsBackoff(t *testing.T) {
	for trusted, want := range map[bool]wire.FastState{false: wire.FastOff, true: wire.FastProbing} {
		w := newFastWorld(t)
		w.vxlan = [2]bool{}
		w.run(fastTrial + fastRetry/2)
		o := w.ends[1]
		w.step(0, FastPeer{Name: o.name, Incarnation: o.incarnation, At: o.addr, Connected: true, Trusted: trusted})
		w.step(0, FastTick{})
		if got, _ := w.ends[0].f.State(o.name); got != want {
			t.Errorf("trusted: %t, state %v, want %v", trusted, got, want)
		}
	}
}

// The kernel path survives a daemon's exit, and the next daemon adopts it.
func TestFastPathsOutliveDaemon(t *testing.T) {
	for what, away := range map[string]time.Duration{"at once": 0, "soon": 5 * time.Second, "late": 5 * time.Minute} {
		t.Run(what, func(t *testing.T) {
			w := newFastWorld(t)
			w.run(4 * time.Second)
			w.want(true, "at first")
			before := [2]int{len(w.ends[0].moves), len(w.ends[1].moves)}
			w.ends[1].up = false
			w.run(away)
			if away > time.Minute {
				w.gone[0] = true
				w.step(0, FastGone{Name: w.ends[1].name})
				w.run(time.Second)
				w.gone[0] = false
			}
			w.start(1)
			w.run(20 * time.Second)
			w.want(true, "back")
			for i, e := range w.ends {
				if len(e.moves) != before[i] {
					t.Errorf("end %d moved: %+v", i, e.moves[before[i]:])
				}
			}
		})
	}
}

// Flood destinations of unknown peers are removed. A peer that never returns is eventually removed too.
func TestFastPathsStrangers(t *testing.T) {
	w := newFastWorld(t)
	stray := netip.MustParseAddr("192.0.2.77")
	w.run(4 * time.Second)
	w.ends[0].flooded = append(w.ends[0].flooded, stray)
	w.start(0)
	if slices.Contains(w.ends[0].flooded, stray) || len(w.ends[0].flooded) != 1 {
		t.Errorf("floods to %v", w.ends[0].flooded)
	}
	w.ends[0].saved = []byte("{")
	w.start(0)
	if len(w.ends[0].flooded) != 0 {
		t.Errorf("with nothing saved: floods to %v", w.ends[0].flooded)
	}
	w.run(time.Minute)
	w.want(true, "started anew")
	w.ends[1].up, w.vxlan = false, [2]bool{}
	w.gone[0] = true
	w.step(0, FastGone{Name: w.ends[1].name})
	w.run(fastAway - time.Minute)
	if len(w.ends[0].flooded) == 0 {
		t.Error("given up at once")
	}
	w.run(2 * time.Minute)
	if len(w.ends[0].flooded) != 0 || len(w.ends[0].allow) != 0 {
		t.Errorf("kept for ever: %v", w.ends[0].flooded)
	}
}

// With a password, only trusted peers stay on the path while absent. A peer that needs encryption has it for as long as any frame is sent
// or accepted.
func TestFastPathsSealed(t *testing.T) {
	w := newFastWorld(t)
	w.run(4 * time.Second)
	w.want(true, "at first")
	w.ends[1].up = false
	w.run(time.Second)
	w.ends[0].sealed = true
	w.run(time.Second)
	if len(w.ends[0].flooded) != 0 || len(w.ends[0].allow) != 0 {
		t.Errorf("floods in clear to %v, lets in %v", w.ends[0].flooded, w.ends[0].allow)
	}

	w = newFastWorld(t)
	for _, e := range w.ends {
		e.sealed, e.encryption = true, true
	}
	w.run(4 * time.Second)
	w.want(true, "behind a shield")
	w.vxlan[0] = false
	w.run(3 * time.Second)
	w.want(false, "blocked")
	w.run(20 * time.Second)
	if len(w.ends[0].allow) == 0 && len(w.ends[0].raised) != 0 {
		t.Error("a shield is left")
	}

	// A daemon that restarts with a password adopts no path that is now forbidden.
	w = newFastWorld(t)
	w.run(4 * time.Second)
	e := w.ends[0]
	e.f = NewFastPaths(rand.NewChaCha8([32]byte{9}))
	w.step(0, FastAdopt{Saved: e.saved, Flooded: slices.Clone(e.flooded), Barred: slices.Clone(e.flooded), Sealed: true})
	if len(e.flooded) != 0 || len(e.allow) != 0 {
		t.Errorf("floods in clear to %v, lets in %v", e.flooded, e.allow)
	}
}

// Forged heartbeats prove nothing.
func TestFastPathsForgedHeartbeats(t *testing.T) {
	w := newFastWorld(t)
	w.vxlan = [2]bool{}
	random := rand.New(rand.NewPCG(1, 2))
	for range 400 {
		for i := range w.ends {
			b := wire.FastHeartbeat{Name: w.ends[1-i].name}
			for j := range b.Nonce {
				b.Nonce[j] = byte(random.Uint32())
			}
			w.step(i, FastHeartbeat{Heartbeat: b})
		}
		w.run(250 * time.Millisecond)
		if w.on(0) || w.on(1) {
			t.Fatal("on by forged beats")
		}
	}
	if len(w.ends[0].moves)+len(w.ends[1].moves) != 0 {
		t.Error("moved by forged beats")
	}
}

// Whatever happens, both ends are off within 3 s after the path fails while their session works, and on again some time after all faults
// have ended.
func TestFastPathsProperty(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFastWorld(t)
		for range rapid.IntRange(1, 12).Draw(t, "events") {
			switch rapid.IntRange(0, 5).Draw(t, "event") {
			case 0, 1:
				w.vxlan = [2]bool{rapid.Bool().Draw(t, "there"), rapid.Bool().Draw(t, "back")}
			case 2:
				w.session = rapid.Bool().Draw(t, "session")
			case 3:
				e := w.ends[rapid.IntRange(0, 1).Draw(t, "end")]
				e.why = rapid.SampledFrom([]string{"", "no"}).Draw(t, "why")
			case 4:
				w.ends[rapid.IntRange(0, 1).Draw(t, "end")].up = false
			case 5:
				for i, e := range w.ends {
					if !e.up {
						w.start(i)
					}
				}
			}
			w.run(time.Duration(rapid.IntRange(0, 40).Draw(t, "ticks")) * 250 * time.Millisecond)
		}
		if w.session && w.ends[0].up && w.ends[1].up && !(w.vxlan[0] && w.vxlan[1]) {
			w.run(fastGrace + 3*time.Second) // one end may have just restarted
			w.want(false, fmt.Sprint("VXLAN passes ", w.vxlan))
		}
		w.vxlan, w.session = [2]bool{true, true}, true
		for i, e := range w.ends {
			e.why = ""
			if !e.up {
				w.start(i)
			}
		}
		w.run(2*fastRetryMax + 20*time.Second)
		w.want(true, "nothing is wrong")
	})
}

// A peer's address that is discovered later is allowed too, unless another peer has it.
func TestFastPathsLaterAddress(t *testing.T) {
	w := newFastWorld(t)
	w.run(4 * time.Second)
	w.want(true, "at first")
	o, more := w.ends[1], netip.MustParseAddr("2001:db8::2")
	known := FastPeer{Name: o.name, Incarnation: o.incarnation, At: o.addr, Froms: []netip.Addr{more}, Connected: true}
	w.step(0, known)
	if got := w.ends[0].allow; !slices.Contains(got, more) || !slices.Contains(got, o.addr) {
		t.Errorf("lets in %v", got)
	}
	third := FastPeer{Name: Name{9}, Incarnation: 1, At: more, Froms: []netip.Addr{more}, Connected: true}
	w.step(0, third)
	w.run(time.Second)
	if s, why := w.ends[0].f.State(third.Name); s != wire.FastOff || why != "another peer is at 2001:db8::2" {
		t.Errorf("the other peer there is in state %d: %s", s, why)
	}
}
