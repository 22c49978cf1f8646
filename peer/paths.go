package peer

import (
	"cmp"
	"net/netip"
	"slices"
	"time"
)

// CandidateKind says how the messages of a data session reach a peer.
type CandidateKind uint8

// Kinds of candidates, best first.
const (
	CandidateDirect CandidateKind = iota + 1 // UDP to an address of the peer
	CandidateRelay                           // encrypted again for a neighbour that forwards them
	CandidateStream                          // inside the control connection, where UDP is blocked
)

// String returns the name of the kind for users.
func (k CandidateKind) String() string {
	switch k {
	case CandidateDirect:
		return "direct"
	case CandidateRelay:
		return "relayed"
	case CandidateStream:
		return "tcp"
	}
	return "none"
}

// Candidate is a possible path to a peer. The zero value means no path.
type Candidate struct {
	Kind CandidateKind
	Addr netip.AddrPort // for CandidateDirect
}

// IsZero reports whether w is the zero value.
func (w Candidate) IsZero() bool { return w.Kind == 0 }

// Timing and limits of Paths.
const (
	// heartbeatFast is the heartbeat interval of a candidate that is being probed, has an unanswered heartbeat or carries traffic.
	// heartbeatIdle applies to one that is in use but idle, and heartbeatSpare to one that works but is not in use.
	heartbeatFast  = 500 * time.Millisecond
	heartbeatIdle  = 5 * time.Second
	heartbeatSpare = 15 * time.Second
	// A candidate is down after lostHeartbeats unanswered heartbeats and lostAfter without an answer. On a lossy path it takes up to
	// lostHeartbeatsMax.
	lostHeartbeats    = 3
	lostHeartbeatsMax = 12
	lostAfter         = 1400 * time.Millisecond
	// lostReceived replaces lostAfter while the peer's own messages still arrive on the candidate, because answers are late under load.
	lostReceived = 4 * time.Second
	// outageAfter is the silence after which the heartbeats of a candidate that is down do not count as loss when it returns.
	outageAfter = lostHeartbeatsMax * heartbeatFast
	// roamAfter is how long the candidate in use must be silent before an unmeasured address that the peer sends from replaces it.
	roamAfter = time.Second
	// The first fastTries heartbeats on a candidate that is down are fast. Then the interval doubles, up to retryCandidate.
	fastTries      = 6
	retryCandidate = 20 * time.Second
	// Beside a direct candidate that works, a stranger gets strangerTries heartbeats. Then the interval doubles from retryStranger, at most
	// strangerDoublings times.
	strangerTries     = 3
	retryStranger     = time.Minute
	strangerDoublings = 3
	// The first firstSamples heartbeats of a direct candidate that has come up are fast while a later one is in use. A few late answers
	// would otherwise keep it out of use for long.
	firstSamples = 20
	// maxNoise limits how much slower a link may look on busy hosts, and still count as equal.
	maxNoise = 5 * time.Millisecond
	// maxPathCandidates limits the candidates per peer.
	maxPathCandidates = 24
	// falseDownChance is the accepted probability that random loss alone makes a candidate count as down.
	falseDownChance = 1e-4
	// unmeasured is the assumed round-trip time of a working candidate that has not been measured yet.
	unmeasured = time.Second
	// To replace a working candidate, or as a relay to beat a direct one, a candidate must be faster by switchSlack and by 1/switchSlackPer
	// of the round-trip time.
	switchSlack    = time.Millisecond
	switchSlackPer = 10
	// leastWindow is the window of the minimum round-trip time. An increase shows after 30 to 60 seconds.
	leastWindow = time.Minute
)

// Paths chooses the path to one peer. It probes all known candidates, measures those that answer, and selects the best for traffic:
//
//	          answer, or seen                     no answer: lostHeartbeats, lostAfter
//	trying ────────────────────► up (RTT, loss) ──────────────────────────────────► trying
//	   │  tried often: slower                                                         ▲
//	   └──────────────────────────────────────────────────────────────────────────────┘
//
// An overloaded host answers late, and more heartbeats or a change of path would only add to its load. While either end lags, heartbeats
// are therefore rarer and may take longer, in proportion.
//
// A stranger is a direct candidate that has never shown a sign of the peer, such as an address of its container engine. Its heartbeats
// probably leave by the default route, and providers take those for a scan. They are rare while another direct candidate works.
//
// A direct candidate beats a relay unless the relay is faster. A stream is used only if nothing else answers. Paths is pure and not safe
// for concurrent use. The zero value has no candidates.
type Paths struct {
	candidates []*candidateState // in the order they became known
	best       Candidate
	active     bool
	lag        lag
	lagging    time.Duration // lag at the last Tick
}

// candidateState is the state of one candidate.
type candidateState struct {
	candidate    Candidate
	up           bool
	offered      bool          // the mesh currently lists it
	rtt          time.Duration // smoothed; 0 = not measured
	least        least
	loss         float64   // smoothed fraction of unanswered heartbeats
	sent         time.Time // last heartbeat
	asked        time.Time // first heartbeat since the last answer
	answered     time.Time // last answer, or when it was seen to work
	lastReceived time.Time // last message from the peer on this candidate
	unanswered   int       // heartbeats since the last answer
	owed         int       // answers that are missing for firstSamples
	expected     bool      // see Expect
	ousted       bool      // an outage has ended its last use
	vain         int       // heartbeats as a stranger beside a direct candidate that works
	vainAt       time.Time // the last of them
	MTU          PathMTU
}

