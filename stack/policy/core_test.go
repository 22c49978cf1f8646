package policy

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// world is a few cores and the messages between them.
type world struct {
	t     fataler
	now   time.Time
	cores map[peer.Name]*Core
	runs  map[peer.Name]uint64
	seen  map[peer.Name]map[peer.Name]map[string]Endpoint // each peer's state, built from its reported changes
	saved map[peer.Name]Document
	owns  map[peer.Name][]Endpoint
	mail  []letter
	drop  func() bool
	parts map[peer.Name]int  // peers of different parts do not reach each other
	plain map[peer.Name]bool // peers that order audits like any policy, as the protocol permits
}

type fataler interface {
	Helper()
	Fatalf(string, ...any)
}

type letter struct {
	from, to peer.Name
	data     []byte
}

func peerName(i int) peer.Name { return peer.Name{2, 0, 0, 0, 0, byte(i)} }

func newWorld(t fataler, n int) *world {
	w := &world{
		t: t, now: time.Unix(1000, 0), cores: map[peer.Name]*Core{}, runs: map[peer.Name]uint64{}, seen: map[peer.Name]map[peer.Name]map[string]Endpoint{},
		saved: map[peer.Name]Document{}, owns: map[peer.Name][]Endpoint{}, drop: func() bool { return false }, parts: map[peer.Name]int{},
	}
	for i := 1; i <= n; i++ {
		w.start(peerName(i))
	}
	w.meet()
	return w
}

// start starts a peer with its saved state.
func (w *world) start(n peer.Name) {
	w.runs[n]++
	audited := func(text string) bool { return !w.plain[n] && enforced(text) == "" }
	w.cores[n] = New(Config{Name: n, Incarnation: w.runs[n], Rand: rand.NewPCG(uint64(n[5]), w.runs[n]), Audited: audited})
	w.seen[n] = map[peer.Name]map[string]Endpoint{}
	w.step(n, Recall{Document: w.saved[n]})
	w.step(n, Own{Endpoints: w.owns[n]})
}

// meet gives every peer the set of reachable peers.
func (w *world) meet() {
	for n := range w.cores {
		all := map[peer.Name]uint64{}
		for o := range w.cores {
			if w.parts[o] == w.parts[n] {
				all[o] = w.runs[o]
			}
		}
		w.step(n, Reachable{Peers: all})
	}
}

func (w *world) step(n peer.Name, in Input) {
	w.t.Helper()
	c := w.cores[n]
	fx := c.Step(w.now, in)
	if err := c.Check(); err != nil {
		w.t.Fatalf("%v", err)
	}
	if fx.Save != nil {
		var d Document
		if text, err := json.Marshal(fx.Save); err != nil || json.Unmarshal(text, &d) != nil {
			w.t.Fatalf("%s cannot be saved and read again: %v", text, err)
		}
		w.saved[n] = d
	}
	for _, ch := range fx.Changes {
		if w.seen[n][ch.Origin] == nil {
			w.seen[n][ch.Origin] = map[string]Endpoint{}
		}
		if w.seen[n][ch.Origin][ch.ID] = ch.Endpoint; len(ch.Addrs) == 0 {
			delete(w.seen[n][ch.Origin], ch.ID)
		}
	}
	for _, s := range fx.Send {
		for o := range w.cores {
			if o != n && (s.To.IsZero() || s.To == o) && w.parts[o] == w.parts[n] && !w.drop() {
				w.mail = append(w.mail, letter{n, o, s.Data})
			}
		}
	}
}

// deliver delivers the messages in flight.
func (w *world) deliver() {
	for len(w.mail) > 0 {
		l := w.mail[0]
		w.mail = w.mail[1:]
		w.step(l.to, Message{From: l.from, Data: l.data})
	}
}

// settle lets time pass without losses.
func (w *world) settle(d time.Duration) {
	w.drop = func() bool { return false }
	w.deliver()
	for end := w.now.Add(d); w.now.Before(end); {
		w.now = w.now.Add(time.Second)
		for n, c := range w.cores {
			if at := c.Deadline(); !at.IsZero() && !at.After(w.now) {
				w.step(n, Tick{})
			}
		}
		w.deliver()
	}
}

// agree checks that all peers have the same document and every peer's actual endpoints.
func (w *world) agree() {
	w.t.Helper()
	first := w.cores[peerName(1)].Document()
	for n, c := range w.cores {
		if d := c.Document(); d.newer(&first) || first.newer(&d) || d.Version != w.saved[n].Version {
			w.t.Fatalf("%s has document %v (saved %v), another %v", n, d, w.saved[n], first)
		}
		for o := range w.cores {
			want := map[string]bool{}
			for _, e := range w.owns[o] {
				want[e.ID] = true
				if got := w.seen[n][o][e.ID]; !same(got, e.Trimmed("")) {
					w.t.Fatalf("%s knows %v of %s, which has %v", n, got, o, e)
				}
			}
			if len(w.seen[n][o]) != len(want) {
				w.t.Fatalf("%s knows %v of %s, which has %v", n, w.seen[n][o], o, w.owns[o])
			}
		}
	}
}

