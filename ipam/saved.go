package ipam

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// Keys of Save effects. Each entry, tombstone, holding and vote has its own key, so a small change is a small write.
const (
	keyMeta         = "meta"
	entryPrefix     = "entry/" // followed by the start, as eight hex digits
	tombPrefix      = "tomb/"  // followed by NAME@INCARNATION
	holdingPrefix   = "holding/"
	votePrefix      = "vote/" // followed by NAME@INCARNATION of the member to be removed
	nickPrefix      = "nick/"
	usersPrefix     = "users/"    // followed by a local address that other peers use too
	borrowedPrefix  = "borrowed/" // followed by the number, a slash and the address that it stands for
	accountPrefix   = "account/"  // followed by the borrower
	rolePrefix      = "role/"
	keyReservations = "estates"
	keyLeases       = "leases"
	keySightings    = "sightings"
)

var errSaved = errors.New("damaged")

// Saved collects the records of Save effects for the next start.
type Saved struct {
	meta         *SavedMeta
	entries      []Entry
	tombs        map[Member]Member
	holdings     []Holding
	borrowed     []Holding
	accounts     []*WireLoans
	leases       map[place]lease
	clocks       map[peer.Name]clock
	sightings    map[peer.Name]int64
	marks        map[peer.Name]mark
	votes        []*WireVote
	nicks        map[peer.Name]string
	holders      map[string]holderInfo
	users        map[uint32][]user
	reservations []Entry
	keys         []string
}

// Restore adds one saved record to s. It ignores unknown keys. For an unreadable value it returns an error and restores nothing.
func (s *Saved) Restore(key string, value []byte) error {
	if s.keys == nil {
		s.tombs, s.nicks = map[Member]Member{}, map[peer.Name]string{}
		s.holders, s.users = map[string]holderInfo{}, map[uint32][]user{}
		s.marks = map[peer.Name]mark{}
	}
	s.keys = append(s.keys, key)
	var err error
	switch prefix, name, _ := strings.Cut(key, "/"); prefix + "/" {
	case keyMeta + "/":
		meta := &SavedMeta{}
		if err = proto.Unmarshal(value, meta); err == nil {
			s.meta = meta
		}
	case entryPrefix, tombPrefix:
		var d Delta
		d, err = unmarshalDelta(value)
		s.entries = append(s.entries, d.Entries...)
		maps.Copy(s.tombs, d.Tombs)
	case holdingPrefix:
		err = s.restoreHolding(&s.holdings, name, value)
	case borrowedPrefix:
		number, _, _ := strings.Cut(name, "/")
		err = s.restoreHolding(&s.borrowed, number, value)
	case accountPrefix:
		err = s.restoreAccount(value)
	case keyLeases + "/":
		err = s.restoreLeases(value)
	case keySightings + "/":
		err = s.restoreSightings(value)
	case rolePrefix:
		err = s.restoreMark(value)
	case usersPrefix:
		err = s.restoreUsers(name, value)
	case keyReservations + "/":
		var d Delta
		d, err = unmarshalDelta(value)
		s.reservations = d.Entries
	case votePrefix:
		v := &WireVote{}
		if err = proto.Unmarshal(value, v); err == nil {
			s.votes = append(s.votes, v)
		}
	case nickPrefix:
		var n peer.Name
		if n, err = peer.ParseName(name); err == nil {
			s.nicks[n] = spelling.Printable(string(value), maxNick, spelling.Marked)
		}
	}
	if err != nil {
		return fmt.Errorf("restore %s: %w", key, err)
	}
	return nil
}

func unmarshalDelta(value []byte) (Delta, error) {
	w := &WireDelta{}
	if err := proto.Unmarshal(value, w); err != nil {
		return Delta{}, err
	}
	d, _, err := w.delta(netip.Prefix{})
	return d, err
}

func (s *Saved) restoreHolding(list *[]Holding, name string, value []byte) error {
	v := &SavedHolding{}
	if err := proto.Unmarshal(value, v); err != nil {
		return err
	}
	a, err := netip.ParseAddr(name)
	if err != nil {
		return err
	}
	p := netip.PrefixFrom(a, int(v.GetBits()))
	if !p.IsValid() || v.GetIdent() == "" || len(v.GetIdent()) > maxOwnerID {
		return errSaved
	}
	if v.GetContainer() {
		s.holders[v.GetIdent()] = holderInfo{spelling.Printable(v.GetName(), maxNick, spelling.Marked), int64(min(v.GetSince(), 1<<50))}
	}
	*list = append(*list, Holding{OwnerID: v.GetIdent(), CIDR: p, Container: v.GetContainer(), Chosen: v.GetChosen()})
	return nil
}

// DroppedRange returns the earlier range if New has dropped addresses because the range has changed, or "".
func (c *Core) DroppedRange() string { return c.dropped }