// Offer sets the candidates that the mesh currently knows. A direct candidate that is no longer offered is kept while it answers.
func (p *Paths) Offer(candidates []Candidate) {
	for _, s := range p.candidates {
		s.offered = slices.Contains(candidates, s.candidate)
	}
	for _, w := range candidates {
		p.add(w).offered = true
	}
	p.candidates = slices.DeleteFunc(p.candidates, func(s *candidateState) bool { return !s.offered && s.candidate.Kind != CandidateDirect })
	p.settleBest()
}

// Expect exempts a known candidate from the long back-off of those that have never answered.
func (p *Paths) Expect(w Candidate) {
	if s := p.get(w); s != nil {
		s.expected = true
	}
}

func (p *Paths) get(w Candidate) *candidateState {
	for _, s := range p.candidates {
		if s.candidate == w {
			return s
		}
	}
	return nil
}

// add returns the state of a candidate, which it adds if it is unknown. At the limit it evicts the least useful one.
func (p *Paths) add(w Candidate) *candidateState {
	if s := p.get(w); s != nil {
		return s
	}
	if len(p.candidates) >= maxPathCandidates {
		least := slices.MinFunc(p.candidates, func(a, b *candidateState) int {
			return cmp.Or(order(a.candidate == p.best, b.candidate == p.best), order(a.up, b.up), order(a.offered, b.offered))
		})
		p.candidates = slices.DeleteFunc(p.candidates, func(s *candidateState) bool { return s == least })
	}
	s := &candidateState{candidate: w}
	p.candidates = append(p.candidates, s)
	return s
}

// order compares two booleans, false before true.
func order(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}

// ResetBackoff resets the back-off of all candidates, for a peer that may have moved or restarted. Working candidates stay up.
func (p *Paths) ResetBackoff() {
	if p.lagging > heartbeatFast { // routes change constantly between overloaded hosts
		for _, s := range p.candidates {
			s.unanswered = min(s.unanswered, fastTries)
		}
		return
	}
	for _, s := range p.candidates {
		s.unanswered, s.sent = 0, time.Time{}
	}
}

// Proven marks a candidate as up because a handshake was answered on it. Its round-trip time may still be unknown. If it is the first, all
// others are probed at once: earlier heartbeats may have used keys that the peer has lost.
func (p *Paths) Proven(now time.Time, w Candidate) {
	if p.best.IsZero() {
		p.ResetBackoff()
	}
	s := p.add(w)
	s.lastReceived = now
	if !s.up {
		s.up, s.unanswered, s.answered, s.sent, s.loss = true, 0, now, time.Time{}, 0
	}
	p.settleBest()
}

// Seen records that an authenticated message arrived on a candidate. An unknown candidate is probed from now on, and used at once if there
// is no other.
func (p *Paths) Seen(now time.Time, w Candidate) {
	if s := p.get(w); s != nil && s.up {
		s.lastReceived = now
		return
	}
	if p.best.IsZero() {
		p.Proven(now, w)
		return
	}
	s := p.add(w)
	if now.Sub(s.lastReceived) > outageAfter { // its outage may be over, and both ends should know that at the same time
		s.sent = time.Time{}
	}
	s.lastReceived = now
	if b := p.get(p.best); w.Kind == CandidateDirect && b.candidate.Kind == CandidateDirect && now.Sub(b.lastReceived) > roamAfter {
		p.Proven(now, w) // the peer has moved: the old address is silent and this one is active
		p.best = w
		b.ousted = true
	}
}

// Heard records when the latest authenticated message arrived on a candidate.
func (p *Paths) Heard(w Candidate, at time.Time) {
	if s := p.get(w); s != nil && at.After(s.lastReceived) {
		s.lastReceived = at
	}
}

// Answered records the answer to a heartbeat.
func (p *Paths) Answered(now time.Time, w Candidate, rtt time.Duration) {
	s := p.get(w)
	if s == nil || rtt < 0 {
		return
	}
	s.owed = max(s.owed-1, 0)
	if s.rtt == 0 || !s.up {
		s.owed = firstSamples
		s.rtt, s.least = rtt, least{}
	}
	s.rtt += (rtt - s.rtt) / 8 // smoothed as in RFC 6298
	s.rtt = max(s.rtt, time.Microsecond)
	delay := rtt - s.least.get()
	if s.least.get() == 0 {
		delay = rtt - lostAfter // the rest may be the network's
	}
	p.lag.add(now, delay)
	if delay < lostAfter || now.Sub(s.least.since) > 2*leastWindow { // a longer delay is not the network's, unless it lasts
		s.least.add(now, max(rtt, time.Microsecond))
	}
	if now.Sub(s.answered) < outageAfter || s.up {
		for range s.unanswered - 1 { // the earlier heartbeats were lost
			s.loss += (1 - s.loss) / 16
		}
	}
	s.loss -= s.loss / 16
	s.up, s.unanswered, s.answered = true, 0, now
	p.settleBest()
}

