package ipam

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

const (
	// maxLoans and maxLoanName keep the list of one borrower within a message.
	maxLoans    = 1024
	maxLoanName = 64
	maxAccounts = 1 << 14
	// maxLoanVersion is beyond any real clock and far from overflow.
	maxLoanVersion = 1 << 62
	// An ephemeral peer's loans outlast its membership by 1/overtime, so that its frames stop first.
	overtime = 10
	// auditEvery is the time without a list after which a reachable borrower is asked for one.
	auditEvery = 2 * time.Minute
)

// A loan is the record of a borrowed address.
type loan struct {
	name  string // the holder's display name
	asked int64  // see WireLoan
	since int64  // of two loans of one place, the earlier is valid
}

// An account holds the loans of one borrower from all judges.
type account struct {
	loans       map[place]loan
	incarnation uint32
	version     int64
	timeout     time.Duration // 0 unless the borrower is ephemeral
	unsaved     bool          // incarnation or timeout has changed
	listed      int64         // when the borrower last sent its list, in milliseconds since 1970
	away        bool
	extended    bool      // it is away, but a deputy may be extending its leases
	due         time.Time // when the loans end if the borrower is away, or else the next audit; zero = never
}

// A ledger holds the accounts of all borrowers, this peer included. Any lasting peer may come to judge any loan, so each keeps all.
type ledger struct {
	accounts  map[peer.Name]*account
	borrowers map[uint32][]borrower // by number
	complete  map[peer.Name]int64   // of each peer's last list; it outlasts the account, so that no older list revives a loan
	sightings map[peer.Name]int64   // see noteSightings
	began     int64                 // the start of this run, in the same unit
}

type borrower struct {
	place
	peer peer.Name
}

// setLoans replaces the loans in a peer's account, and deletes an account without any.
func (c *Core) setLoans(n peer.Name, a *account, loans map[place]loan) {
	if maps.Equal(a.loans, loans) && (!a.unsaved || len(loans) == 0) {
		return
	}
	a.unsaved = false
	index := c.ledger.borrowers
	for p := range a.loans {
		index[p.number] = slices.DeleteFunc(index[p.number], func(b borrower) bool { return b == borrower{p, n} })
		if len(index[p.number]) == 0 {
			delete(index, p.number)
			c.space.lent.remove(p.number)
		}
	}
	for p := range loans {
		index[p.number] = append(index[p.number], borrower{p, n})
		c.space.lent.add(p.number)
	}
	a.loans = loans
	c.work.woken = true
	c.work.grown = true
	c.out.stale = true
	var record []byte
	if len(loans) == 0 {
		delete(c.ledger.accounts, n)
		c.work.tidy = true
	} else {
		c.ledger.accounts[n] = a
		record = marshal(a.wire(n))
	}
	if n != c.cfg.Name { // its own follow from its holdings
		c.save(accountPrefix+n.String(), record)
	}
}

// accountOf returns a peer's account, or a new one that setLoans adds to the ledger.
func (c *Core) accountOf(n peer.Name) *account {
	if a := c.ledger.accounts[n]; a != nil {
		return a
	}
	return &account{version: c.ledger.complete[n]}
}

// renew takes the terms of an account from its borrower's message, and restarts its timer.
func (a *account) renew(now time.Time, w *WireLoans) {
	timeout := time.Duration(w.GetTimeout()) * time.Millisecond
	a.unsaved = a.incarnation != w.GetIncarnation() || a.timeout != timeout
	a.incarnation = w.GetIncarnation()
	a.version = max(a.version, w.GetVersion())
	a.timeout = timeout
	a.away = false
	a.due = now.Add(auditEvery)
}

func (a *account) wire(n peer.Name) *WireLoans {
	w := &WireLoans{Borrower: n[:], Incarnation: a.incarnation, Version: a.version, Timeout: uint32(a.timeout.Milliseconds())}
	for _, p := range slices.SortedFunc(maps.Keys(a.loans), place.compare) {
		one := p.wire()
		one.Name = a.loans[p].name
		one.Asked = a.loans[p].asked
		one.Since = a.loans[p].since
		w.Loans = append(w.Loans, one)
	}
	return w
}

// parse decodes a list of loans in a range.
func (w *WireLoans) parse(within netip.Prefix) (n peer.Name, loans map[place]loan, err error) {
	if len(w.GetLoans()) > maxLoans || w.GetVersion() > maxLoanVersion || w.GetComplete() > w.GetVersion() {
		return n, nil, errMessage
	}
	loans = map[place]loan{}
	for _, one := range w.GetLoans() {
		p, ok := one.place()
		if !ok || !within.Contains(toAddr(p.number)) {
			return n, nil, errMessage
		}
		loans[p] = loan{spelling.Printable(one.GetName(), maxLoanName, spelling.Marked), min(one.GetAsked(), w.GetVersion()), one.GetSince()}
	}
	n, err = nameOf(w.GetBorrower())
	return n, loans, err
}

// takeLoans enters a list into the ledger, and judges it if it comes from its borrower.
func (c *Core) takeLoans(from peer.Name, w *WireLoans) {
	n, loans, err := w.parse(c.cfg.Range)
	a := c.accountOf(n)
	switch {
	case err != nil || len(a.loans) == 0 && len(c.ledger.accounts) >= maxAccounts:
		c.out.count.BadMessages++
	case n == c.cfg.Name || c.role() == roleEphemeral:
	case n != from:
		c.addLoans(n, w, loans)
	case w.GetVersion() < a.version:
		c.send(n, &WireMessage{Verdict: &WireVerdict{Version: a.version}})
	default:
		c.replaceLoans(n, w, loans)
	}
}