// restore loads the saved state, unless it belongs to another peer name or range.
func (c *Core) restore(s Saved) {
	r, name, why := c.matches(s)
	for n, nick := range s.nicks {
		if c.peers.nicks[n] == "" {
			c.peers.nicks[n] = nick
		}
	}
	if why != "" {
		c.event(LevelWarn, "dropping the saved address allocations: "+why, "was", name+" "+r, "is", c.cfg.Name.String()+" "+c.cfg.Range.String())
		if len(s.holdings)+len(s.borrowed) > 0 && r != c.cfg.Range.String() {
			c.dropped = r
		}
		for _, k := range s.keys {
			c.save(k, nil)
		}
	}
	if s.meta == nil || why != "" {
		c.saveMeta()
		return
	}
	c.self.Incarnation = max(s.meta.GetIncarnation(), 1)
	c.restoreRing(s)
	maps.Copy(c.holders, s.holders)
	for _, h := range s.holdings {
		c.held.put(h, false)
		if c.inRange(h.CIDR.Addr()) {
			c.space.add(toUint(h.CIDR.Addr()))
			if c.role() == roleEphemeral {
				c.toLoan(h)
			}
		}
	}
	for _, h := range s.borrowed {
		if !c.inRange(h.CIDR.Addr()) {
			continue
		}
		if _, held := c.held.like(h); !held {
			c.held.put(h, true)
		} else if !c.held.isBorrowed(h) { // a holding has replaced the loan
			c.save(borrowedKey(h), nil)
		}
	}
	maps.Copy(c.peers.marks, s.marks)
	c.restoreLedger(s.accounts)
	c.ledger.sightings = s.sightings
	maps.Copy(c.leases.of, s.leases)
	maps.Copy(c.leases.clocks, s.clocks)
	c.relist()
	for _, w := range s.votes {
		if gone, voter, v, err := w.parse(); err == nil && voter == c.cfg.Name {
			c.election(gone).joinVote(voter, v)
		}
	}
	if c.ring != nil {
		c.reservations = s.reservations
		c.ringChanged()
	}
	for a, users := range s.users {
		if c.space.owns(a) && c.space.held.has(a) {
			c.users[a] = users
		}
	}
}

// matches returns the range and peer name of the saved state. If the state cannot be used, why is the reason.
func (c *Core) matches(s Saved) (r, name, why string) {
	if s.meta == nil {
		if len(s.holdings)+len(s.entries) > 0 {
			return "", "", "its beginning is missing"
		}
		return "", "", ""
	}
	p, err := prefixOf(s.meta.GetRangeStart(), s.meta.GetRangeBits())
	n, nameErr := nameOf(s.meta.GetName())
	switch {
	case err != nil || nameErr != nil || s.meta.GetIncarnation() > maxIncarnation:
		why = "it is damaged"
	case n != c.cfg.Name:
		why = "it belongs to another peer name"
	case p != c.cfg.Range:
		why = "it belongs to another range"
	}
	return p.String(), n.String(), why
}

func (c *Core) restoreRing(s Saved) {
	seeds, err := namesOf(s.meta.GetSeeds())
	if len(seeds) == 0 || err != nil {
		return
	}
	r := emptyRing(Genesis{Range: c.cfg.Range, Seeds: seeds})
	if _, err := r.Merge(Delta{Genesis: r.genesis, Entries: s.entries, Tombs: s.tombs, Settled: s.meta.GetSettled()}); err != nil {
		c.event(LevelWarn, "dropping a damaged part of the saved address allocations", "err", err.Error())
		return
	}
	c.ring = r
}

func (c *Core) save(key string, value []byte) {
	c.out.Save = append(c.out.Save, Save{Key: key, Value: value})
}

func (c *Core) saveMeta() {
	m := &SavedMeta{
		Name: c.cfg.Name[:], RangeStart: c.space.ranges.first, RangeBits: uint32(c.cfg.Range.Bits()), Incarnation: c.self.Incarnation,
	}
	if c.ring != nil {
		for _, s := range c.ring.genesis.Seeds {
			m.Seeds = append(m.Seeds, s[:])
		}
		m.Settled = c.ring.settled
	}
	c.save(keyMeta, marshal(m))
}

func (c *Core) saveDelta(d Delta) {
	for _, e := range d.Entries {
		c.save(entryKey(e.Start), marshal(Delta{Entries: []Entry{e}}.wire(nil)))
	}
	for gone, successor := range d.Tombs {
		c.save(tombPrefix+gone.String(), marshal(Delta{Tombs: map[Member]Member{gone: successor}}.wire(nil)))
	}
	if len(d.Settled) > 0 {
		c.saveMeta()
	}
}

// unsaveRing deletes the saved entries and tombstones of the current ring.
func (c *Core) unsaveRing() {
	for _, e := range c.ring.entries {
		c.save(entryKey(e.Start), nil)
	}
	for gone := range c.ring.tombs {
		c.save(tombPrefix+gone.String(), nil)
	}
}

func (c *Core) holdingKey(h Holding) string {
	if c.held.isBorrowed(h) {
		return borrowedKey(h)
	}
	return holdingPrefix + h.CIDR.Addr().String()
}

func borrowedKey(h Holding) string {
	address, _ := standsFor(h.OwnerID).MarshalText() // never fails
	return fmt.Sprintf("%s%s/%s", borrowedPrefix, h.CIDR.Addr(), address)
}

func (c *Core) saveHolding(h Holding) {
	c.save(c.holdingKey(h), marshal(&SavedHolding{
		Ident: h.OwnerID, Bits: uint32(h.CIDR.Bits()), Container: h.Container, Chosen: h.Chosen,
		Since: uint64(c.holders[h.OwnerID].since), Name: c.holders[h.OwnerID].name,
	}))
}

func entryKey(start uint32) string { return fmt.Sprintf("%s%08x", entryPrefix, start) }
