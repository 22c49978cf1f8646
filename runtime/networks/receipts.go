package networks

import (
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Pauses between requests for a receipt. Each is twice the last.
const (
	firstReceiptPause = 50 * time.Millisecond
	lastReceiptPause  = 30 * time.Second
)

// receipts records which of this host's occupants its peers know.
type receipts struct {
	confirmed map[peer.Name][]Occupant // the lists are immutable
	version   uint64                   // of the log entry with this host's occupants
	askAt     time.Time                // zero if no receipt is missing
	pause     time.Duration
}

// askSoon schedules the requests for missing receipts.
func (r *receipts) askSoon(now time.Time) {
	r.askAt = now
	r.pause = firstReceiptPause
}

// replace takes this host's new occupants. It forgets the receipts for those that have left, whose segments the peers may now reuse.
func (r *receipts) replace(list []Occupant, version uint64) {
	r.version = version
	stays := make(map[Occupant]bool, len(list))
	for _, o := range list {
		stays[o] = true
	}
	for host, had := range r.confirmed {
		r.confirmed[host] = slices.DeleteFunc(slices.Clone(had), func(o Occupant) bool { return !stays[o] })
	}
}

// lacksReceipt reports whether a peer may not know all of this host's occupants. It ignores a peer whose own are unknown.
func (c *Core) lacksReceipt(host peer.Name) bool {
	_, announces := c.occupants[host]
	return announces && len(c.receipts.confirmed[host]) < len(c.occupants[c.cfg.Name])
}

// confirm records a receipt that covers this host's current occupants.
func (c *Core) confirm(r gossip.Confirmation) {
	if r.Version >= c.receipts.version && c.lacksReceipt(r.By) {
		c.receipts.confirmed[r.By] = c.occupants[c.cfg.Name]
		c.changed = true
	}
}

// askForReceipts sends the requests that are due. It asks only peers on the kernel path, since no other path outlives the daemon.
func (c *Core) askForReceipts() {
	r := &c.receipts
	if r.askAt.IsZero() || c.now.Before(r.askAt) {
		return
	}
	var missing []peer.Name
	for host := range c.carried {
		if _, reachable := c.peers[host]; reachable && c.lacksReceipt(host) {
			missing = append(missing, host)
		}
	}
	if len(missing) == 0 {
		r.askAt = time.Time{}
		return
	}
	r.askAt = c.now.Add(r.pause)
	r.pause = min(2*r.pause, lastReceiptPause)
	slices.SortFunc(missing, peer.Name.Compare)
	c.step(gossip.Input[key, *item]{Confirm: missing})
}
