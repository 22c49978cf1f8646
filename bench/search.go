package main

import "math"

const (
	firstRate = 40_000.0 // datagrams per second
	slowest   = 1_000.0
	fastest   = 640_000.0
	closeness = 1.08 // the search ends when its bounds are within this ratio
	attempts  = 2    // before a rate counts as too fast, as the machine may have been busy
)

// attempt is the result of sending datagrams at one rate.
type attempt struct {
	rate, delivered float64 // per second
	lost            float64 // fraction of those sent
}

// search finds the highest rate that stays within a loss limit. It keeps its attempts, so a later search with another limit reuses them.
type search struct {
	try   func(rate float64) attempt
	tried []attempt
}

// highest returns the highest delivered rate whose loss is at most limit, or 0 if there is none.
func (s *search) highest(limit float64) float64 {
	for {
		rate, again := s.next(limit)
		if !again {
			break
		}
		s.tried = append(s.tried, s.try(rate))
	}
	best := 0.0
	for _, a := range s.tried {
		if a.lost <= limit {
			best = max(best, a.delivered)
		}
	}
	return best
}

// next returns the next rate to try. It doubles or halves the rate until it has a passing rate below a failing one, and then bisects.
func (s *search) next(limit float64) (rate float64, again bool) {
	low, high, retry := s.bracket(limit)
	switch {
	case retry > 0:
		return retry, true
	case len(s.tried) == 0:
		return firstRate, true
	case high == 0:
		return low * 2, low*2 <= fastest && !s.senderEnds(low)
	case low == 0:
		return high / 2, high/2 >= slowest
	default:
		return math.Sqrt(low * high), high/low > closeness
	}
}

// bracket returns the highest rate that passed and the lowest rate above it that failed. If the failed rate has had too few attempts, it is
// also returned as retry.
func (s *search) bracket(limit float64) (low, high, retry float64) {
	for _, a := range s.tried {
		if a.lost <= limit {
			low = max(low, a.rate)
		}
	}
	count := map[float64]int{}
	for _, a := range s.tried {
		if a.rate <= low {
			continue
		}
		count[a.rate]++
		if high == 0 || a.rate < high {
			high = a.rate
		}
	}
	if high > 0 && count[high] < attempts {
		retry = high
	}
	return low, high, retry
}

// senderEnds reports whether the sender could not keep up with rate.
func (s *search) senderEnds(rate float64) bool {
	for _, a := range s.tried {
		if a.rate == rate && a.delivered < rate*0.95 {
			return true
		}
	}
	return false
}
