package networks

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

// Limits of the stored state.
const (
	maxRecords  = 1 << 14             // removed ones included
	keepRemoved = 90 * 24 * time.Hour // a host that was away for longer may restore a removed network
	maxKnown    = 3 * maxRecords      // records and uses of one origin
)

// Times.
const (
	linger     = 2 * time.Minute // how long the containers of an unreachable host still count at least
	sweepDelay = 4 * time.Second // average delay after a change
)

// Core is one host's copy of the catalogue.
type Core struct {
	cfg     Config
	rand    *rand.Rand
	log     *gossip.Log[key, *item]
	records map[string]*record // by ID
	peers   map[peer.Name]Peer
	carried peer.Carried
	gone    []peer.Name
	ending  []string // IDs of the dismissed networks that have lost their last wish since the last sweep

	hostLocals map[peer.Name][]Local    // the entries with localsKey
	occupants  map[peer.Name][]Occupant // the entries with occupantsKey
	recalled   map[peer.Name]bool       // the hosts of Recall, until they have listed their entries
	receipts   receipts

	now     time.Time
	sweepAt time.Time // zero: nothing has changed
	changed bool      // the view must be published again
	own     []entry   // to be added to this host's log
	fx      Effects
}

// key identifies a log entry: a network's record, or a host's use of the network.
type key struct {
	id  string
	use bool
}

// item is the value of a log entry: a record, the number of containers that a host has in a network, or a host's local subnets or occupants.
type item struct {
	*record
	containers int
	locals     []Local
	occupants  []Occupant
	recalled   bool // the number of containers is from Recall
}

type entry = gossip.Entry[key, *item]

func (i *item) equal(o *item) bool {
	return i.containers == o.containers && slices.Equal(i.locals, o.locals) && slices.Equal(i.occupants, o.occupants) &&
		i.recalled == o.recalled && (i.record == nil || i.data == o.data)
}

func (i *item) size() int {
	if i.record == nil {
		return 80 + len(i.locals)*(50+maxUser) + len(i.occupants)*40
	}
	return 80 + len(i.data)
}

// New returns an empty Core. Calls of Restore must precede the first Step.
func New(cfg Config) *Core {
	cfg.Nickname = strings.ToValidUTF8(cfg.Nickname[:min(len(cfg.Nickname), MaxName)], "")
	r := rand.New(cfg.Rand)
	return &Core{
		cfg: cfg, rand: r, records: map[string]*record{}, hostLocals: map[peer.Name][]Local{}, occupants: map[peer.Name][]Occupant{}, changed: true,
		receipts: receipts{confirmed: map[peer.Name][]Occupant{}},
		log: gossip.New[key](gossip.Config[*item]{
			Name: cfg.Name, Incarnation: cfg.Incarnation, Rand: r, HashFactor: 31, Linger: linger, Hurry: true,
			Size: (*item).size, Equal: (*item).equal, MaxEntries: maxKnown, MaxBytes: maxRecords * MaxBytes,
		}),
	}
}

// Restore loads the Value of a Save.
func (c *Core) Restore(value []byte) error {
	r, err := restore(value)
	if err == nil {
		c.records[r.ID] = r
	}
	return err
}

