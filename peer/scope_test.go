package peer

import (
	"encoding/json"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestFastPathsAdoptWithinScope(t *testing.T) {
	const target = "192.0.2.2:6783"
	name, at := Name{4}, netip.MustParseAddr("192.0.2.2")
	reserved := FirstScope(Config{Port: DefaultPort, NoDiscovery: true}, []string{"192.0.2.2"})
	for what, c := range map[string]struct {
		tie   *ConnOrigin
		in    FastAdopt
		taken bool
	}{
		"with discovery":               {&ConnOrigin{Dialled: target}, FastAdopt{}, true},
		"discovery is switched off":    {&ConnOrigin{}, FastAdopt{Scope: reserved, SameTargets: true}, false},
		"still a target":               {&ConnOrigin{Dialled: target, Reserved: true}, FastAdopt{Scope: reserved}, true},
		"a target no more":             {&ConnOrigin{Dialled: "192.0.2.3:6783", Reserved: true}, FastAdopt{Scope: reserved}, false},
		"it dialled":                   {&ConnOrigin{Reserved: true}, FastAdopt{Scope: reserved}, true},
		"upgrade":                      {nil, FastAdopt{Secrets: []SecretID{1}}, true},
		"upgrade without discovery":    {nil, FastAdopt{Scope: reserved, SameTargets: true}, true},
		"upgrade with other targets":   {nil, FastAdopt{Scope: reserved}, false},
		"one password is still shared": {&ConnOrigin{Secrets: []SecretID{1, 2}}, FastAdopt{Secrets: []SecretID{2, 3}}, true},
		"another password":             {&ConnOrigin{Secrets: []SecretID{1}}, FastAdopt{Secrets: []SecretID{2}}, false},
		"no password any more":         {&ConnOrigin{Secrets: []SecretID{1}}, FastAdopt{}, false},
	} {
		saved, err := json.Marshal([]fastSaved{{Name: name, At: at, Froms: []netip.Addr{at}, Tie: c.tie}})
		if err != nil {
			t.Fatal(err)
		}
		c.in.Saved, c.in.Flooded = saved, []netip.Addr{at}
		eff := NewFastPaths(rand.NewChaCha8([32]byte{})).Step(epoch, c.in)
		if slices.Contains(eff.Allow, at) != c.taken || (len(eff.Moves) == 0) != c.taken {
			t.Errorf("%s: %+v", what, eff)
		}
	}
}

// A forgotten peer is on the path for as long as its connection lasts.
func TestFastPathsForgotten(t *testing.T) {
	for what, end := range map[string]func(*fastWorld){
		"it stops":        func(w *fastWorld) { w.ends[1].up = false; w.run(PaceBusy) },
		"we stop":         func(w *fastWorld) { w.step(0, FastStop{Scope: w.ends[0].scope}) },
		"we have crashed": func(w *fastWorld) { w.start(0) },
	} {
		for _, encrypted := range []bool{false, true} {
			if encrypted && what == "we have crashed" {
				continue // the driver removes the encryption of peers that are not adopted
			}
			w := newFastWorld(t)
			e := w.ends[0]
			e.encryption, w.ends[1].encryption = encrypted, encrypted
			w.run(4 * time.Second)
			e.scope.Excluded = []Name{w.ends[1].name}
			w.run(time.Minute)
			w.want(true, "connected")
			if end(w); len(e.flooded)+len(e.allow)+len(e.raised) > 0 {
				t.Errorf("%s: floods to %v, lets in %v, encrypts for %v", what, e.flooded, e.allow, e.raised)
			}
		}
	}
}

// Without discovery, a peer that is reachable through others has a short time to connect. An unreachable one may be restarting.
func TestFastPathsReserved(t *testing.T) {
	w := newFastWorld(t)
	w.ends[0].scope.NoDiscovery = true
	w.run(4 * time.Second)
	w.ends[1].up, w.gone[0] = false, true
	w.step(0, FastGone{Name: w.ends[1].name})
	w.run(time.Minute)
	w.gone[0] = false
	if w.run(fastUnlinked - time.Second); !w.on(0) {
		t.Error("left at once")
	}
	if w.run(2 * time.Second); w.on(0) {
		t.Error("on without a connection")
	}
	w.start(1)
	w.run(20 * time.Second)
	w.want(true, "connected again")
}

func TestScopeFollowsTheOperator(t *testing.T) {
	b, r := newBench(t, testConfig(1)), newRemote(2)
	target, tie := r.addr().Addr().String(), &ConnOrigin{Dialled: r.addr().String()}
	want := func(barred bool, what string) {
		t.Helper()
		if why := b.view.Scope.bars(r.record.Name, tie); (why != "") != barred {
			t.Errorf("%s: barred %q", what, why)
		}
	}
	b.step(Connect{Targets: []string{target}})
	b.step(Forget{Targets: []string{target}})
	want(true, "forgotten before it has answered")
	b.join(1, r, tie.Dialled)
	want(false, "joined")
	b.step(Forget{Targets: []string{target}})
	want(true, "forgotten")
	b.step(Connect{Targets: []string{target}})
	want(false, "named again")
	b.step(Expel{Peer: r.record.Nickname})
	want(true, "expelled")
	b.step(Admit{Peer: r.record.Name.String()})
	want(false, "admitted")
}
