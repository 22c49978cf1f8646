package peer

import (
	"time"

	"weave.example/weave/peer/wire"
)

// Each neighbour has a budget for the work that it causes, in units of about ten microseconds; checking a signature costs five. Messages
// beyond the budget are dropped and counted, and the next comparison recovers their content. Records that we requested are free, so that a
// new peer can learn a large network at once.
const (
	WorkRate  = 2000 // per second
	WorkBurst = 40000

	costMessage = 1
	costRecord  = 5
	costBad     = 50
	costPart    = 50 // answering a Part or Summary lists our records
	perListed   = 4  // names read, or records looked up and sent, per unit

	// versionRate limits the versions of one peer's record that are processed per second. An honest peer publishes at most four in a sparse
	// network.
	versionRate  = 5
	versionBurst = 40
)

// bucket is a token bucket.
type bucket struct {
	level float64
	at    time.Time
}

// take spends n tokens and reports whether that many were left. The bucket refills at rate per second, up to burst.
func (b *bucket) take(now time.Time, n, rate, burst float64) bool {
	if now.After(b.at) {
		b.level = min(burst, b.level+rate*now.Sub(b.at).Seconds())
		b.at = now
	}
	if b.level < n {
		return false
	}
	b.level -= n
	return true
}

// charge deducts cost from a neighbour's budget. If it returns false, the work must not be done.
func (m *Mesh) charge(c *conn, cost float64) bool {
	if c.flow.work.take(m.now, cost, WorkRate, WorkBurst) {
		return true
	}
	m.counters.Throttled++
	m.trouble(c, "floods us with gossip")
	return false
}

// affordable charges for a message by its kind and size, and reports whether it may be processed.
func (m *Mesh) affordable(c *conn, msg *wire.Control) bool {
	cost, listed := costMessage, 0
	switch k := msg.GetKind().(type) {
	case *wire.Control_Digest:
		listed = len(k.Digest.GetEntries())
	case *wire.Control_Want:
		listed = len(k.Want.GetNames())
	case *wire.Control_Part:
		listed, cost = len(k.Part.GetEntries()), costPart
	case *wire.Control_Announce:
		listed = len(k.Announce.GetEntries())
	case *wire.Control_Graft:
		listed = len(k.Graft.GetNames())
	case *wire.Control_Rulings:
		listed = len(k.Rulings.GetRulings())
	case *wire.Control_Summary:
		cost = costPart
	case *wire.Control_SubsystemMessage:
		cost = MessageCost(len(k.SubsystemMessage.GetContent()))
	}
	if listed > maxListed {
		m.counters.TooMany++
		m.trouble(c, "sends lists that are too long")
		return false
	}
	return m.charge(c, float64(cost+listed/perListed))
}

func (m *Mesh) badMessage(c *conn) {
	m.counters.BadMessages++
	m.penalise(c, "sends messages we do not know")
}

// penalise charges a neighbour for bad input and reports what it does.
func (m *Mesh) penalise(c *conn, what string) {
	m.charge(c, costBad)
	m.trouble(c, what)
}

// trouble logs how a neighbour misbehaves and shows it in the View.
func (m *Mesh) trouble(c *conn, what string) {
	if c.flow.trouble == what {
		return
	}
	c.flow.trouble = what
	m.event(LevelWarn, c.label()+": "+what)
	m.stale = true
}

// refusals returns the number of records rejected for a reason other than the rate limit.
func (c *Counters) refusals() uint64 {
	return c.BadRecords + c.BadSignatures + c.BadKeys + c.KeyConflicts + c.TooMany
}
