package single

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer"
)

// world is a network of cores. Hosts on the same side reach each other.
type world struct {
	t     rapid.TB
	now   time.Time
	hosts []*host
	mail  []func()
	boots uint64
}

type host struct {
	*Core
	side int
	skew time.Duration
	disk map[peer.Name][]byte

	ephemeral bool
}

func nameOf(i int) peer.Name { return peer.Name{2, 5: byte(i + 1)} }

func newWorld(t rapid.TB) *world {
	w := &world{t: t, now: time.Unix(1e9, 0)}
	for i := range 3 {
		w.hosts = append(w.hosts, &host{disk: map[peer.Name][]byte{}})
		w.boot(i)
	}
	w.settle()
	return w
}

func (w *world) boot(i int, had ...peer.Name) {
	w.boots++
	h := w.hosts[i]
	h.Core = New(Config{Name: nameOf(i), Nickname: fmt.Sprint("host", i), Incarnation: w.boots, Rand: rand.NewPCG(w.boots, 0), Ephemeral: h.ephemeral})
	for _, data := range h.disk {
		if err := h.Restore(data); err != nil {
			w.t.Fatal(err)
		}
	}
	h.Await(func(n peer.Name) bool { return slices.Contains(had, n) })
	w.split()
}

// split puts the first hosts on the given sides.
func (w *world) split(sides ...int) {
	for i, side := range sides {
		w.hosts[i].side = side
	}
	for i, h := range w.hosts {
		peers := map[peer.Name]uint64{}
		for _, o := range w.hosts {
			if o.side == h.side {
				peers[o.cfg.Name] = o.cfg.Incarnation
			}
		}
		w.step(i, Reachable{peers})
	}
}

func (w *world) step(i int, in Input) Effects {
	h := w.hosts[i]
	w.now = w.now.Add(time.Millisecond)
	fx := h.Step(w.now.Add(h.skew), in)
	if err := h.Check(); err != nil {
		w.t.Fatal(err)
	}
	maps.Copy(h.disk, fx.Save)
	maps.DeleteFunc(h.disk, func(_ peer.Name, data []byte) bool { return data == nil })
	for _, s := range fx.Send {
		for j, o := range w.hosts {
			if j != i && o.side == h.side && (s.To.IsZero() || s.To == nameOf(j)) {
				w.mail = append(w.mail, func() { w.step(j, Message{nameOf(i), s.Data}) })
			}
		}
	}
	return fx
}

// settle delivers all messages, for long enough to repair losses.
func (w *world) settle() {
	for range 12 {
		for n := 0; n < len(w.mail); n++ {
			if w.mail[n](); n > 5000 {
				w.t.Fatal("the messages do not end")
			}
		}
		w.mail, w.now = nil, w.now.Add(time.Minute)
		for i := range w.hosts {
			w.step(i, Tick{})
		}
	}
}

func db(id string) Claim {
	return Claim{ID: id, Name: "shop-db-1", Service: "shop/db", Networks: []string{"back"}, Single: true}
}

// starts starts a container, and checks whether it gets its names.
func (w *world) starts(i int, c Claim, named bool) {
	w.t.Helper()
	w.step(i, Want{c, true})
	if w.hosts[i].shown.Own[c.ID].Copy == named {
		w.t.Fatalf("host%d, %+v: named is not %v", i, c, named)
	}
	w.step(i, Runs{c.ID, named})
	w.settle()
}