// replaceLoans takes a borrower's own list. It keeps the loans whose answers may still be under way.
func (c *Core) replaceLoans(n peer.Name, w *WireLoans, loans map[place]loan) {
	a := c.accountOf(n)
	for p, l := range loans {
		loans[p] = loan{l.name, a.loans[p].asked, cmp.Or(a.loans[p].since, c.now.UnixMilli())}
	}
	for p, had := range a.loans {
		if _, listed := loans[p]; !listed && had.asked >= w.GetComplete() && len(loans) < maxLoans {
			loans[p] = had
		}
	}
	if c.peers.met[n] {
		c.ledger.complete[n] = w.GetComplete()
	}
	a.renew(c.now, w)
	a.listed = c.now.UnixMilli()
	c.setLoans(n, a, loans)
	if a.timeout > 0 && len(loans) > 0 {
		c.noteDeputies()
	}
	if v := c.verdict(n, w); len(v.Refused) > 0 || w.GetConfirm() {
		c.send(n, &WireMessage{Verdict: v})
	}
}

// addLoans takes an account from another peer's ledger. That may be out of date, so it ends no loan and disputes none that is judged here.
func (c *Core) addLoans(n peer.Name, w *WireLoans, loans map[place]loan) {
	a := c.accountOf(n)
	for p, l := range loans {
		loans[p] = loan{l.name, l.asked, c.now.UnixMilli()}
	}
	maps.DeleteFunc(loans, func(p place, _ loan) bool { return c.space.owns(p.number) && c.isUsed(p) })
	maps.Copy(loans, a.loans)
	if w.GetVersion() < c.ledger.complete[n] || len(loans) == len(a.loans) || len(loans) > maxLoans {
		return
	}
	if len(a.loans) == 0 || w.GetVersion() > a.version {
		a.renew(c.now, w)
	}
	c.setLoans(n, a, loans)
	if c.peers.reachable[n] {
		c.send(n, &WireMessage{LoansWanted: true})
	}
}

// sendWithLedger sends m with all accounts, so that a peer cannot inherit space without its loans. Those that do not fit go ahead.
func (c *Core) sendWithLedger(to peer.Name, m *WireMessage) {
	const room = peer.MaxMessage * 5 / 8 // the rest is for the marks
	names := sortedNames(c.ledger.accounts)
	if c.peers.heard[to] != nil && !c.lends(to) {
		names = nil
	}
	size := proto.Size(m)
	for _, n := range names {
		a := c.ledger.accounts[n]
		w := a.wire(n)
		if n == c.cfg.Name {
			w = c.ownLoans()
		} else if a.away && a.timeout > 0 { // or peers could pass it on for ever
			w.Timeout = uint32(max(a.due.Sub(c.now).Milliseconds(), 1))
		}
		alone := &WireMessage{Accounts: []*WireLoans{w}}
		size += proto.Size(alone)
		if size > room {
			c.send(to, alone)
		} else {
			m.Accounts = append(m.Accounts, w)
		}
	}
	c.send(to, m)
}

// runLedger ends the loans of borrowers that are gone, and audits those of the others. An ephemeral borrower relies on its timeout, so a
// removal does not shorten it.
func (c *Core) runLedger() {
	c.ledger.began = cmp.Or(c.ledger.began, c.now.UnixMilli())
	var ended, audited []peer.Name
	for n, a := range c.ledger.accounts {
		if n == c.cfg.Name {
			continue
		}
		away := !c.peers.reachable[n]
		if extended := away && c.mayBeExtended(a); away != a.away || extended != a.extended {
			a.away = away
			a.extended = extended
			a.restart(c.now)
		}
		switch {
		case a.away && a.timeout == 0 && (c.peers.gone[n] || c.ring != nil && c.ring.Removed(Member{n, a.incarnation})):
			ended = append(ended, n)
		case a.due.IsZero() || c.now.Before(a.due):
		case !a.away:
			audited = append(audited, n)
			a.restart(c.now)
		case c.isolated() || a.extended: // the borrower is probably with the others
			a.restart(c.now)
		default:
			ended = append(ended, n)
		}
	}
	if len(ended) > 0 {
		c.noteSightings()
	}
	for _, n := range ended {
		c.event(LevelDebug, "the loans of an absent peer have ended", "peer", c.label(n))
		c.setLoans(n, c.ledger.accounts[n], nil)
	}
	slices.SortFunc(audited, peer.Name.Compare)
	for _, n := range audited {
		c.send(n, &WireMessage{LoansWanted: true})
	}
}

// restart sets the account's timer.
func (a *account) restart(now time.Time) {
	switch {
	case !a.away:
		a.due = now.Add(auditEvery)
	case a.timeout > 0:
		a.due = now.Add(a.timeout)
	default:
		a.due = time.Time{}
	}
}

func (l *ledger) dueAt() (next time.Time) {
	for _, a := range l.accounts {
		next = earliest(next, a.due)
	}
	return next
}

func (s *Saved) restoreAccount(value []byte) error {
	w := &WireLoans{}
	if err := proto.Unmarshal(value, w); err != nil {
		return err
	}
	s.accounts = append(s.accounts, w)
	return nil
}

// restoreLedger loads the saved accounts. Their timeouts begin anew.
func (c *Core) restoreLedger(saved []*WireLoans) {
	written := len(c.out.Save)
	for _, w := range saved {
		if n, loans, err := w.parse(c.cfg.Range); err == nil {
			a := c.accountOf(n)
			a.renew(c.now, w)
			c.setLoans(n, a, loans)
		}
	}
	c.out.Save = c.out.Save[:written]
}
