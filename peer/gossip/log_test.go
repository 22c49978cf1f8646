package gossip

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// world is a few logs under one clock. Its network loses, delays and repeats messages.
type world struct {
	t           *testing.T
	now         time.Time
	rand        *rand.Rand
	linger      time.Duration
	logs        []*Log[int, string]
	incarnation []uint64
	truth       []map[int]string          // what each peer has
	seen        []map[peer.Name]sightings // what each peer learnt from its Changes
	part        []int                     // peers of different parts do not reach each other
	loss        float64
	late        time.Duration // at most
	mail        []mail
	confirmed   []Confirmation // of all logs
}

type sightings map[int]string

type mail struct {
	at       time.Time
	from, to int
	data     []byte
}

func name(i int) peer.Name { return peer.Name{2, 0, 0, 0, 0, byte(i + 1)} }

func newWorld(t *testing.T, n int, seed uint64, linger time.Duration) *world {
	w := &world{
		t: t, now: time.Unix(1000, 0), rand: rand.New(rand.NewPCG(seed, 1)), linger: linger, loss: 0.3, late: 400 * time.Millisecond,
		logs: make([]*Log[int, string], n), incarnation: make([]uint64, n), truth: make([]map[int]string, n),
		seen: make([]map[peer.Name]sightings, n), part: make([]int, n),
	}
	for i := range n {
		w.start(i)
	}
	w.meet()
	return w
}

// start starts a new incarnation of a peer, with an empty log.
func (w *world) start(i int) {
	w.incarnation[i]++
	w.truth[i], w.seen[i] = map[int]string{}, map[peer.Name]sightings{}
	w.logs[i] = New[int](Config[string]{
		Name: name(i), Incarnation: w.incarnation[i], Rand: rand.New(rand.NewPCG(w.rand.Uint64(), 1)), HashFactor: 31, Linger: w.linger,
		Size:       func(string) int { return deltaBytes / 3 }, // a few entries make a listing of many messages
		Equal:      func(a, b string) bool { return a == b },
		MaxEntries: 1000, MaxBytes: 1 << 30,
	})
}

// meet gives every peer the set of peers that it can reach.
func (w *world) meet() {
	for i := range w.logs {
		in := Input[int, string]{Reachable: map[peer.Name]uint64{}}
		for j := range w.logs {
			if w.part[i] == w.part[j] {
				in.Reachable[name(j)] = w.incarnation[j]
			}
		}
		w.step(i, in)
	}
}

func (w *world) step(i int, in Input[int, string]) {
	fx := w.logs[i].Step(w.now, in)
	if err := w.logs[i].Check(); err != nil {
		w.t.Fatal(err)
	}
	for _, c := range fx.Changes {
		if w.seen[i][c.Origin] == nil {
			w.seen[i][c.Origin] = sightings{}
		}
		if w.seen[i][c.Origin][c.Key] = c.Value; c.Removed {
			delete(w.seen[i][c.Origin], c.Key)
		}
	}
	w.confirmed = append(w.confirmed, fx.Confirmed...)
	for _, s := range fx.Send {
		data := Marshal(s.Message, writeEntry)
		for j := range w.logs {
			for copies := 0; j != i && (s.To.IsZero() || s.To == name(j)) && copies < 2 && w.rand.Float64() >= w.loss; copies++ {
				w.mail = append(w.mail, mail{w.now.Add(time.Duration(w.rand.Int64N(int64(w.late)))), i, j, data})
			}
		}
	}
}

func writeEntry(e Entry[int, string]) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{byte(e.Key), map[bool]byte{true: 1}[e.Removed]}, e.Version), e.Value...)
}

func readEntry(b []byte) (Entry[int, string], error) {
	if len(b) < 10 {
		return Entry[int, string]{}, ErrMessage
	}
	return Entry[int, string]{Key: int(b[0]), Removed: b[1] == 1, Version: binary.BigEndian.Uint64(b[2:]), Value: string(b[10:])}, nil
}