func endpoint(id int, names ...string) Endpoint {
	return Endpoint{
		ID: fmt.Sprint(id), Names: names, Labels: map[string]string{"id": fmt.Sprint(id)},
		Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, byte(id >> 8), byte(id)})},
	}
}

// All peers converge despite loss, restarts and partitions.
func TestConvergence(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		w := newWorld(rt, 4)
		loss := rapid.IntRange(0, 90).Draw(rt, "loss")
		w.drop = func() bool { return rapid.IntRange(1, 100).Draw(rt, "lost") <= loss }
		for i := range rapid.IntRange(1, 25).Draw(rt, "steps") {
			n := peerName(rapid.IntRange(1, 4).Draw(rt, "peer"))
			switch rapid.IntRange(0, 6).Draw(rt, "what") {
			case 0:
				w.step(n, Set{Text: fmt.Sprintf("text %d", i)})
			case 1, 2:
				var list []Endpoint
				for _, id := range rapid.SliceOfNDistinct(rapid.IntRange(1, 6), 0, 6, rapid.ID).Draw(rt, "ids") {
					list = append(list, endpoint(id, rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "name")))
				}
				if rapid.Bool().Draw(rt, "by difference") {
					w.step(n, Changed{Endpoints: append(gone(w.owns[n], list), list...)})
				} else {
					w.step(n, Own{Endpoints: list})
				}
				w.owns[n] = list
			case 3:
				w.start(n)
				w.meet()
			case 4:
				w.parts[n] = 1 - w.parts[n]
				w.meet()
			case 5:
				w.deliver()
			case 6:
				w.now = w.now.Add(time.Duration(rapid.IntRange(1, 200).Draw(rt, "seconds")) * time.Second)
				w.step(n, Tick{})
			}
		}
		clear(w.parts)
		w.meet()
		w.settle(10 * time.Minute)
		w.agree()
	})
}

// gone returns the endpoints of before that are missing in now.
func gone(before, now []Endpoint) (out []Endpoint) {
	for _, e := range before {
		if !slices.ContainsFunc(now, func(o Endpoint) bool { return o.ID == e.ID }) {
			out = append(out, Endpoint{ID: e.ID})
		}
	}
	return out
}

// After two concurrent sets all peers keep the same document, and the next set supersedes it.
func TestSetAtOnce(t *testing.T) {
	w := newWorld(t, 3)
	w.step(peerName(1), Set{Text: "one"})
	w.step(peerName(3), Set{Text: "three"})
	w.deliver()
	w.agree()
	if d := w.cores[peerName(2)].Document(); d.Text != "three" || d.Number != 1 || len(d.Overruled) != 1 {
		t.Errorf("%v is left", d)
	}
	w.step(peerName(2), Set{})
	w.deliver()
	w.agree()
	if d := w.cores[peerName(1)].Document(); d.Text != "" || d.Number != 2 || len(d.Overruled) != 0 {
		t.Errorf("%v is left", d)
	}
}

// A late peer learns everything at once. One change among thousands of endpoints costs one small message per peer.
func TestWorkIsSmall(t *testing.T) {
	w := newWorld(t, 2)
	var list []Endpoint
	for i := range 3000 {
		list = append(list, endpoint(i, fmt.Sprint("container-", i)))
	}
	one, two, late := peerName(1), peerName(2), peerName(3)
	w.owns[one] = list
	w.step(one, Set{Text: "policy"})
	w.step(one, Own{Endpoints: list})
	w.deliver()
	w.settle(5 * time.Second)
	w.agree()
	w.start(late)
	w.meet()
	w.deliver()
	w.agree()
	list[7] = endpoint(7, "renamed")
	w.step(one, Own{Endpoints: list})
	if len(w.mail) != 2 || len(w.mail[0].data) > 200 {
		t.Errorf("%d letters, the first of %d bytes", len(w.mail), len(w.mail[0].data))
	}
	w.deliver()
	w.agree()
	_ = two
}

