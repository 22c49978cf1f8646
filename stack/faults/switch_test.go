package faults

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const ms = time.Millisecond

type delivery struct {
	from, to, number int
	at               time.Duration
}

// A rig is a switch with three ports under a simulated clock.
type rig struct {
	*Switch
	now  time.Time
	sent []time.Duration // by number
	got  []delivery
}

var epoch = time.Unix(1e9, 0)

func address(port int) [6]byte { return [6]byte{2, 0, 0, 0, 0, byte(port)} }

func newRig(seed uint64) *rig {
	r := &rig{now: epoch}
	r.Switch = NewSwitch(3, seed, func(port int, frame []byte) {
		r.got = append(r.got, delivery{int(frame[11]), port, int(binary.BigEndian.Uint32(frame[14:])), r.now.Sub(epoch)})
	})
	for port := range 3 {
		r.Learn(address(port), port)
	}
	return r
}

func (r *rig) sendTo(from int, to [6]byte, size int) {
	source, frame := address(from), make([]byte, size)
	copy(frame, slices.Concat(to[:], source[:]))
	binary.BigEndian.PutUint32(frame[14:], uint32(len(r.sent)))
	r.sent = append(r.sent, r.now.Sub(epoch))
	r.Send(r.now, from, frame)
	clear(frame) // the switch must not retain it
}

func (r *rig) send(from, to int) { r.sendTo(from, address(to), 1000) }

func (r *rig) wait(d time.Duration) {
	end := r.now.Add(d)
	for due, ok := r.Deadline(); ok && !due.After(end); due, ok = r.Deadline() {
		r.now = later(r.now, due)
		r.Advance(r.now)
	}
	r.now = end
}

func (r *rig) set(f Faults) { r.Apply(r.now, Change{From: 0, To: 1, Faults: f}) }

func TestForwarding(t *testing.T) {
	for _, c := range []struct {
		what string
		to   [6]byte
		want []int
	}{
		{"a known address", address(2), []int{2}},
		{"its own address", address(0), nil},
		{"an unknown address", address(9), []int{1, 2}},
		{"a group", [6]byte{1, 0, 0x5e, 1, 2, 3}, []int{1, 2}},
		{"multicast routers", [6]byte{0x33, 0x33, 0, 0, 0, 0x16}, nil},
	} {
		r := newRig(1)
		r.sendTo(0, c.to, 60)
		r.Send(r.now, 0, make([]byte, 13))
		var ports []int
		for _, d := range r.got {
			ports = append(ports, d.to)
		}
		if !slices.Equal(ports, c.want) {
			t.Errorf("a frame for %s went to %v, want %v", c.what, ports, c.want)
		}
	}
}

// A link sends at its rate, and queues one round trip.
func TestRate(t *testing.T) {
	r := newRig(1)
	r.set(Faults{Rate: 8e6, Delay: 50 * ms}) // one frame takes 1 ms
	for range 300 {
		r.send(0, 1)
	}
	r.wait(time.Second)
	if l := r.Links(0, 1)[0]; l.Passed != 101 || l.Dropped != (Drops{Overflow: 199}) {
		t.Errorf("counters: %+v", l)
	}
	for i, d := range r.got {
		if want := time.Duration(51+i) * ms; d.at != want {
			t.Fatalf("frame %d arrived at %v, want %v", i, d.at, want)
		}
	}
}

func TestFlap(t *testing.T) {
	r := newRig(1)
	r.wait(3 * ms)
	r.set(Faults{Flap: 10 * ms})
	for range 8 {
		r.send(0, 1)
		r.wait(5 * ms)
	}
	var numbers []int
	for _, d := range r.got {
		numbers = append(numbers, d.number)
	}
	if !slices.Equal(numbers, []int{2, 3, 6, 7}) || r.Links(0, 1)[0].Dropped != (Drops{Flap: 4}) {
		t.Errorf("frames %v passed, with the counters %+v", numbers, r.Links(0, 1)[0])
	}
}