// pass advances time.
func (w *world) pass(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(50 * time.Millisecond) {
		list := w.mail
		w.mail = nil
		for _, m := range list {
			if m.at.After(w.now) {
				w.mail = append(w.mail, m)
			} else if w.part[m.from] == w.part[m.to] {
				got, err := Unmarshal(m.data, readEntry)
				if err != nil {
					w.t.Fatal(err)
				}
				w.step(m.to, Input[int, string]{From: name(m.from), Message: got})
			}
		}
		for i, l := range w.logs {
			if at := l.Deadline(); !at.IsZero() && !at.After(w.now) {
				w.step(i, Input[int, string]{})
			}
		}
	}
}

// change makes random changes of one peer's entries, and sometimes forgets tombstones.
func (w *world) change(i int) {
	var in Input[int, string]
	w.truth[i][99] = fmt.Sprint(w.now.UnixNano()) // always different
	in.Own = append(in.Own, Entry[int, string]{Key: 99, Value: w.truth[i][99]})
	for range 1 + w.rand.IntN(30) {
		e := Entry[int, string]{Key: w.rand.IntN(60), Value: fmt.Sprint(w.rand.IntN(3)), Removed: w.rand.IntN(3) == 0}
		if w.truth[i][e.Key] = e.Value; e.Removed {
			delete(w.truth[i], e.Key)
		}
		in.Own = append(in.Own, e)
	}
	if w.rand.IntN(3) == 0 {
		w.logs[i].own.forget(w.rand.IntN(10))
	}
	w.step(i, in)
}

// agree checks that every peer holds exactly the entries of the peers that it can reach.
func (w *world) agree(when string) {
	w.t.Helper()
	for i, l := range w.logs {
		for j := range w.logs {
			want := w.truth[j]
			if w.part[i] != w.part[j] {
				want = nil
			}
			if got := maps.Collect(l.Entries(name(j))); !maps.Equal(got, want) || !maps.Equal(w.seen[i][name(j)], want) {
				w.t.Fatalf("%s: %d knows of %d\n%v and saw\n%v, not\n%v", when, i, j, got, w.seen[i][name(j)], want)
			}
		}
	}
}

// All logs converge after loss, reordering, duplication, restarts, partitions and forgotten tombstones.
func TestLogsConverge(t *testing.T) {
	drawn, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 if unset
	for seed := range uint64(30) {
		w := newWorld(t, 4, drawn+seed, time.Duration(seed%2)*time.Minute)
		for range 40 {
			i := w.rand.IntN(len(w.logs))
			switch w.rand.IntN(12) {
			case 0:
				w.start(i)
				w.meet()
			case 1:
				w.part[i] = 1 - w.part[i]
				w.meet()
			default:
				w.change(i)
			}
			w.pass(time.Duration(w.rand.IntN(1500)) * time.Millisecond)
		}
		w.loss = 0.1
		w.pass(5 * time.Minute)
		w.agree(fmt.Sprintf("seed %d, apart", seed))
		clear(w.part)
		w.meet()
		w.pass(5 * time.Minute)
		w.agree(fmt.Sprintf("seed %d, together", seed))
	}
}

// A listing longer than one answer continues even if older tombstones have been forgotten.
func TestLongListing(t *testing.T) {
	w := newWorld(t, 2, 1, 0)
	w.loss, w.late = 0, 1
	var in Input[int, string]
	for k := range 200 {
		w.truth[0][k] = "x"
		in.Own = append(in.Own, Entry[int, string]{Key: k, Value: "x"})
	}
	delete(w.truth[0], 7)
	w.step(0, in)
	w.step(0, Input[int, string]{Own: []Entry[int, string]{{Key: 7, Removed: true}}})
	w.logs[0].own.forget(1)
	w.start(1)
	w.meet()
	w.pass(10 * time.Second)
	w.agree("after 10 s")
}