// Step processes one input and returns its effects. now must not decrease between calls.
func (c *Core) Step(now time.Time, in Input) Effects {
	c.now = now
	var update gossip.Input[key, *item]
	switch in := in.(type) {
	case Tick:
	case Create:
		c.fx.Reply = c.create(in)
	case Remove:
		c.fx.Reply = c.remove(in)
	case Want:
		c.want(c.find(in.ID), in.Engine, in.Wants)
		c.fx.Reply = &Reply{}
	case Yield:
		c.fx.Reply = c.yield(in)
	case Use:
		if idText.MatchString(in.ID) { // an invalid ID would make peers reject this host's messages
			c.own = append(c.own, entry{Key: key{in.ID, true}, Value: &item{containers: in.Containers}, Removed: in.Containers <= 0})
		}
	case Locals:
		list := Reduce(in.List)
		c.own = append(c.own, entry{Key: localsKey, Value: &item{containers: min(len(list), 1), locals: list}, Removed: len(list) == 0})
	case Occupy:
		c.own = append(c.own, entry{Key: occupantsKey, Value: occupantsItem(in.List)})
	case Recall:
		c.recall(in)
	case Reachable:
		for n := range c.hostLocals { // the view has their nicknames
			c.changed = c.changed || c.peers[n].Nickname != in.Peers[n].Nickname
		}
		for n, p := range in.Peers {
			if was, reachable := c.peers[n]; !reachable || was.Incarnation != p.Incarnation {
				c.meet(n)
			}
		}
		c.peers = in.Peers
		c.pathsChanged()
		update.Reachable = make(map[peer.Name]uint64, len(in.Peers))
		for n, p := range in.Peers {
			update.Reachable[n] = p.Incarnation
		}
		c.sweepSoon()
	case Carried:
		update.Kept = map[peer.Name]bool{}
		maps.Copy(update.Kept, in.Peers)
		c.carried = in.Peers
		c.pathsChanged()
	case Gone:
		update.Gone = in.Peers
		c.gone = in.Peers
		c.sweepSoon()
	case Message:
		var err error
		if update.Message, err = gossip.Unmarshal(in.Data, readEntry); err != nil {
			c.log.Counters().Bad++
		}
		update.From = in.From
	default:
		panic(fmt.Sprintf("networks: unknown input %T", in))
	}
	c.step(update)
	if c.recalled[update.From] && c.log.Listed(update.From) {
		delete(c.recalled, update.From)
		c.changed = true
	}
	c.resolveSegments()
	c.sweep()
	if len(c.own) > 0 {
		c.step(gossip.Input[key, *item]{})
	}
	c.askForReceipts()
	if c.changed {
		c.changed, c.fx.Publish = false, c.view()
	}
	fx := c.fx
	c.fx = Effects{}
	return fx
}

// step passes an input and this host's new entries to the log, and applies the resulting changes.
func (c *Core) step(update gossip.Input[key, *item]) {
	update.Own, c.own = c.own, nil
	out := c.log.Step(c.now, update)
	for _, s := range out.Send {
		c.fx.Send = append(c.fx.Send, peer.SendMessage{To: s.To, Data: gossip.Marshal(s.Message, writeEntry)})
	}
	for _, ch := range out.Changes {
		if ch.Key == localsKey {
			if c.hostLocals[ch.Origin] = ch.Value.locals; ch.Removed {
				delete(c.hostLocals, ch.Origin)
			}
		}
		if ch.Key == occupantsKey {
			c.setOccupants(ch)
		}
		if ch.Key.use {
			c.changed = true
		} else if ch.Origin != c.cfg.Name {
			if !ch.Removed {
				c.merge(ch.Value.record)
			}
			c.sweepSoon()
		}
	}
	for _, r := range out.Confirmed {
		c.confirm(r)
	}
}

// Deadline returns the time by which the core needs a Tick, or zero if it needs none.
func (c *Core) Deadline() time.Time {
	at := c.log.Deadline()
	for _, t := range []time.Time{c.sweepAt, c.receipts.askAt} {
		if at.IsZero() || !t.IsZero() && t.Before(at) {
			at = t
		}
	}
	return at
}

// merge stores a record if it is newer than the known one, and reports whether it did.
func (c *Core) merge(r *record) bool {
	had := c.records[r.ID]
	switch {
	case had != nil && !r.newer(had), had == nil && c.expired(r):
		return false
	case had == nil && len(c.records) >= maxRecords && !c.evictFor(r):
		c.log.Counters().Bad++
		return false
	}
	c.records[r.ID] = r
	c.fx.Save = append(c.fx.Save, Save{r.ID, r.save()})
	c.changed = true
	switch {
	case r.Removed:
	case had != nil && had.Dismissed && !r.Dismissed: // a concurrent change has won
		c.announce(r.change(dismiss))
	case r.Dismissed && len(r.Wishes) == 0:
		c.ending = append(c.ending, r.ID)
		c.sweepAt = time.Time{} // hosts get the whole delay to repeat a wish that a concurrent change has dropped
		c.sweepSoon()
	}
	return true
}

func (c *Core) expired(r *record) bool {
	return r.Removed && c.now.Sub(r.removed) > keepRemoved
}

