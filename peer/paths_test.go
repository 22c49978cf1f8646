package peer

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func direct(n byte) Candidate {
	return Candidate{Kind: CandidateDirect, Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, n}), 6783)}
}

var (
	relay  = Candidate{Kind: CandidateRelay}
	stream = Candidate{Kind: CandidateStream}
)

// world simulates the candidate paths to a peer. Each answers after its round-trip time, or never.
type world struct {
	p          Paths
	now        time.Time
	active     bool
	rtts       map[Candidate]time.Duration // of those that answer
	heartbeats map[Candidate]int
	owed       []owed
}

type owed struct {
	at        time.Time
	candidate Candidate
	rtt       time.Duration
}

func newWorld(candidates ...Candidate) *world {
	w := &world{now: epoch, active: true, rtts: map[Candidate]time.Duration{}, heartbeats: map[Candidate]int{}}
	w.p.Offer(candidates)
	return w
}

// run advances time in ticks of 250 ms, as the driver does.
func (w *world) run(d time.Duration) {
	const tick = 250 * time.Millisecond
	for end := w.now.Add(d); w.now.Before(end); {
		for _, candidate := range w.p.Tick(w.now, w.active) {
			w.p.Sent(w.now, candidate)
			w.heartbeats[candidate]++
			if rtt, ok := w.rtts[candidate]; ok {
				w.owed = append(w.owed, owed{w.now.Add(rtt), candidate, rtt})
			}
		}
		next := w.now.Add(tick)
		slices.SortFunc(w.owed, func(a, b owed) int { return a.at.Compare(b.at) })
		for len(w.owed) > 0 && !w.owed[0].at.After(next) {
			w.now = w.owed[0].at
			w.p.Answered(w.now, w.owed[0].candidate, w.owed[0].rtt)
			w.owed = w.owed[1:]
		}
		w.now = next
	}
}

func TestPathsChoice(t *testing.T) {
	ms := func(n float64) time.Duration { return time.Duration(n * float64(time.Millisecond)) }
	for what, c := range map[string]struct {
		rtts map[Candidate]time.Duration
		best Candidate
		link Candidate
	}{
		"nothing answers":           {nil, Candidate{}, Candidate{}},
		"only the second address":   {map[Candidate]time.Duration{direct(2): ms(1)}, direct(2), direct(2)},
		"the first of equals":       {map[Candidate]time.Duration{direct(1): ms(1), direct(2): ms(0.8)}, direct(1), direct(1)},
		"the faster by far":         {map[Candidate]time.Duration{direct(1): ms(50), direct(2): ms(5)}, direct(2), direct(2)},
		"direct before a relay":     {map[Candidate]time.Duration{direct(1): ms(5), relay: ms(4.5)}, direct(1), direct(1)},
		"a relay that saves time":   {map[Candidate]time.Duration{direct(1): ms(50), relay: ms(10)}, relay, direct(1)},
		"a relay before TCP":        {map[Candidate]time.Duration{relay: ms(40), stream: ms(1)}, relay, stream},
		"TCP where nothing else is": {map[Candidate]time.Duration{stream: ms(1)}, stream, stream},
	} {
		w := newWorld(direct(1), direct(2), relay, stream)
		w.rtts = c.rtts
		w.run(5 * time.Second)
		if w.p.Best() != c.best || w.p.Link() != c.link {
			t.Errorf("%s: best %v link %v, want %v and %v", what, w.p.Best(), w.p.Link(), c.best, c.link)
		}
	}
}

// The delay of a busy host does not affect the minimum round-trip time. A slower network does, after a while.
func TestLeastRoundTrip(t *testing.T) {
	const candidate, network = 5 * time.Millisecond, 80 * time.Millisecond
	w := newWorld(direct(1))
	least := func() time.Duration {
		r, _ := w.p.Report(direct(1))
		return r.Least
	}
	w.rtts = map[Candidate]time.Duration{direct(1): candidate}
	w.run(5 * time.Second)
	for i := range 40 {
		w.rtts[direct(1)] = candidate + time.Duration(i%4)*7*time.Millisecond
		w.run(2 * time.Second)
		if least() != candidate {
			t.Fatalf("after %d changes of load: %v", i+1, least())
		}
	}
	w.rtts[direct(1)] = network
	w.run(leastWindow + 5*time.Second)
	if least() != network {
		t.Errorf("a minute after the network became slower: %v", least())
	}
	w.rtts[direct(1)] = candidate
	w.run(5 * time.Second)
	if least() != candidate {
		t.Errorf("once it is fast again: %v", least())
	}
}

// Delay caused by a candidate's own traffic does not trigger a switch. A slower network does.
func TestLoadIsNoReasonToChangePath(t *testing.T) {
	w := newWorld(direct(1), direct(2))
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond, direct(2): time.Millisecond}
	w.run(20 * time.Second)
	for i := range 30 {
		w.rtts[direct(1)] = 30 * time.Millisecond
		w.run(9 * time.Second)
		w.rtts[direct(1)] = time.Millisecond // the queue is empty for a moment
		w.run(time.Second)
		if w.p.Best() != direct(1) {
			t.Fatalf("left for %v after %d loads", w.p.Best(), i+1)
		}
	}
	w.rtts[direct(1)] = 30 * time.Millisecond
	w.run(leastWindow + 5*time.Second)
	if w.p.Best() != direct(2) {
		t.Errorf("still %v a minute after its network became slower", w.p.Best())
	}
}

