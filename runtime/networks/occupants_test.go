package networks

import (
	"encoding/hex"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// exchanges reports whether host i sends a segment's frames to host j, and takes them from it.
func (w *world) exchanges(i, j int, segment uint16) bool {
	return slices.Contains(w.hosts[i].view.Agreed[hostName(j)], segment)
}

// carry puts all hosts on the kernel path.
func (w *world) carry() {
	for i := range w.hosts {
		others := peer.Carried{}
		for j := range w.hosts {
			if j != i {
				others[hostName(j)] = true
			}
		}
		w.step(i, Carried{Peers: others})
	}
}

// Hosts create networks whose numbers collide, while partitions come and go and messages are lost. Their interfaces follow late.
// Hosts never exchange frames between different networks. In the end, the hosts of each network exchange its frames.
// With odd seeds they are on the kernel path, where a receipt alone lets the sender's frames in.
func TestSegmentsAreAgreedOn(t *testing.T) {
	drawn, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // none: 0
	collisions := 0
	for seed := range uint64(50) {
		w := newWorld(t, 4, drawn+seed)
		w.loss = 0.2
		for i := range w.hosts {
			w.step(i, Occupy{})
		}
		kernel := seed%2 == 1
		if kernel {
			w.carry()
		}
		inAdvance := func(i, j int, o Occupant) bool {
			return w.exchanges(i, j, o.Segment) && slices.Contains(w.hosts[i].view.Confirmed[hostName(j)], o)
		}
		wired := make([][]Occupant, len(w.hosts))
		follow := func(i int) {
			for k, o := range wired[i] {
				wired[i][k].Segment = w.hosts[i].view.Networks.Get(o.Network).Segment
			}
			w.step(i, Occupy{List: wired[i]})
		}
		check := func(settled bool) {
			for i := range wired {
				for j := range i {
					for _, a := range wired[i] {
						for _, b := range wired[j] {
							open := w.exchanges(i, j, a.Segment) && w.exchanges(j, i, a.Segment)
							if a.Segment == b.Segment && a != b {
								collisions++
								open = open || inAdvance(i, j, a) || inAdvance(j, i, b)
							}
							if a.Segment == b.Segment && open && a != b || settled && a.Network == b.Network && (a != b || !open) {
								t.Fatalf("seed %d: host%d has %v and host%d has %v; they exchange frames: %v", drawn+seed, i, a, j, b, open)
							}
						}
					}
				}
			}
		}
		for round := range 60 {
			i := w.rand.IntN(len(w.hosts))
			h := w.hosts[i]
			switch w.rand.IntN(5) {
			case 0:
				h.part = 1 - h.part
				w.meet()
			case 1: // networks of one name have one number
				subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 60, byte(round), 0}), 24)
				w.step(i, Create{Network: Network{Name: string(rune('a' + w.rand.IntN(6))), Subnet: subnet}})
			case 2:
				follow(i)
			default:
				if list := h.view.Networks; len(list) > 0 {
					n := list[w.rand.IntN(len(list))]
					if kernel && slices.Contains(h.view.Disputed(), n.Segment) {
						break // the caller's duty
					}
					wired[i] = append(wired[i], Occupant{n.Segment, n.ID})
					w.step(i, Occupy{List: wired[i]})
				}
			}
			for range w.rand.IntN(10) {
				check(false)
				w.pass(50 * time.Millisecond)
			}
		}
		w.loss = 0
		for _, h := range w.hosts {
			h.part = 0
		}
		w.meet()
		for range 4 {
			w.pass(time.Minute)
			for i := range wired {
				follow(i)
			}
		}
		w.pass(time.Second)
		check(true)
		for i, list := range wired {
			for _, o := range list {
				if j := (i + 1) % len(wired); inAdvance(i, j, o) != kernel {
					t.Fatalf("seed %d: host%d sends %v to host%d in advance: %v", drawn+seed, i, o, j, !kernel)
				}
			}
		}
	}
	if collisions == 0 {
		t.Error("no numbers have collided")
	}
}