// announce merges a record that this host created or changed, and adds it to the log.
func (c *Core) announce(r *record) {
	if c.merge(r) && c.records[r.ID] == r {
		c.own = append(c.own, entry{Key: key{id: r.ID}, Value: &item{record: r}})
	}
}

func (c *Core) sweepSoon() {
	if c.sweepAt.IsZero() {
		c.sweepAt = c.now.Add(sweepDelay/2 + time.Duration(c.rand.Int64N(int64(sweepDelay))))
	}
}

// sweep removes the networks that have lost their last wish, drops expired records, and ensures that each other record is in the log of
// one reachable host.
func (c *Core) sweep() {
	if c.sweepAt.IsZero() || c.now.Before(c.sweepAt) {
		return
	}
	c.sweepAt = time.Time{}
	for _, id := range c.ending {
		if n := c.find(id); n != nil {
			c.removeUnwanted(n)
		}
	}
	c.ending = nil
	c.endWishesOfGone()
	kept := make(map[key]*item, len(c.records))
	for id, r := range c.records {
		if c.expired(r) {
			delete(c.records, id)
			c.fx.Save = append(c.fx.Save, Save{ID: id})
		} else {
			kept[key{id: id}] = &item{record: r}
		}
	}
	c.own = append(c.own, c.log.Adopt(kept, func(k key) bool { return k.use })...)
}

// uses returns the number of containers by network ID and host. A recalled number does not count in a removed network: its containers
// have probably gone since, and the network would take its segment and subnet back from its successor.
func (c *Core) uses() map[string]map[peer.Name]int {
	out := map[string]map[peer.Name]int{}
	for n := range c.log.Origins() {
		for k, v := range c.log.Entries(n) {
			if v.recalled && (c.records[k.id] == nil || c.records[k.id].Removed) {
				continue
			}
			if k.use && k != localsKey && k != occupantsKey {
				if out[k.id] == nil {
					out[k.id] = map[peer.Name]int{}
				}
				out[k.id][n] = v.containers
			}
		}
	}
	return out
}

// network is a live network. It has the oldest record, the aliases that hosts created before they met, and the containers and wishes of all.
type network struct {
	*record
	aliases []*record
	use     map[peer.Name]int
	wishes  map[string]string
}

// records returns the network's own record and its aliases.
func (n *network) records() []*record { return append([]*record{n.record}, n.aliases...) }

// absorb makes another network an alias of n.
func (n *network) absorb(o *network) {
	n.aliases = append(n.aliases, o.record)
	maps.Copy(n.wishes, o.wishes)
	for host, containers := range o.use {
		n.use[host] += containers
	}
}

// live returns the networks that are not removed or still have containers, the oldest first.
func (c *Core) live() []*network {
	uses := c.uses()
	var list []*record
	for id, r := range c.records {
		if !r.Removed || len(uses[id]) > 0 {
			list = append(list, r)
		}
	}
	slices.SortFunc(list, older)
	var out []*network
	named := map[string]*network{}
	for _, r := range list {
		n := &network{record: r, use: map[peer.Name]int{}, wishes: map[string]string{}}
		maps.Copy(n.use, uses[r.ID])
		if r.Removed {
			out = append(out, n)
			continue
		}
		maps.Copy(n.wishes, r.Wishes)
		first := cmp.Or(named[r.Name], n)
		named[r.Name] = first
		if first != n && first.same(&r.Network) {
			first.absorb(n)
			continue
		}
		out = append(out, n)
	}
	return slices.DeleteFunc(out, func(n *network) bool {
		successor := named[n.Name]
		if successor == nil || !successor.succeeds(&n.Network) {
			return false
		}
		successor.absorb(n)
		return true
	})
}

// resolveSegments renumbers each network whose segment belongs to an older one. Hosts that know the same networks choose the same number.
// Otherwise the newer record wins.
func (c *Core) resolveSegments() {
	if !c.changed {
		return
	}
	live := c.live()
	taken := segments(live)
	held := map[uint16]bool{}
	for _, r := range live {
		if !r.Shared && held[r.Segment] {
			segment := freeSegment(r.ID, taken)
			if segment == 0 {
				continue // all segments are taken
			}
			next := r.change(func(w *WireNetwork) { w.Segment = uint32(segment) })
			if _, ours := c.log.Own(key{id: r.ID}); ours {
				c.announce(next)
			} else {
				c.merge(next)
				c.sweepSoon()
			}
			r.record = next
			taken[segment] = true
		}
		held[r.Segment] = true
	}
}

