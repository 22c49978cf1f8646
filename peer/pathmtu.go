package peer

import "time"

// MTUs are IP-level sizes in bytes, without the underlay's link header.
const (
	// MinMTU is the datagram size that every IPv4 host must accept (RFC 791, section 3.1). No search goes below it.
	MinMTU = 576

	mtuRounds = 3                // rounds that a search lasts, and failed rounds that start one
	mtuRaise  = 10 * time.Second // between probes of larger sizes
)

// plateaus are common path MTUs: those of PPPoE and various tunnels, IPv6's minimum, and some below.
var plateaus = [...]int{1492, 1480, 1472, 1460, 1440, 1420, 1400, 1380, 1340, 1280, 1200, 1024, 768, MinMTU}

// PathMTU finds the MTU of a path and notices when it changes. It implements datagram packetization-layer path MTU discovery (RFC 8899),
// but probes all sizes at once, because a round trip costs more than a few datagrams. Each round of probes is sent with one heartbeat.
//
//	          largest answered, or 3 rounds over
//	search ─────────────────────────────────────► steady
//	  ▲                                              │
//	  └──── 3 rounds without an answer to its size ──┘
//
// A steady path is also probed with larger sizes every 10 seconds. Only an answer changes its MTU, so lost probes never lower it.
//
// A round counts only if its heartbeat was answered, as a dead path has no MTU. PathMTU is pure and not safe for concurrent use.
type PathMTU struct {
	ceiling int // the MTU of the first hop, from the kernel
	floor   int // lower bound of the search
	current int
	search  bool
	rounds  int  // of this search, or consecutive failed ones while steady
	best    int  // largest size answered in this search or round
	alive   bool // the round's heartbeat was answered
	begun   bool
	raised  time.Time // when larger sizes were last probed
}

// Begin restarts the search for a path whose first hop has the MTU ceiling. That value is used until the search ends. If ceiling is below
// MinMTU, as for a relay on the smallest paths, it is the only size probed.
func (m *PathMTU) Begin(ceiling int) {
	*m = PathMTU{ceiling: ceiling, floor: min(ceiling, MinMTU), current: ceiling, search: true}
}

// Ceiling returns the largest size that is probed.
func (m *PathMTU) Ceiling() int { return m.ceiling }

// RaiseDue reports whether a round at now would probe larger sizes.
func (m *PathMTU) RaiseDue(now time.Time) bool { return m.Settled() && now.Sub(m.raised) >= mtuRaise }

// SetCeiling records a new MTU of the first hop without a search. It never lowers the MTU in use: see Begin.
func (m *PathMTU) SetCeiling(ceiling int) { m.ceiling = max(ceiling, m.current) }

// Current returns the MTU to use, in bytes.
func (m *PathMTU) Current() int { return m.current }

// Settled reports whether the MTU is confirmed, so that rounds may be infrequent.
func (m *PathMTU) Settled() bool { return !m.search && m.rounds == 0 }

// Round evaluates the last round and returns the sizes to probe in the next.
func (m *PathMTU) Round(now time.Time) []int {
	raise := m.RaiseDue(now)
	if m.begun && m.alive {
		m.judge(now)
	}
	m.begun, m.alive = true, false
	if m.search {
		return m.above(m.best)
	}
	m.best = 0
	if raise {
		m.raised = now
	}
	if !raise || m.current == m.ceiling {
		return []int{m.current}
	}
	return append(m.above(m.current), m.current)
}

// above returns the ceiling and the plateaus between it and size.
func (m *PathMTU) above(size int) []int {
	sizes := []int{m.ceiling}
	for _, p := range plateaus {
		if p < m.ceiling && p > size {
			sizes = append(sizes, p)
		}
	}
	return sizes
}

func (m *PathMTU) judge(now time.Time) {
	m.rounds++
	switch {
	case m.search && (m.best == m.ceiling || m.rounds >= mtuRounds):
		m.current = max(m.best, m.floor)
		m.search, m.rounds, m.raised = false, 0, now
	case m.search:
	case m.best >= m.current || m.current <= m.floor:
		m.rounds = 0
	case m.rounds >= mtuRounds:
		m.search, m.rounds, m.best = true, 0, 0
	}
}

// Heard records that the round's heartbeat was answered.
func (m *PathMTU) Heard() { m.alive = true }

// Answered records that a probe of size bytes arrived.
func (m *PathMTU) Answered(size int) {
	m.alive = true
	m.best = max(m.best, size)
	if !m.search && size <= m.ceiling {
		m.current = max(m.current, size)
	}
}