func TestPathsFailOverAndReturn(t *testing.T) {
	w := newWorld(direct(1), stream)
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond, stream: 2 * time.Millisecond}
	w.run(time.Minute)
	delete(w.rtts, direct(1))
	w.run(2 * time.Second)
	if w.p.Best() != stream || w.p.Link() != stream {
		t.Fatalf("after 2 s of silence: best %v, link %v", w.p.Best(), w.p.Link())
	}
	w.rtts[direct(1)] = time.Millisecond
	w.run(retryCandidate)
	if w.p.Best() != direct(1) {
		t.Errorf("best %v after the address answers again", w.p.Best())
	}
	clear(w.rtts)
	w.run(10 * time.Second)
	if w.p.Best().IsZero() || !w.p.Link().IsZero() {
		t.Errorf("with nothing left: best %v must stay for want of another, link %v must be none", w.p.Best(), w.p.Link())
	}
}

// Idle and dead candidates get few heartbeats.
func TestPathsAreFrugal(t *testing.T) {
	w := newWorld(direct(1), direct(2), direct(3))
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond, direct(2): time.Millisecond}
	w.p.MTU(direct(1)).Begin(1500)
	w.active = false
	w.p.MTU(direct(1)).search = false // found
	w.run(10 * time.Minute)
	idle, spare, dead := w.heartbeats[direct(1)], w.heartbeats[direct(2)], w.heartbeats[direct(3)]
	if idle > 125 || spare > 45 || dead > 45 {
		t.Errorf("%d heartbeats on the way in use, %d on a spare one, %d on a dead one in 10 min", idle, spare, dead)
	}
}

func TestPathsFollowAPeerThatMoves(t *testing.T) {
	w := newWorld(direct(1))
	w.rtts = map[Candidate]time.Duration{direct(1): time.Millisecond}
	w.run(5 * time.Second)
	w.p.Heard(direct(1), w.now)
	w.p.Seen(w.now.Add(time.Second/2), direct(9))
	if w.p.Best() != direct(1) {
		t.Error("left an address that was alive a moment ago")
	}
	w.run(2 * time.Second)
	clear(w.rtts)
	w.p.Seen(w.now, direct(8))
	if w.p.Best() != direct(8) {
		t.Errorf("best %v, though only the new address speaks", w.p.Best())
	}
}

// A path that loses a fifth of the packets in each direction stays up once its loss has been measured.
func TestPathsUnderLoss(t *testing.T) {
	downs := 0
	for seed := range uint64(50) {
		var p Paths
		p.Offer([]Candidate{direct(1)})
		rng := rand.New(rand.NewPCG(seed, 1))
		now, up := epoch, false
		for i := range 1200 { // five minutes
			for _, w := range p.Tick(now, true) {
				p.Sent(now, w)
				if rng.Float64() < 0.8*0.8 {
					p.Answered(now, w, time.Millisecond)
				}
			}
			was := up
			if up = !p.Link().IsZero(); was && !up && i > 240 {
				downs++
			}
			now = now.Add(250 * time.Millisecond)
		}
		if r, _ := p.Report(direct(1)); r.Loss < 0.1 || r.Loss > 0.7 {
			t.Errorf("seed %d: measured %.2f of 0.36", seed, r.Loss)
		}
	}
	if downs > 10 {
		t.Errorf("went down %d times in 200 minutes", downs)
	}
}

// Whatever happens, the chosen candidate is a known one and the number of candidates stays bounded.
func TestPathsInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var p Paths
		now := epoch
		candidate := rapid.Custom(func(t *rapid.T) Candidate {
			switch n := rapid.IntRange(0, 40).Draw(t, "way"); n {
			case 39:
				return relay
			case 40:
				return stream
			default:
				return direct(byte(n))
			}
		})
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * time.Millisecond)
			w := candidate.Draw(t, "w")
			switch rapid.IntRange(0, 6).Draw(t, "what") {
			case 0:
				p.Offer(rapid.SliceOfN(candidate, 0, 30).Draw(t, "offer"))
			case 1:
				p.Seen(now, w)
			case 2:
				p.Proven(now, w)
			case 3:
				p.Answered(now, w, time.Duration(rapid.IntRange(-1, 1000).Draw(t, "rtt"))*time.Millisecond)
			case 4:
				p.ResetBackoff()
			default:
				for _, w := range p.Tick(now, rapid.Bool().Draw(t, "active")) {
					p.Sent(now, w)
				}
			}
			if len(p.candidates) > maxPathCandidates {
				t.Fatalf("%d ways", len(p.candidates))
			}
			if b := p.Best(); !b.IsZero() && p.get(b) == nil {
				t.Fatalf("best is %v, which is not known", b)
			}
			if r, ok := p.Report(p.Link()); !p.Link().IsZero() && (!ok || !r.Up || r.Candidate.Kind == CandidateRelay) {
				t.Fatalf("link is %+v", r)
			}
		}
	})
}

// An outage is over when the candidate answers again. Status would otherwise report loss for minutes on an idle path.
func TestOutageIsNoLoss(t *testing.T) {
	w := newWorld(direct(1))
	w.rtts[direct(1)] = time.Millisecond
	w.run(5 * time.Second)
	delete(w.rtts, direct(1))
	w.run(30 * time.Second)
	w.rtts[direct(1)] = time.Millisecond
	w.active = false
	w.run(retryCandidate)
	if r, _ := w.p.Report(direct(1)); !r.Up || r.Loss != 0 {
		t.Errorf("after an outage: up %v, loss %.2f; want up without loss", r.Up, r.Loss)
	}
}