// segments returns the segment numbers in use, including 0 for the default network.
func segments(live []*network) map[uint16]bool {
	out := map[uint16]bool{0: true}
	for _, n := range live {
		out[n.Segment] = true
	}
	return out
}

// freeSegment returns the first free segment from a position that is derived from text, or 0 if none is free.
func freeSegment(text string, taken map[uint16]bool) uint16 {
	first := gossip.Hash(31, []byte(text)) % LastSegment
	for i := range uint64(LastSegment) {
		if n := uint16(1 + (first+i)%LastSegment); !taken[n] {
			return n
		}
	}
	return 0
}

// view builds the View to publish.
func (c *Core) view() *View {
	v := &View{Hosts: c.locals()}
	live := c.live()
	for i, r := range live {
		s := r.Network
		s.Use = r.use
		s.Wishes = r.wishes
		for _, a := range r.aliases {
			s.Aliases = append(s.Aliases, a.ID)
		}
		if r.Removed {
			s.Fault = fmt.Sprintf("the network %q was removed on %s, and these containers are still in it: %s", r.Name, r.remover, c.describeUse(s.Use))
		} else {
			s.Winner, s.Fault = c.conflict(&r.Network, live[:i])
		}
		v.Networks = append(v.Networks, s)
	}
	c.compareOccupants(v)
	return v
}

// conflict returns why n cannot be used, or "". If the reason is one of others, winner is that network's ID.
func (c *Core) conflict(n *Network, others []*network) (winner, why string) {
	for _, o := range others {
		switch {
		case o.Name == n.Name && !o.Removed:
			return o.ID, fmt.Sprintf("there is another network %q, created earlier on %s", o.Name, o.Host)
		case overlap(n, &o.Network):
			return o.ID, fmt.Sprintf("the subnet %v overlaps %v of the network %q, created earlier on %s", n.Subnet, o.Subnet, o.Name, o.Host)
		}
	}
	return "", misfit(n, c.cfg.Range)
}

// misfit returns why n cannot be used beside the allocator's range, or "".
func misfit(n *Network, whole netip.Prefix) string {
	switch {
	case !whole.IsValid():
	case n.Shared && !within(n.Subnet, whole):
		return fmt.Sprintf("the subnet %v of a shared network should be part of %v, the address range of the default network", n.Subnet, whole)
	case !n.Shared && n.Subnet.Overlaps(whole):
		return fmt.Sprintf("the subnet %v overlaps %v, the address range of the default network", n.Subnet, whole)
	}
	return ""
}

// overlap reports whether the subnets of two networks overlap. Two shared networks may overlap, since they are on one Ethernet.
func overlap(a, b *Network) bool {
	return !(a.Shared && b.Shared) && (a.Subnet.Overlaps(b.Subnet) || a.Subnet6.IsValid() && b.Subnet6.IsValid() && a.Subnet6.Overlaps(b.Subnet6))
}

// describeUse lists the number of containers on each host, for error messages.
func (c *Core) describeUse(use map[peer.Name]int) string {
	var out []string
	for _, n := range slices.SortedFunc(maps.Keys(use), peer.Name.Compare) {
		out = append(out, fmt.Sprintf("%d on %s", use[n], c.nickname(n)))
	}
	return strings.Join(out, ", ")
}

// nickname returns what messages call a host.
func (c *Core) nickname(n peer.Name) string {
	if n == c.cfg.Name && c.cfg.Nickname != "" {
		return c.cfg.Nickname
	}
	return cmp.Or(c.peers[n].Nickname, n.String())
}

// Check returns an error for the first broken invariant.
func (c *Core) Check() error {
	for id, r := range c.records {
		if r.ID != id || r.check() != nil {
			return fmt.Errorf("networks: record %s is %+v", id, r)
		}
	}
	return c.log.Check()
}
