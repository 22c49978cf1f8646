package subnets

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime/networks"
)

// Only the owner of a ticket can grant it, so a host that is alone can use no others. Stock therefore acquires tickets in advance. It
// moves their ownership in the ring and holds none, so any host can still claim them, and hosts of all releases see the same owner.

const (
	// lowStock is the number of addresses that are acquired for Docker's own allocator, which takes the lowest that is free on its host.
	lowStock = 32
	// A host acquires a share of a subnet if it has less than 1/shareOf of it free, and fewer than shareStock addresses.
	shareOf    = 64
	shareStock = 16
	// surveyed limits the addresses of a subnet whose owners are looked up.
	surveyed = 1 << 14
	// The pause after an incomplete round doubles from stockRetry to stockInterval, which is the pause after a complete one.
	stockRetry    = time.Second
	stockInterval = time.Minute
)

var errOwnerAway = errors.New("the host that owns it is not reachable")

// Catalogue is the list of networks that all hosts agree on.
type Catalogue interface {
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

	// Each subnet and each ticket is requested once, so that hosts do not take the same addresses from each other forever.
	shared map[netip.Prefix]bool
	asked  map[netip.Addr]bool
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
				list, left = append(list, netip.PrefixFrom(a, s.Prefix.Bits())), left-1
			}
		}
	}
	return list
}

// AddStocked adds the tickets that Docker's own allocator will need to a set. The allocator should choose them last.
func (s *Subnets) AddStocked(set map[netip.Addr]bool) {
	for _, p := range s.stock.lowAddresses() {
		t := tickets{p.Masked(), s.Range}
		set[t.of(p.Addr())], set[t.try(p.Addr(), 1)] = true, true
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
func (s *Subnets) Stock(ctx context.Context, c Catalogue) error {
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
	if s.stock.shared == nil {
		s.stock.shared, s.stock.asked = map[netip.Prefix]bool{}, map[netip.Addr]bool{}
	}
	holdings, err := s.Addresses.Holdings(ctx)
	if err != nil {
		return err
	}
	held := make(map[netip.Addr]string, len(holdings))
	for _, h := range holdings {
		held[h.CIDR.Addr()] = keyOf(h)
	}
	var errs []error
	for _, c := range all {
		for _, sub := range c.Subnets() {
			if !c.Swarm() && c.Fault == "" {
				errs = append(errs, s.stockShare(ctx, request{tickets: tickets{sub.Prefix, s.Range}, part: cmp.Or(sub.Range, sub.Prefix)}, held))
			}
		}
	}
	var got []netip.Prefix
	for _, p := range s.stock.lowAddresses() {
		acquired, err := s.stockAddress(ctx, p, held)
		if acquired && !slices.Contains(got, p.Masked()) {
			got = append(got, p.Masked())
		}
		if errs = append(errs, err); err != nil && !errors.Is(err, errOwnerAway) { // the others would wait as long
			break
		}
	}
	for _, subnet := range got {
		s.Log.Info("acquired the addresses that Docker chooses first", "subnet", subnet)
	}
	return cmp.Or(errs...)
}

// stockShare acquires a share of the tickets of t.part, if this host has too few. held has the key for each ticket in use here.
func (s *Subnets) stockShare(ctx context.Context, t request, held map[netip.Addr]string) error {
	if s.stock.shared[t.part] || isSparse(t.part) {
		return nil
	}
	foreign, enough := s.survey(t, held)
	if enough {
		return nil
	}
	// The owner grants half of what it has free in a block, but is not asked if this host has a free address there. So the blocks shrink.
	for try := 0; try < tries && !enough; try++ {
		if len(foreign) == 0 {
			return errOwnerAway
		}
		length := t.spread() + try
		if length > ipam.MinSubnet || try == tries-1 {
			length = 32
		}
		if err := s.acquire(ctx, netip.PrefixFrom(foreign[rand.IntN(len(foreign))], length).Masked()); err != nil {
			return err
		}
		foreign, enough = s.survey(t, held)
	}
	s.stock.shared[t.part] = true
	s.Log.Info("acquired a share of a network's addresses", "subnet", t.subnet)
	return nil
}

// spread returns the prefix length of the block of the range that has all first tickets of t.part.
func (t request) spread() int {
	switch {
	case t.part.Addr().Is6():
		return t.span.Bits()
	case t.own():
		return max(t.part.Bits(), t.span.Bits())
	}
	return 32 - bits.TrailingZeros32(tickets{t.part, t.span}.count()*t.stride())
}

// survey reports whether this host owns enough free tickets of t.part. If not, it returns tickets of reachable hosts. It looks at a sample
// of a large subnet.
func (s *Subnets) survey(t request, held map[netip.Addr]string) (foreign []netip.Addr, enough bool) {
	size := uint32(1) << min(t.part.Addr().BitLen()-t.part.Bits(), 24)
	want := min(max(size/shareOf, 1), shareStock)
	for i := range min(size, surveyed) {
		b := t.part.Masked().Addr().AsSlice()
		last := b[len(b)-4:]
		binary.BigEndian.PutUint32(last, binary.BigEndian.Uint32(last)+i*leap%size)
		a, _ := netip.AddrFromSlice(b)
		switch self, away := s.Addresses.Owner(t.of(a)); {
		case away || a == t.subnet.Addr() || a.Is4() && !t.subnet.Contains(a.Next()):
		case !self:
			foreign = append(foreign, t.of(a))
		case held[t.of(a)] == "" && !s.withheld(a):
			if want--; want == 0 {
				return nil, true
			}
		}
	}
	return foreign, false
}

// stockAddress acquires the ticket that claim would use for an address, and adds it to held. It reports whether it came from another host.
func (s *Subnets) stockAddress(ctx context.Context, p netip.Prefix, held map[netip.Addr]string) (acquired bool, err error) {
	t := tickets{p.Masked(), s.Range}
	for after := range uint32(tries) {
		ticket, key := t.try(p.Addr(), after), t.key(p.Addr())
		if other := held[ticket]; other != "" && other != key {
			continue
		}
		self, away := s.Addresses.Owner(ticket)
		switch held[ticket] = key; {
		case self || s.stock.asked[ticket]:
			return false, nil
		case away:
			return false, errOwnerAway
		}
		if err := s.acquire(ctx, netip.PrefixFrom(ticket, 32)); err != nil {
			return false, err
		}
		s.stock.asked[ticket] = true
		return true, nil
	}
	return false, nil
}

// acquire asks for a part of the range. It is no error if another host uses the address.
func (s *Subnets) acquire(ctx context.Context, p netip.Prefix) error {
	ctx, cancel := context.WithTimeout(ctx, takeTimeout)
	defer cancel()
	err := s.Addresses.Acquire(ctx, p)
	if _, taken := errors.AsType[*api.TakenError](err); taken {
		return nil
	}
	return err
}