// One change among thousands of entries is one small message, and the number of tombstones stays bounded.
func TestWorkIsSmall(t *testing.T) {
	l := New[int](Config[string]{
		Name: name(0), Rand: rand.New(rand.NewPCG(1, 1)), Size: func(s string) int { return len(s) + 8 }, MaxEntries: 1 << 20,
		Equal: func(a, b string) bool { return a == b },
	})
	now := time.Unix(1000, 0)
	for k := range 3 * maxTombstones {
		l.Step(now, Input[int, string]{Own: []Entry[int, string]{{Key: k, Value: "x"}, {Key: k - 10, Removed: true}}})
	}
	fx := l.Step(now, Input[int, string]{Own: []Entry[int, string]{{Key: -1, Value: "y"}}})
	if len(fx.Send) != 1 || len(fx.Send[0].Delta.Entries) != 1 || l.Len() != 11 || len(l.own.entries) > maxTombstones+11 {
		t.Errorf("sent %+v; %d entries, %d with tombstones", fx.Send, l.Len(), len(l.own.entries))
	}
	if err := l.Check(); err != nil {
		t.Error(err)
	}
}

// Golden messages pin the wire format.
func TestGoldenMessages(t *testing.T) {
	for want, m := range map[string]Message[int, string]{
		"0a20" + "090100000000000000" + "1002" + "1803" + "2004" + "2a0f" + "0500" + "0000000000000003" + "68656c6c6f": {
			Delta: &Delta[int, string]{Incarnation: 1, Since: 2, Version: 3, Head: 4, Entries: []Entry[int, string]{{Key: 5, Value: "hello", Version: 3}}},
		},
		"120d" + "090100000000000000" + "1002" + "1803": {Ask: &Ask{Incarnation: 1, Since: 2, Listing: 3}},
		"1a20" + "090100000000000000" + "1001" + "1a13" + "0a06020000000001" + "110200000000000000" + "1803": {
			Digest: &Digest{Sum: 1, Answer: true, Held: []Held{{name(0), 2, 3}}},
		},
		"2a2c" + "0a13" + "0a06020000000001" + "110200000000000000" + "1803" + "1213" + "0a06020000000002" + "110400000000000000" + "1805" + "1801": {
			Receipt: &Receipt{Sender: Held{name(0), 2, 3}, Receiver: Held{name(1), 4, 5}, Answer: true},
		},
	} {
		got := hex.EncodeToString(Marshal(m, writeEntry))
		if got != want {
			t.Errorf("%+v is\n%s, not\n%s", m, got, want)
		}
	}
}

// FuzzReceive feeds a log messages of a hostile peer.
func FuzzReceive(f *testing.F) {
	f.Add(Marshal(Message[int, string]{Delta: &Delta[int, string]{Incarnation: 1, Version: 1, Head: 1 << 63}}, writeEntry), []byte{})
	f.Add(Marshal(Message[int, string]{Ask: &Ask{Incarnation: 1, Since: 1 << 60}}, writeEntry), []byte{0xff})
	f.Add(Marshal(Message[int, string]{Digest: &Digest{Held: []Held{{name(0), 1, 1 << 63}}}}, writeEntry), []byte{1})
	f.Add(Marshal(Message[int, string]{Receipt: &Receipt{Sender: Held{name(1), 1, 1 << 63}, Receiver: Held{name(0), 1, 1}}}, writeEntry), []byte{0x2a, 0})
	f.Fuzz(func(t *testing.T, a, b []byte) {
		w := newWorld(t, 2, 1, 0)
		w.step(0, Input[int, string]{Own: []Entry[int, string]{{Key: 1, Value: "ours"}}})
		for _, data := range [][]byte{a, b, a} {
			if m, err := Unmarshal(data, readEntry); err == nil {
				w.step(0, Input[int, string]{From: name(1), Message: m})
			}
		}
		if v, _ := w.logs[0].Own(1); v != "ours" {
			t.Fatal("our own entry is gone")
		}
	})
}
