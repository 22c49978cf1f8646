package addresses

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math/bits"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// Only the owner of a ticket can grant it, so a host that is alone can use no others. Stock therefore acquires tickets in advance. It
// moves their ownership in the ring and holds none, so any host can still claim them, and all hosts see the same owner.

const (
	// lowStock is the number of addresses that are acquired for Docker's own allocator, which takes the lowest that is free on its host.
	lowStock = 32
	// A host keeps 1/shareOf of a subnet free, but at most shareStock addresses. A busy one keeps half as many as it uses.
	shareOf    = 64
	shareStock = 8
	// Each of two hosts may have to stand in for the other, and keeps 1/pairOf free, but at most pairStock. Each further host halves that.
	pairOf    = 4
	pairStock = 16
	// largeRing is the size of a ring from which hosts take no stock. Its entries are never deleted.
	largeRing = 1 << 16
	// Hosts take no stock once absent ones own all but 1/spared of a subnet, so that steady turnover cannot use it up.
	spared = 4
	// denseStride is the distance of tickets up to which the addresses between them are acquired too. That keeps the ring small.
	denseStride = 16
	// surveyed limits the addresses of a subnet whose owners are looked up.
	surveyedBits = 16
	surveyed     = 1 << surveyedBits
	// The pause after an incomplete round doubles from stockRetry to stockInterval, which is the pause after a complete one.
	stockRetry    = time.Second
	stockInterval = time.Minute
)

var errOwnerAway = errors.New("the host that owns it is not reachable")

// NetworkList is the list of networks that all hosts agree on.
type NetworkList interface {
	List() networks.List
	// Watch returns a channel that is signalled when List changes.
	Watch() (changed <-chan struct{}, stop func())
}

// stock is the state of Subnets.Stock.
type stock struct {
	once sync.Once
	wake chan struct{}

	mu  sync.Mutex
	low []netip.Prefix // the addresses that Docker's allocator takes first on this host

	taken sync.Map // the subnets in which an address was taken since the last round

	stocked map[netip.Prefix]bool // the subnets that need no survey before stockInterval is over, or an address is taken
	asked   map[netip.Addr]bool   // of low; each is requested once, so that hosts do not take it from each other forever
}

func (k *stock) changed() chan struct{} {
	k.once.Do(func() { k.wake = make(chan struct{}, 1) })
	return k.wake
}

func (k *stock) lowAddresses() []netip.Prefix {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.low
}

// StockLow sets the networks in which Docker's own allocator chooses the addresses on this host.
func (s *Subnets) StockLow(in networks.List) {
	var list []netip.Prefix
	for _, n := range in {
		list = append(list, lowOf(n)...)
	}
	k := &s.stock
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.Equal(k.low, list) {
		k.low = list
		queue.Wake(k.changed())
	}
}

// lowOf returns the addresses that Docker's own allocator takes first in a network. It leaves half of a small subnet to other hosts.
func lowOf(net networks.Network) (list []netip.Prefix) {
	reserved := slices.Collect(maps.Values(net.Reserved))
	for _, s := range net.Subnets() {
		part := cmp.Or(s.Range, s.Prefix).Masked()
		left := min(lowStock, 1<<min(part.Addr().BitLen()-part.Bits(), 16)/2)
		for a := part.Addr(); left > 0 && part.Contains(a); a = a.Next() {
			if !slices.Contains(reserved, a) && a != s.Gateway && a != s.Prefix.Masked().Addr() {
				list = append(list, netip.PrefixFrom(a, s.Prefix.Bits()))
				left--
			}
		}
	}
	return list
}

// AddStocked adds the tickets that Docker's own allocator will need to a set. The allocator should choose them last.
func (s *Subnets) AddStocked(set map[netip.Addr]bool) {
	for _, p := range s.stock.lowAddresses() {
		set[ipam.Ticket(s.Range, p, 0)] = true
	}
}

// LacksLow reports whether an unreachable host owns one of the addresses that Docker's own allocator takes first in a network.
func (s *Subnets) LacksLow(n networks.Network) bool {
	return slices.ContainsFunc(lowOf(n), func(p netip.Prefix) bool {
		_, away := s.Addresses.Owner(tickets{p.Masked(), s.Range}.of(p.Addr()))
		return away
	})
}

// Stock acquires the addresses with which this host can start containers in the catalogue's networks alone. It runs until ctx ends, and
// must be called only once.
func (s *Subnets) Stock(ctx context.Context, c NetworkList) error {
	changed, stop := c.Watch()
	defer stop()
	next := time.NewTimer(stockInterval)
	defer next.Stop()
	for pause := stockRetry; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-s.stock.changed():
		case <-next.C:
			clear(s.stock.stocked)
		}
		if err := s.restock(ctx, c.List()); err != nil {
			s.Log.Debug("cannot acquire addresses in advance; trying again", "err", err)
			next.Reset(pause)
			pause = min(2*pause, stockInterval)
		} else {
			next.Reset(stockInterval)
			pause = stockRetry
		}
	}
}