func (w *world) reports(i int, want string) {
	w.t.Helper()
	if got := strings.Join(w.hosts[i].shown.Problems(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
		w.t.Fatalf("host%d reports %q, want %q", i, got, want)
	}
}

func TestFirstHostKeepsService(t *testing.T) {
	w := newWorld(t)
	w.hosts[0].skew = 100 * time.Hour
	w.split(0, 0, 1)
	w.starts(0, db("a"), true)
	w.starts(1, db("b"), false)
	w.reports(1, "--no-deps")

	w.split(0, 1, 1) // host2 has never heard from host0
	w.boot(1)
	w.settle()
	unlabelled, project, network := db("c"), db("d"), db("e")
	unlabelled.Single, project.Service, network.Networks = false, "blog/db", []string{"front"}
	w.starts(2, unlabelled, false)
	w.reports(2, "weave remove host0")
	w.starts(2, project, true)
	w.starts(2, network, true)
	w.starts(2, db("e"), false) // its rank in one network does not count in another

	w.boot(0)
	w.split(0, 0, 0)
	w.starts(0, db("heir"), true)
	w.step(0, Release{"a"})
	w.settle()
	w.starts(1, db("b"), false)
	w.step(0, Release{"heir"})
	w.settle()
	w.reports(1, "")
	w.starts(1, db("b"), true)
}

func TestCopyDoesNotTakeOver(t *testing.T) {
	w := newWorld(t)
	w.split(0, 1)
	w.starts(1, db("first"), true)
	w.starts(0, db("second"), true)
	w.split(0, 0)
	w.settle()
	w.reports(0, "belongs to host1")
	w.reports(1, "runs on host0")
	w.step(1, Release{"first"})
	w.boot(0)
	w.settle()
	w.step(0, Want{Claim: db("second")})
	w.reports(0, "restart this container")
	w.starts(1, db("third"), true)
}

func TestGone(t *testing.T) {
	w := newWorld(t)
	w.starts(0, db("a"), true)
	w.split(1)
	gone := Gone{[]peer.Name{nameOf(0)}}
	w.step(1, gone)
	w.settle() // host2 still passes the claim on
	w.starts(1, db("b"), true)
	w.split(0)
	w.step(0, gone)
	w.settle()
	w.reports(0, "belongs to host1")
	if h := w.hosts[1]; h.own["b"].Copy || h.disk[nameOf(0)] != nil {
		t.Errorf("the claim is back: %+v", h.shown)
	}
}

func TestLostStateEndsClaims(t *testing.T) {
	w := newWorld(t)
	w.starts(0, db("a"), true)
	clear(w.hosts[0].disk)
	w.hosts[0].skew = -100 * time.Hour
	w.boot(0)
	w.settle()
	w.starts(1, db("b"), true)
}

func TestVolumes(t *testing.T) {
	w, c := newWorld(t), db("a")
	c.Single, c.Volume = false, true
	w.hosts[0].skew = 100 * time.Hour
	w.starts(0, c, true)
	w.reports(0, "")
	w.starts(1, c, true)
	w.reports(0, "also runs on host1")
	w.step(1, Runs{"a", false})
	w.settle()
	w.reports(0, "")
	w.starts(2, db("empty"), false)
	w.starts(0, db("labelled"), true)
	w.reports(1, "belongs to host0")
}

func TestVolumesLeaveRoom(t *testing.T) {
	w := newWorld(t)
	c := Claim{Name: strings.Repeat("x", 8000), Service: "big", Networks: []string{"back"}, Volume: true}
	for c.ID = "x"; w.step(0, Want{Claim: c}).Reply.Err == nil; c.ID += "x" {
	}
	w.reports(0, "are not single")
	w.starts(0, db("a"), true)
	w.starts(1, db("b"), false)
}

// After any history at most one host has the service, and all agree on it. It is exactly one unless a container was removed.
func TestHostsSettle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		for _, h := range w.hosts {
			h.skew = time.Duration(rapid.IntRange(0, 2).Draw(t, "skew")) * time.Hour
		}
		who, id := rapid.IntRange(0, 2), rapid.SampledFrom([]string{"a", "b"})
		removes, started := rapid.Bool().Draw(t, "removes"), false
		t.Repeat(map[string]func(*rapid.T){
			"start": func(t *rapid.T) { started = true; w.step(who.Draw(t, "host"), Want{db(id.Draw(t, "id")), true}) },
			"remove": func(t *rapid.T) {
				if removes {
					w.step(who.Draw(t, "host"), Release{id.Draw(t, "id")})
				}
			},
			"boot":   func(t *rapid.T) { w.boot(who.Draw(t, "host")) },
			"split":  func(t *rapid.T) { w.split(rapid.SliceOfN(who, 3, 3).Draw(t, "sides")...) },
			"lose":   func(*rapid.T) { w.mail = nil },
			"settle": func(*rapid.T) { w.settle() },
		})
		w.split(0, 0, 0)
		w.settle()
		holders := map[peer.Name]bool{}
		for i, h := range w.hosts {
			for _, c := range h.own {
				if !c.Copy {
					holders[nameOf(i)] = true
				}
			}
		}
		if len(holders) > 1 || started && !removes && len(holders) == 0 {
			t.Fatalf("the holders are %v", holders)
		}
		for i, h := range w.hosts {
			if r := h.shown.Rival(db("new")); (r != nil) != (len(holders) == 1 && !holders[nameOf(i)]) || r != nil && !holders[r.Host] {
				t.Fatalf("host%d sees %+v, and the holders are %v", i, r, holders)
			}
		}
	})
}

const golden = `{"Version":3,"Statement":{"Host":"02:00:00:00:00:01","Nickname":"one","Version":7,"Claims":[` +
	`{"ID":"a","Name":"db","Service":"shop/db","Networks":["back"],"Single":true,"Volume":true,"Since":5,"Copy":true,"Running":true}]}}`

func TestGolden(t *testing.T) {
	e, err := readEntry([]byte(golden))
	if err != nil || string(writeEntry(e)) != golden || string(encode(e.Value)) != e.Value.raw {
		t.Errorf("got %+v, %v", e.Value, err)
	}
}

func FuzzEntry(f *testing.F) {
	f.Add([]byte(golden))
	f.Add([]byte(`{}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if e, err := readEntry(data); err == nil {
			if again, err := readEntry(writeEntry(e)); err != nil || again.Value.raw != e.Value.raw {
				t.Errorf("%q changes when it is passed on: %v", data, err)
			}
		}
	})
}