// Late records that this host was late by delay, so that answers may be waiting unread.
func (p *Paths) Late(now time.Time, delay time.Duration) { p.lag.add(now, delay) }

// Patience returns how long a message to or from the peer may be held up by the current lag.
func (p *Paths) Patience(now time.Time) time.Duration { return 4 * p.lag.get(now) }

// Sent records that a heartbeat was sent on a candidate.
func (p *Paths) Sent(now time.Time, w Candidate) {
	if s := p.get(w); s != nil {
		if s.unanswered == 0 {
			s.asked = now
		}
		s.sent = now
		s.unanswered++
		if s.stranger() && p.Link().Kind == CandidateDirect {
			s.vain++
			s.vainAt = now
		}
	}
}

// Tick updates the candidates and returns those that are due for a heartbeat. active is set if frames are being exchanged with the peer or
// relayed by it.
func (p *Paths) Tick(now time.Time, active bool) []Candidate {
	p.active, p.lagging = active, p.lag.get(now)
	for _, s := range p.candidates {
		if s.up && s.lost(now) && now.Sub(s.asked) >= p.Patience(now) {
			s.up, s.unanswered = false, 0
		}
	}
	p.candidates = slices.DeleteFunc(p.candidates, func(s *candidateState) bool {
		return !s.offered && !s.up && (s.unanswered > 2*fastTries || s.shunned(p.best))
	})
	p.settleBest()
	var due []Candidate
	link := p.Link()
	for _, s := range p.candidates {
		last := s.sent
		if s.shunned(link) {
			last = s.vainAt // ResetBackoff leaves it alone
		}
		if now.Sub(last) >= p.interval(s, link)-tickSlack {
			due = append(due, s.candidate)
		}
	}
	return due
}

// Best returns the candidate that carries the traffic, or zero if none has ever worked.
func (p *Paths) Best() Candidate { return p.best }

// Link returns the best working candidate that needs no relay, or zero if there is none. It carries the messages that the peer relays for
// us, and the mesh publishes it as a link.
func (p *Paths) Link() Candidate {
	if s := p.get(p.best); s != nil && s.up && s.candidate.Kind == CandidateDirect {
		return p.best
	}
	var pick *candidateState
	for _, s := range p.candidates {
		if s.up && s.candidate.Kind != CandidateRelay && (pick == nil || s.preferredTo(pick)) {
			pick = s
		}
	}
	if pick == nil {
		return Candidate{}
	}
	return pick.candidate
}

// least tracks the minimum round-trip time over leastWindow. The minimum reflects the network alone, as the delay of a busy host varies.
type least struct {
	now, before time.Duration // minimum of the current and the previous half window; 0 = none
	since       time.Time     // start of the current half window
}

func (l *least) add(now time.Time, rtt time.Duration) {
	if l.now == 0 || now.Sub(l.since) >= leastWindow/2 {
		l.now, l.before, l.since = rtt, l.now, now
		return
	}
	l.now = min(l.now, rtt)
}

func (l *least) get() time.Duration {
	if l.before == 0 {
		return l.now
	}
	return min(l.now, l.before)
}

// CandidateReport describes one candidate for users.
type CandidateReport struct {
	Candidate Candidate
	Up        bool
	RTT       time.Duration // smoothed; 0 = not measured
	Least     time.Duration // minimum over the last 30 to 60 seconds; 0 = not measured
	Loss      float64       // fraction of lost heartbeats, 0 to 1
}

// Report describes a candidate. It returns false if the candidate is unknown.
func (p *Paths) Report(w Candidate) (CandidateReport, bool) {
	s := p.get(w)
	if s == nil {
		return CandidateReport{}, false
	}
	return CandidateReport{Candidate: w, Up: s.up, RTT: s.rtt, Least: s.least.get(), Loss: s.loss}, true
}

// Tried returns the number of direct candidates and how many of them are up.
func (p *Paths) Tried() (known, up int) {
	for _, s := range p.candidates {
		if s.candidate.Kind == CandidateDirect {
			known++
			if s.up {
				up++
			}
		}
	}
	return known, up
}

// MTU returns the path MTU search of a candidate, or nil if the candidate is unknown. The pointer is valid until the next call of Offer,
// Proven, Seen or Tick.
func (p *Paths) MTU(w Candidate) *PathMTU {
	if s := p.get(w); s != nil {
		return &s.MTU
	}
	return nil
}

// Len returns the number of candidates.
func (p *Paths) Len() int { return len(p.candidates) }

// At returns candidate i, in the order of All.
func (p *Paths) At(i int) Candidate { return p.candidates[i].candidate }

// All returns the candidates in the order in which they became known.
func (p *Paths) All() []Candidate {
	out := make([]Candidate, len(p.candidates))
	for i, s := range p.candidates {
		out[i] = s.candidate
	}
	return out
}