// restock is one round of Stock.
func (s *Subnets) restock(ctx context.Context, all networks.List) error {
	if len(all) == 0 {
		return nil
	}
	if s.stock.stocked == nil {
		s.stock.stocked = map[netip.Prefix]bool{}
		s.stock.asked = map[netip.Addr]bool{}
	}
	s.Addresses.RefreshKept(ctx) // or other hosts could take the addresses of a new network that are this host's already
	if err := briefly(ctx, s.Addresses.Prime); err != nil {
		return err
	}
	errs := []error{s.stockSubnet(ctx, s.Range, s.Range)}
	for _, c := range all {
		for _, sub := range c.Subnets() {
			if !c.Swarm() && c.Fault == "" {
				errs = append(errs, s.stockSubnet(ctx, sub.Prefix, cmp.Or(sub.Range, sub.Prefix)))
			}
		}
	}
	var got []netip.Prefix
	for _, p := range s.stock.lowAddresses() {
		acquired, err := s.stockAddress(ctx, p)
		if acquired && !slices.Contains(got, p.Masked()) {
			got = append(got, p.Masked())
		}
		errs = append(errs, err)
		if err != nil && !errors.Is(err, errOwnerAway) { // the others would wait as long
			break
		}
	}
	for _, subnet := range got {
		s.Log.Info("acquired the addresses that Docker chooses first", "subnet", subnet)
	}
	return cmp.Or(errs...)
}

// stockSubnet calls stockShare for a part of a subnet, unless nothing has changed.
func (s *Subnets) stockSubnet(ctx context.Context, subnet, part netip.Prefix) error {
	if _, taken := s.stock.taken.LoadAndDelete(subnet); !taken && s.stock.stocked[part] {
		return nil
	}
	err := s.stockShare(ctx, request{tickets: tickets{subnet, s.Range}, part: part})
	s.stock.stocked[part] = err == nil
	return err
}

// stockShare acquires tickets of t.part, if this host has too few.
func (s *Subnets) stockShare(ctx context.Context, t request) error {
	switch large := hostBits(t.part) > surveyedBits; {
	case large && t.own():
		return briefly(ctx, func(ctx context.Context) error { return s.Addresses.Acquire(ctx, t.part) })
	case large && t.part.Addr().Is6(): // any share of the range has tickets of it
		return nil
	case len(s.Addresses.View().Segments) >= largeRing:
		return nil
	}
	holdings, err := s.Addresses.Holdings(ctx)
	if err != nil {
		return err
	}
	used := map[netip.Addr]bool{}
	for _, h := range holdings {
		if a := h.Address().Addr(); t.part.Contains(a) {
			used[a] = true
		}
	}
	asked := map[netip.Addr]bool{}
	for range 2 * pairStock { // a ticket may be in use
		wanted, err := s.survey(t, used, asked)
		if len(wanted) == 0 {
			if err == nil && len(asked) > 0 {
				s.Log.Info("acquired a share of a network's addresses", "subnet", t.subnet)
			}
			return err
		}
		asked[wanted[0]] = true
		if err := briefly(ctx, func(ctx context.Context) error { return s.Addresses.Stock(ctx, wanted[0], t.blocks(wanted)) }); err != nil {
			return err
		}
	}
	return nil
}

// survey returns the tickets of t.part that this host should acquire. They are the highest of the reachable host that has most, and leave
// it more than this one has, so that no two hosts take them from each other forever.
func (s *Subnets) survey(t request, used, asked map[netip.Addr]bool) ([]netip.Addr, error) {
	size := 1 << min(hostBits(t.part), surveyedBits, hostBits(t.span))
	ring := s.Addresses.View()
	lacking := max(min(size/shareOf, shareStock), min(size/pairOf, pairStock)>>max(ring.Owners-2, 0), len(used)/2, 1)
	var own, absent int
	var richest peer.Name
	theirs := map[peer.Name][]netip.Addr{}
	for i := size - 1; i >= 0 && lacking > 0; i-- {
		a := nth(t.part, uint32(i))
		ticket := t.of(a)
		switch self, away := s.Addresses.Owner(ticket); {
		case !t.usable(a) || !t.span.Contains(ticket):
		case away:
			absent++
		case self:
			own++
			if !used[a] && !s.withheld(a) {
				lacking--
			}
		case !asked[ticket]:
			part, _ := ring.SegmentAt(ticket)
			owner := part.Owner
			theirs[owner] = append(theirs[owner], ticket)
			if len(theirs[owner]) > len(theirs[richest]) {
				richest = owner
			}
		}
	}
	if lacking > 0 && size-absent-own <= size/spared+2 && absent > 0 {
		return nil, errOwnerAway
	}
	return theirs[richest][:min(lacking, max(len(theirs[richest])-own, 0)/2)], nil
}

// blocks returns the parts of the range to acquire for some tickets.
func (t tickets) blocks(list []netip.Addr) (all []netip.Prefix) {
	length := 32
	if t.subnet.Addr().Is4() && !t.own() && t.stride() <= denseStride {
		length -= bits.TrailingZeros32(t.stride())
	}
	for _, ticket := range list {
		all = append(all, netip.PrefixFrom(ticket, length).Masked())
	}
	return all
}

// stockAddress acquires the ticket of an address. It reports whether it has asked another host.
func (s *Subnets) stockAddress(ctx context.Context, p netip.Prefix) (acquired bool, err error) {
	ticket := ipam.Ticket(s.Range, p, 0)
	switch self, away := s.Addresses.Owner(ticket); {
	case self || s.stock.asked[ticket]:
		return false, nil
	case away:
		return false, errOwnerAway
	}
	err = briefly(ctx, func(ctx context.Context) error { return s.Addresses.Stock(ctx, ticket, nil) })
	s.stock.asked[ticket] = err == nil
	return err == nil, err
}

// briefly calls the allocator with a time limit. It is no error if another host uses the address.
func briefly(ctx context.Context, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	err := call(ctx)
	if _, taken := errors.AsType[*api.TakenError](err); taken {
		return nil
	}
	return err
}