// A link's random choices depend on the seed, and not on other links.
func TestSeed(t *testing.T) {
	run := func(seed uint64, noise bool) (arrivals []time.Duration) {
		r := newRig(seed)
		f := Faults{Loss: 0.3, Delay: 5 * ms, Jitter: 2 * ms}
		r.Apply(r.now, Change{From: 0, To: 1, Faults: f}, Change{From: 1, To: 0, Faults: f})
		for range 1000 {
			if r.send(0, 1); noise {
				r.send(1, 0)
			}
			r.wait(10 * ms)
		}
		for _, d := range r.got {
			if d.to == 1 {
				arrivals = append(arrivals, d.at)
			}
		}
		return arrivals
	}
	first := run(1, false)
	if len(first) < 650 || len(first) > 750 || !slices.Equal(first, run(1, true)) || slices.Equal(first, run(2, false)) {
		t.Errorf("%d of 1000 frames arrived, or the seed does not decide which and when", len(first))
	}
}

// Whatever the faults and their changes, every frame arrives once or is counted. None passes a cut or overtakes another, and none arrives
// outside the delays that applied while it was held.
func TestProperties(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newRig(rapid.Uint64().Draw(t, "seed"))
		span := func(name string, most int) time.Duration {
			return time.Duration(rapid.IntRange(0, most).Draw(t, name)) * ms
		}
		var f Faults
		var least, most []time.Duration // bounds of each frame's delay
		doomed := 0                     // frames with lower numbers were sent before or during a cut, and may not arrive from now on
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			seen := len(r.got)
			switch rapid.IntRange(0, 5).Draw(t, "step") {
			case 0:
				f = Faults{Cut: rapid.IntRange(0, 3).Draw(t, "cut") == 0, Flap: span("flap", 1) * 7, Delay: span("delay", 40)}
				f.Jitter = span("jitter", int(f.Delay/ms))
				f.Loss, f.Rate = rapid.SampledFrom([]float64{0, 0.5}).Draw(t, "loss"), rapid.SampledFrom([]int64{0, 8e6}).Draw(t, "rate")
				r.set(f)
				for i := range least {
					least[i] = min(least[i], r.now.Sub(epoch)-r.sent[i]+f.Delay+f.Jitter)
				}
			case 1:
				r.wait(span("wait", 30))
			default:
				least, most = append(least, f.Delay-f.Jitter), append(most, f.Delay+f.Jitter)
				if f.Rate > 0 {
					most[len(most)-1] += max(2*f.Delay, 25*ms) + ms
				}
				r.send(0, 1)
			}
			if f.Cut {
				doomed = len(r.sent)
			}
			for _, d := range r.got[seen:] {
				if took := d.at - r.sent[d.number]; d.number < doomed || took < least[d.number] || took > most[d.number] {
					t.Fatalf("frame %d arrived after %v, want %v to %v; frames below %d are cut", d.number, took, least[d.number], most[d.number], doomed)
				}
			}
		}
		r.wait(time.Hour)
		for i := 1; i < len(r.got); i++ {
			if r.got[i].number <= r.got[i-1].number {
				t.Fatalf("frame %d arrived after frame %d", r.got[i].number, r.got[i-1].number)
			}
		}
		l := r.Links(0, 1)[0]
		if d := l.Dropped; int(l.Passed) != len(r.got) || int(l.Passed+d.Cut+d.Flap+d.Loss+d.Overflow) != len(r.sent) || r.heldBytes != 0 {
			t.Fatalf("of %d frames %d arrived and %d bytes are held, with the counters %+v", len(r.sent), len(r.got), r.heldBytes, l)
		}
	})
}

// Users record seeds, so every release must draw the same numbers from one.
func TestSeedOfEarlierReleases(t *testing.T) {
	r := newRig(7)
	r.Apply(r.now, Change{From: 2, To: 1, Loss: 0.5, Delay: 5 * ms, Jitter: 2 * ms})
	for range 12 {
		r.send(2, 1)
		r.wait(10 * ms)
	}
	const want = "[{2 1 1 15607169} {2 1 2 24181247} {2 1 6 66706916} {2 1 9 93508770} {2 1 10 106071807}]"
	if got := fmt.Sprint(r.got); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