func TestStrays(t *testing.T) {
	w := newWorld(t, 2, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	removed := create(t, w, 0, Create{Network: Network{Name: "db"}})
	w.step(0, Remove{ID: removed.ID})
	db := create(t, w, 0, Create{Network: Network{Name: "db"}})
	for name, c := range map[string]struct {
		Occupant
		strays []Stray
	}{
		"in its segment":              {Occupant{web.Segment, web.ID}, nil},
		"only a number":               {Occupant{web.Segment, ""}, nil},
		"in another segment":          {Occupant{db.Segment, web.ID}, []Stray{{hostName(1), db.Segment, "web"}}},
		"unknown":                     {Occupant{web.Segment, strings.Repeat("1", 64)}, []Stray{{hostName(1), web.Segment, ""}}},
		"removed and created again":   {Occupant{db.Segment, removed.ID}, nil},
		"removed, with a new network": {Occupant{web.Segment, removed.ID}, []Stray{{hostName(1), web.Segment, "db"}}},
	} {
		w.step(1, Occupy{List: []Occupant{c.Occupant}})
		w.pass(time.Second)
		if got := w.hosts[0].view.Strays; !slices.Equal(got, c.strays) || w.exchanges(0, 1, c.Segment) != (got == nil) {
			t.Errorf("%s: got the strays %v and the segments %v, want the strays %v", name, got, w.hosts[0].view.Agreed, c.strays)
		}
	}
}

// A restarted host remembers the strays of a peer. It exchanges frames with that peer only over a lasting kernel path, or after hearing
// from it.
func TestRecalledOccupants(t *testing.T) {
	w := newWorld(t, 2, 1)
	list := []Occupant{{7, ""}, {8, strings.Repeat("1", 64)}}
	w.start(0)
	w.step(0, Recall{Occupants: map[peer.Name][]Occupant{hostName(1): list}})
	if v := w.hosts[0].view; len(v.Agreed) > 0 || !slices.Equal(v.Disputed(), []uint16{8}) {
		t.Errorf("after the restart: got the segments %v and the strays %v, want only a stray in 8", v.Agreed, v.Strays)
	}
	w.step(0, Carried{Peers: peer.Carried{hostName(1): true}})
	if !w.exchanges(0, 1, 7) || w.exchanges(0, 1, 8) {
		t.Errorf("on the kernel path: got %v, want only segment 7", w.hosts[0].view.Agreed)
	}
	w.step(0, Carried{})
	w.step(1, Occupy{List: list})
	w.meet()
	w.pass(time.Second)
	if !w.exchanges(0, 1, 7) || w.exchanges(0, 1, 8) {
		t.Errorf("after the listing: got %v, want only segment 7", w.hosts[0].view.Agreed)
	}
}

// The entry has the form of one container in a network that does not exist.
func TestGoldenOccupants(t *testing.T) {
	e := entry{Key: occupantsKey, Version: 1, Value: occupantsItem([]Occupant{{5, strings.Repeat("ab", 32)}, {0, ""}, {3, "no ID"}})}
	want := "0801" + "1a40" + strings.Repeat("66", 64) + "2801" + "3a020803" + "3a240805" + "1220" + strings.Repeat("ab", 32)
	data := writeEntry(e)
	if got, err := readEntry(data); hex.EncodeToString(data) != want || err != nil || !got.Value.equal(e.Value) {
		t.Errorf("%x is read as %+v, %v", data, got, err)
	}
	for _, bad := range []string{"3a020800", "3a0308ff1f", "3a0508011201ab"} { // segment 0, segment 4095, a short ID
		more, _ := hex.DecodeString(bad)
		if _, err := readEntry(append(slices.Clone(data), more...)); err == nil {
			t.Errorf("the occupant %s is accepted", bad)
		}
	}
}