// The endpoints of a restarting peer stay known. Those of a departed peer expire.
func TestLinger(t *testing.T) {
	w := newWorld(t, 2)
	one, two := peerName(1), peerName(2)
	w.owns[two] = []Endpoint{endpoint(1, "a"), endpoint(2, "b")}
	w.step(two, Own{Endpoints: w.owns[two]})
	w.deliver()
	w.parts[two] = 1
	w.meet()
	w.now = w.now.Add(linger - time.Second)
	w.step(one, Tick{})
	if len(w.seen[one][two]) != 2 {
		t.Fatalf("forgotten at once: %v", w.seen[one])
	}
	w.owns[two] = w.owns[two][:1] // the other endpoint was removed while the peer was down
	w.start(two)
	clear(w.parts)
	w.meet()
	if len(w.seen[one][two]) != 2 {
		t.Errorf("forgotten before it was told anew: %v", w.seen[one])
	}
	w.deliver()
	w.agree()
	w.parts[two] = 1
	w.meet()
	if at := w.cores[one].Deadline(); at.IsZero() || at.After(w.now.Add(linger)) {
		t.Errorf("deadline %v", at)
	}
	w.now = w.now.Add(linger)
	w.step(one, Tick{})
	if len(w.seen[one][two]) != 0 {
		t.Errorf("still known: %v", w.seen[one])
	}
	c := New(Config{Name: one, Rand: rand.NewPCG(1, 2)})
	fx := c.Step(w.now, Recall{Origins: map[peer.Name][]Endpoint{two: w.owns[two]}})
	if len(fx.Changes) != 1 || len(c.Endpoints(two)) != 1 {
		t.Errorf("recalled %v", fx.Changes)
	}
	if fx = c.Step(w.now.Add(linger), Tick{}); len(fx.Changes) != 1 {
		t.Errorf("never forgotten: %v", fx.Changes)
	}
}

// An endpoint arrives whole up to the limits.
func TestTrimmed(t *testing.T) {
	for count, fits := range map[int]bool{200: true, 2000: false} {
		e := endpoint(1)
		for i := range count {
			e.Names = append(e.Names, fmt.Sprint("name", i))
			e.Labels[fmt.Sprint("label", i)] = string(make([]byte, 300)) + "\xff"
		}
		e.Labels["last"] = "x"
		got := e.Trimmed("last")
		if e.Fits() != fits || !got.Fits() || (len(got.Labels) == len(e.Labels)) != fits || got.Labels["last"] == "" {
			t.Errorf("of %d: %d names, %d labels", count, len(got.Names), len(got.Labels))
		}
		w := wireEndpoint(entry{Key: got.ID, Value: got})
		if back, err := w.entry(); err != nil || !same(back.Value, got) || proto.Size(w) > 2*MaxBytes {
			t.Errorf("of %d: %v, %d bytes", count, err, proto.Size(w))
		}
		w.MoreNames = w.Names[32:]
		w.Names = w.Names[:32]
		w.MoreLabels = w.Labels
		w.Labels = nil
		if back, err := w.entry(); err != nil || !same(back.Value, got) {
			t.Errorf("of %d, with names and labels in the further fields: %v", count, err)
		}
	}
}

// talk makes a core send one message of each kind.
func talk() (names, messages []string) {
	c := New(Config{Name: peerName(1), Incarnation: 1, Rand: rand.NewPCG(1, 2)})
	now := time.Unix(1, 0)
	c.Step(now, Own{Endpoints: []Endpoint{endpoint(1, "a")}})
	for _, step := range []struct {
		name string
		in   Input
	}{
		{"an ask", Reachable{Peers: map[peer.Name]uint64{peerName(2): 7}}},
		{"a document", Set{Text: "x"}},
		{"a change", Changed{Endpoints: []Endpoint{endpoint(2, "b"), {ID: "1"}}}},
		{"a listing", Message{From: peerName(2), Data: gossip.MarshalProto(&WireMessage{Ask: &WireAsk{Incarnation: 1}})}},
		{"a digest", Message{From: peerName(2), Data: gossip.MarshalProto(&WireMessage{Digest: &WireDigest{Sum: 1}})}},
	} {
		for _, s := range c.Step(now, step.in).Send {
			names, messages = append(names, step.name), append(messages, string(s.Data))
		}
	}
	return names, messages
}

// The format on the wire stays the same.
func TestGoldenMessages(t *testing.T) {
	golden := []string{
		"1a110907000000000000002206000000000000",
		"0a1d086412060200000000011a017820012a0a0a0602000000000110643001",
		"122d0901000000000000001001180322150a01321a016222070a0269641201322a040a00000222050a013110013003",
		"0a1d086412060200000000011a017820012a0a0a06020000000001106430011226090100000000000000180322150a01321a016222070a0269641201322a040a00000228013003",
		"0a1d086412060200000000011a017820012a0a0a06020000000001106430012220097824ca0ef8f04e9b106422130a060200000000011101000000000000001803",
	}
	names, messages := talk()
	for i, m := range messages {
		if got := fmt.Sprintf("%x", m); len(messages) != len(golden) || got != golden[i] {
			t.Errorf("%s is\n%s, not\n%s", names[i], got, golden[i])
		}
	}
}

func FuzzMessage(f *testing.F) {
	_, messages := talk()
	for _, m := range messages {
		f.Add([]byte(m))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		w := newWorld(t, 2)
		w.owns[peerName(1)] = []Endpoint{endpoint(1, "a")}
		w.step(peerName(1), Own{Endpoints: w.owns[peerName(1)]})
		w.step(peerName(1), Message{From: peerName(2), Data: data})
		w.step(peerName(1), Tick{})
	})
}
