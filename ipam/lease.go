package ipam

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
)

// renewals is how often an ephemeral peer has its loans confirmed within its timeout. The interval is shorter than the overtime, so that no
// absence below the timeout costs a lease.
const renewals = overtime + 2

// A lease is an ephemeral peer's evidence that a loan has not ended. Its times are milliseconds since 1970, because the monotonic clock
// counts neither a restart nor a suspension. The zero lease has lapsed.
type lease struct {
	renewed  int64 // when the judge last confirmed the loan
	extended int64 // when the judge or a deputy did
}

// leases holds the leases of an ephemeral peer's listed loans. It is empty on other peers.
type leases struct {
	of       map[place]lease
	orphans  map[place]bool     // the loans whose judge is unreachable
	deputies map[peer.Name]bool // the peers that were asked about the orphans
	clocks   map[peer.Name]clock
	due      time.Time // of the next renewal
	stranded bool      // all reachable peers are ephemeral
	unsaved  bool
}

// reviewLeases brings the leases in line with the list. A loan that is restored without a lease has lapsed.
func (c *Core) reviewLeases() {
	l := &c.leases
	all := map[place]lease{}
	orphans := map[place]bool{}
	now := max(c.now.UnixMilli(), 0)
	for p, one := range c.debts.listed {
		if c.role() != roleEphemeral {
			break
		}
		had, known := l.of[p]
		if !known || one.judge == c.cfg.Name {
			had = lease{now, now}
		}
		all[p] = had
		if !c.isReachable(one.judge) {
			orphans[p] = true
		}
	}
	if !maps.Equal(l.orphans, orphans) {
		l.deputies = nil
	}
	l.unsaved = l.unsaved || !maps.Equal(l.of, all)
	l.of = all
	l.orphans = orphans
}

// runLeases starts a renewal if one is due, and attends to new deputies.
func (c *Core) runLeases() {
	l := &c.leases
	switch {
	case len(l.of) == 0:
		l.due = time.Time{}
	case !c.now.Before(l.due):
		if !l.due.IsZero() && len(c.debts.waiters) == 0 {
			c.startRenewal()
		}
		c.askClocks()
		l.due = c.now.Add(max(c.cfg.Ephemeral/renewals, confirmAgain))
	}
	c.askDeputies()
	c.tryClocks()
}

// askDeputies asks each new deputy about the orphans.
func (c *Core) askDeputies() {
	l := &c.leases
	if len(l.orphans) == 0 {
		return
	}
	asked := l.deputies
	l.deputies = map[peer.Name]bool{}
	for _, n := range sortedNames(c.peers.reachable) {
		if !c.lends(n) {
			continue
		}
		l.deputies[n] = true
		if !asked[n] {
			c.owe(n)
		}
	}
}

// startRenewal asks the judges and deputies that owe no answer. A new question would outdate a slow one.
func (c *Core) startRenewal() {
	ask := func(n peer.Name) {
		if c.debts.owed[n] == 0 {
			c.owe(n)
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(c.debts.listed), place.compare) {
		ask(c.debts.listed[p].judge)
	}
	for _, n := range sortedNames(c.leases.deputies) {
		ask(n)
	}
}

// renewLease applies the judge's verdict on a list that was sent at the time asked. The zero rival stands for nobody.
func (c *Core) renewLease(p place, asked int64, rival user) {
	c.setLease(p, lease{asked, asked}, rival)
}

// extendLease applies the verdict of a deputy that last reached the judge at the time seen. Only the judge can undo a refusal.
func (c *Core) extendLease(p place, by peer.Name, asked, seen int64, rival user) {
	had := c.leases.of[p]
	judge := c.debts.listed[p].judge
	rival = cmp.Or(rival, c.debts.rivals[p])
	apart := max(c.now.UnixMilli()-had.extended, seen-had.renewed)
	if apart >= c.loanTime() {
		rival = cmp.Or(rival, user{peer: judge})
	}
	awaited := seen >= had.renewed-c.loanTime()/2 // the judge waits only for such a deputy; the other half is for noticing a split
	if awaited && c.knowsClock(by) {
		had.extended = max(had.extended, asked)
	}
	c.setLease(p, had, rival)
}

// revokeLapsed revokes the orphans whose leases have lapsed, or all if no deputy can show their age.
func (c *Core) revokeLapsed() {
	measured := c.canMeasure()
	for _, p := range slices.SortedFunc(maps.Keys(c.leases.orphans), place.compare) {
		if !measured || c.now.UnixMilli()-c.leases.of[p].extended >= c.loanTime() {
			c.setLease(p, lease{}, cmp.Or(c.debts.rivals[p], user{peer: c.debts.listed[p].judge}))
		}
	}
}

// setLease records a verdict. A rival voids the lease.
func (c *Core) setLease(p place, l lease, rival user) {
	c.setRival(p, rival)
	if !rival.peer.IsZero() {
		l = lease{}
	}
	if had, leased := c.leases.of[p]; leased && had != l {
		c.leases.of[p] = l
		c.leases.unsaved = true
	}
}

// notePause ages the leases by milliseconds that the local clock has missed.
func (c *Core) notePause(missed int64) {
	l := &c.leases
	for p, one := range l.of {
		l.of[p] = lease{max(one.renewed-missed, 0), max(one.extended-missed, 0)}
		l.unsaved = true
	}
}

// noteStep moves the leases that are older than a forward step of the local clock along with it.
func (c *Core) noteStep(by int64) {
	l := &c.leases
	for p, one := range l.of {
		if one.extended > 0 && one.extended+by <= c.now.Add(clockSlack).UnixMilli() {
			l.of[p] = lease{one.renewed + by, one.extended + by}
			l.unsaved = true
		}
	}
}

func (c *Core) saveLeases() {
	l := &c.leases
	if !l.unsaved {
		return
	}
	l.unsaved = false
	if len(l.of) == 0 {
		c.save(keyLeases, nil)
		return
	}
	saved := &SavedLeases{Ahead: map[string]int64{}}
	for n, one := range l.clocks {
		if one.state == clockKnown {
			saved.Ahead[n.String()] = one.ahead
		}
	}
	for _, p := range slices.SortedFunc(maps.Keys(l.of), place.compare) {
		saved.Leases = append(saved.Leases, &SavedLease{Loan: p.wire(), Renewed: l.of[p].renewed, Extended: l.of[p].extended})
	}
	c.save(keyLeases, marshal(saved))
}

func (s *Saved) restoreLeases(value []byte) error {
	saved := &SavedLeases{}
	if err := proto.Unmarshal(value, saved); err != nil {
		return err
	}
	s.clocks = map[peer.Name]clock{}
	for name, ahead := range saved.GetAhead() {
		if n, err := peer.ParseName(name); err == nil {
			s.clocks[n] = clock{ahead, clockKnown}
		}
	}
	s.leases = map[place]lease{}
	for _, one := range saved.GetLeases() {
		if p, ok := one.GetLoan().place(); ok {
			s.leases[p] = lease{one.GetRenewed(), one.GetExtended()}
		}
	}
	return nil
}
