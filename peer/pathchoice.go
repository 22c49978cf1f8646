package peer

import (
	"math"
	"slices"
	"time"
)

// interval returns the time between two heartbeats on a candidate. link is the result of Link.
func (p *Paths) interval(s *candidateState, link Candidate) time.Duration {
	if s.shunned(link) {
		return retryStranger << min(s.vain-strangerTries, strangerDoublings)
	}
	every := s.interval(s.candidate == p.best || s.candidate == link, p.active)
	if s.up && s.owed > 0 && p.precedes(s, link) {
		every = heartbeatFast
	}
	return max(every, 2*p.lagging)
}

// precedes reports whether s and link are direct, and s became known earlier.
func (p *Paths) precedes(s *candidateState, link Candidate) bool {
	direct := s.candidate.Kind == CandidateDirect && link.Kind == CandidateDirect
	return direct && slices.Index(p.candidates, s) < slices.Index(p.candidates, p.get(link))
}

// stranger reports whether nothing suggests that a direct candidate leads to the peer.
func (s *candidateState) stranger() bool {
	return s.candidate.Kind == CandidateDirect && !s.expected && s.answered.IsZero() && s.lastReceived.IsZero()
}

// shunned reports whether a candidate is a stranger that has had its tries, and link is direct.
func (s *candidateState) shunned(link Candidate) bool {
	return link.Kind == CandidateDirect && s.vain >= strangerTries && s.stranger()
}

// interval returns the time between two heartbeats while no host lags.
func (s *candidateState) interval(used, active bool) time.Duration {
	switch {
	case !s.up && s.unanswered <= fastTries:
		return heartbeatFast
	case !s.up:
		return min(heartbeatFast<<min(s.unanswered-fastTries, 16), retryCandidate)
	case s.unanswered > 0 || (used && (active || !s.MTU.Settled())):
		return heartbeatFast
	case used:
		return heartbeatIdle
	}
	return heartbeatSpare
}

// lost reports whether a working candidate has stopped answering.
func (s *candidateState) lost(now time.Time) bool {
	silence := now.Sub(s.answered)
	wait := max(lostAfter, 4*s.rtt)
	if !s.lastReceived.IsZero() && now.Sub(s.lastReceived) < time.Second {
		wait = lostReceived
	}
	return s.unanswered >= s.lossThreshold() && silence >= wait
}

// lossThreshold returns the number of unanswered heartbeats at which the candidate is down. It grows with the measured loss.
func (s *candidateState) lossThreshold() int {
	if s.loss < 0.01 {
		return lostHeartbeats
	}
	n := math.Ceil(math.Log(falseDownChance) / math.Log(min(s.loss, 0.9)))
	return max(lostHeartbeats, min(int(n), lostHeartbeatsMax))
}

// score ranks working candidates; lower is better. It is the recent minimum round-trip time, which ignores the queueing delay that traffic
// adds to the candidate in use. Any other candidate would suffer the same delay.
func (s *candidateState) score() time.Duration {
	if s.rtt == 0 {
		return unmeasured
	}
	return s.least.get()
}

// settleBest chooses the candidate that carries the traffic. While none works it keeps the last one, as trying costs nothing.
func (p *Paths) settleBest() {
	held, at := p.get(p.best), slices.Index(p.candidates, p.get(p.best))
	if held == nil {
		p.best = Candidate{}
	}
	var pick *candidateState
	for i, s := range p.candidates {
		if s.up && s != held && (held == nil || !held.up || s.worthSwitching(held, i < at)) && (pick == nil || s.preferredTo(pick)) {
			pick = s
		}
	}
	if pick == nil {
		return
	}
	if held != nil {
		held.ousted = !held.up
	}
	p.best = pick.candidate
}

// preferredTo reports whether s is better than o, which became known earlier. Near ties go to o, because the mesh lists the likeliest
// address first.
func (s *candidateState) preferredTo(o *candidateState) bool {
	if (s.candidate.Kind == CandidateStream) != (o.candidate.Kind == CandidateStream) {
		return o.candidate.Kind == CandidateStream
	}
	a, b := s.score(), o.score()
	if s.candidate.Kind != o.candidate.Kind && s.candidate.Kind != CandidateRelay { // direct against relay: near ties go to direct
		return a <= b+slack(a)
	}
	return a+max(slack(b), 2*s.noise(o)) < b
}

// worthSwitching reports whether s is enough of an improvement to replace o, which is in use. first is set if s became known earlier; of
// two direct addresses the earlier one wins unless it is clearly slower.
func (s *candidateState) worthSwitching(o *candidateState, first bool) bool {
	if s.candidate.Kind == CandidateDirect && o.candidate.Kind == CandidateDirect && first {
		allowed := slack(s.score()) / 2
		if s.ousted {
			allowed = max(allowed, s.noise(o))
		}
		return s.rtt > 0 && s.score() <= o.score()+allowed
	}
	return s.preferredTo(o)
}

// noise returns the jitter that two direct candidates have in common, at most maxNoise. It is the hosts' own, so a smaller difference of
// scores says nothing about the links. The candidate in use has more samples, and would always win by it.
func (s *candidateState) noise(o *candidateState) time.Duration {
	if s.candidate.Kind != CandidateDirect || o.candidate.Kind != CandidateDirect {
		return 0
	}
	return min(s.rtt-s.least.get(), o.rtt-o.least.get(), maxNoise)
}

func slack(rtt time.Duration) time.Duration { return max(switchSlack, rtt/switchSlackPer) }

// Pace returns the time until the next Tick is due.
func (p *Paths) Pace() time.Duration {
	pace := PaceIdle
	link := p.Link()
	for _, s := range p.candidates {
		switch every := p.interval(s, link); {
		case every > heartbeatFast:
		case s.up && s.unanswered == 1 && !p.active && s.MTU.Settled():
			pace = min(pace, PaceWaiting)
		default:
			return PaceBusy
		}
	}
	return pace
}
