package enginenets

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/ipam"
)

const (
	// holderPrefix begins what the allocator knows the holders of engines' addresses by.
	holderPrefix = "docker:"
	// pluginMark distinguishes the holders of CNI and netavark from Docker's. The previous release reads it too.
	pluginMark = "#plugin-"
	// startTime is how long it may take from the request of an address until a container has it.
	startTime = time.Minute
	// undoTime is for giving back what came too late.
	undoTime = 5 * time.Second
	// takeTime bounds the wait for an address, so that the reason reaches dockerd in time.
	takeTime = 4 * time.Second
)

// Subnets gives out addresses of any subnet, each to one holder on the whole network. All methods may be called concurrently.
type Subnets struct {
	Range     netip.Prefix // that tickets are of
	Addresses Addresses
	Reserved  func(netip.Addr) bool // reports whether a network keeps an address from containers
	Log       *slog.Logger

	picking sync.Mutex // one choice of a ticket at a time

	mu    sync.Mutex
	asked map[string]time.Time // since when an address is promised, by key; not there: an earlier daemon gave it
}

// newHolder returns an ident for the allocator. With a ticket it names the address, by which hosts of all releases know that it is in use.
func (t request) newHolder(address string) string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails, crypto/rand
	if t.driver == ports.Plugin {
		return fmt.Sprintf("%s%s%s%x", holderPrefix, address, pluginMark, b)
	}
	return fmt.Sprintf("%s%s#%x", holderPrefix, address, b)
}

// request is one call of Take.
type request struct {
	tickets
	driver ports.Driver
	part   netip.Prefix
}

// called is the address that a holding is for, in the form of key.
func called(h ipam.Holding) string {
	address, _, _ := strings.Cut(strings.TrimPrefix(h.Ident, holderPrefix), "#")
	return cmp.Or(address, h.CIDR.Addr().String())
}

// key names an address among all subnets.
func (t tickets) key(a netip.Addr) string {
	if t.own() {
		return a.String()
	}
	return netip.PrefixFrom(a, t.subnet.Bits()).String()
}

// RequestAddress implements plugin.Driver.
func (n *Nets) RequestAddress(ctx context.Context, id string, want netip.Addr) (netip.Prefix, error) {
	p, err := parsePool(id)
	if err != nil {
		return netip.Prefix{}, err
	}
	if n.cfg.Subnets.Reserved(want) { // every host's dockerd asks for it when it makes the network; CreateEndpoint refuses it
		return netip.PrefixFrom(want, p.subnet.Bits()), nil
	}
	ctx, cancel := context.WithTimeout(ctx, takeTime)
	defer cancel()
	return n.cfg.Subnets.Take(ctx, ports.Docker, p.subnet, p.part, want)
}

// Take gets an address of a subnet: want if that is valid, otherwise one of part, or of the whole subnet if part is not valid either.
func (s *Subnets) Take(ctx context.Context, d ports.Driver, subnet, part netip.Prefix, want netip.Addr) (netip.Prefix, error) {
	p := pool{subnet.Masked(), cmp.Or(part, subnet).Masked()}
	if want.IsValid() && !p.subnet.Contains(want) {
		return netip.Prefix{}, fmt.Errorf("the address %s is not within the network's subnet %s", want, p.subnet)
	}
	t := request{tickets{p.subnet, s.Range}, d, p.part}
	var got netip.Addr
	var err error
	switch {
	case s.Reserved(want):
		err = fmt.Errorf("the address %s is reserved in its network (--aux-address): choose another one", want)
	case want.IsValid():
		got, err = want, s.claim(ctx, t, want)
	case p.subnet.Addr().Is6():
		got, err = s.pick6(ctx, t)
	case t.own():
		got, err = s.allocate(ctx, t)
	default:
		got, err = s.pick(ctx, t)
	}
	if err != nil && ctx.Err() != nil {
		what := "there is no address yet"
		if want.IsValid() {
			what = fmt.Sprintf("the address %s cannot be had now", want)
		}
		const remedy = "see 'weave status ipam': connect the missing hosts, or run 'weave rmpeer' for those that are gone for good"
		err = &api.StatusError{Code: http.StatusServiceUnavailable, Text: fmt.Sprintf("%s: %v; %s", what, err, remedy)}
	}
	return netip.PrefixFrom(got, p.subnet.Bits()), err
}

// pick6 chooses an IPv6 address, at random: none is given twice then. It has a ticket as well, so that nobody can ask for it, if this host
// has one left.
func (s *Subnets) pick6(ctx context.Context, t request) (netip.Addr, error) {
	var a netip.Addr
	for range 4 * tries {
		b, random := t.part.Masked().Addr().As16(), [16]byte{}
		_, _ = rand.Read(random[:]) // never fails, crypto/rand
		for i := t.part.Bits(); i < 128; i++ {
			b[i/8] |= random[i/8] & (0x80 >> (i % 8))
		}
		a = netip.AddrFrom16(b)
		if self, _ := s.Addresses.Owner(t.of(a)); self && s.claim(ctx, t, a) == nil {
			return a, nil
		}
	}
	return a, ctx.Err()
}

// allocate has the allocator choose: the subnet is of its range.
func (s *Subnets) allocate(ctx context.Context, t request) (netip.Addr, error) {
	holder := t.newHolder("")
	got, err := s.Addresses.AllocateFor(ctx, holder, t.part, false)
	if err != nil {
		return netip.Addr{}, err
	}
	return got.Addr(), s.promise(ctx, holder, got.Addr(), got.Addr().String())
}

// tries is how many tickets of an address are asked for.
const tries = 8

var errInUse = errors.New("in use")

// claim takes an address that somebody chose.
func (s *Subnets) claim(ctx context.Context, t request, a netip.Addr) error {
	key, holder := t.key(a), t.newHolder("")
	if !t.own() {
		holder = t.newHolder(key)
	}
	for after := range uint32(tries) {
		ticket := t.try(a, after)
		err := s.Addresses.ClaimFor(ctx, holder, netip.PrefixFrom(ticket, t.span.Bits()), false, false)
		switch {
		case err == nil:
			return s.promise(ctx, holder, ticket, key)
		case ctx.Err() != nil:
			return err
		case strings.Contains(err.Error(), holderPrefix+key+"#"): // whose ticket the error is about, which would tell a user nothing
			return fmt.Errorf("the address %s is %w, by another container of the network", a, errInUse)
		case !strings.Contains(err.Error(), "owned by") || strings.HasSuffix(err.Error(), "not reachable"): // the ticket may be free
			return err
		case t.own() || after == tries-1:
			return fmt.Errorf("the address %s is %w (%w)", a, errInUse, err)
		}
	}
	return nil
}

// promise notes that an address is an engine's; if the engine does not wait any more it is given back.
func (s *Subnets) promise(ctx context.Context, holder string, ticket netip.Addr, key string) error {
	if ctx.Err() != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTime)
		defer cancel()
		return errors.Join(ctx.Err(), s.Addresses.Free(undo, holder, ticket))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.asked == nil {
		s.asked = map[string]time.Time{}
	}
	s.asked[key] = time.Now()
	return nil
}

// pick chooses an address whose ticket this host owns, or else asks the other hosts for one, the reachable ones first. It goes up from the middle
// of the subnet and then down from there: people choose low addresses, and so does Docker where it gives them out itself.
func (s *Subnets) pick(ctx context.Context, t request) (netip.Addr, error) {
	s.picking.Lock()
	defer s.picking.Unlock()
	all, err := s.Addresses.Holdings(ctx)
	if err != nil {
		return netip.Addr{}, err
	}
	held := make(map[netip.Addr]bool, len(all))
	for _, h := range all {
		held[h.CIDR.Addr()] = true
	}
	var others, unreachable []netip.Addr
	for i := range max(t.count(), 2) - 2 { // without the first and the broadcast address
		a := t.at(t.count()/2 + 1 + i)
		if i+2 >= t.count()/2 {
			a = t.at(t.count() - 2 - i)
		}
		switch self, away := s.Addresses.Owner(t.of(a)); {
		case !t.part.Contains(a):
		case away:
			unreachable = append(unreachable, a)
		case !self:
			others = append(others, a)
		case !held[t.of(a)] && !s.Reserved(a):
			if err := s.claim(ctx, t, a); !errors.Is(err, errInUse) {
				return a, err
			}
		}
	}
	// Each owner has given out its first addresses, so a random one is more likely to be free.
	mathrand.Shuffle(len(others)/2, func(i, j int) { others[i], others[j] = others[j], others[i] })
	for _, a := range append(others, unreachable...) {
		if s.Reserved(a) {
			continue
		}
		if err := s.claim(ctx, t, a); !errors.Is(err, errInUse) {
			return a, err
		}
	}
	return netip.Addr{}, fmt.Errorf("all addresses of %s are in use", t.part)
}

// ReleaseAddress implements plugin.Driver. An address that nobody has is no error: dockerd says so more than once after a crash.
func (n *Nets) ReleaseAddress(ctx context.Context, id string, a netip.Addr) error {
	p, err := parsePool(id)
	if err != nil || a == p.subnet.Addr() { // which is what Docker was told of the gateway that there is not
		return err
	}
	ofDocker := func(holder string) bool { return !strings.Contains(holder, pluginMark) } // a plugin may have it by now
	return n.cfg.Subnets.freeIf(ctx, ofDocker, netip.PrefixFrom(a, p.subnet.Bits()))
}

// Free releases addresses that Take returned, even if ctx has ended. It ignores others.
func (s *Subnets) Free(ctx context.Context, list ...netip.Prefix) error {
	return s.freeIf(ctx, func(string) bool { return true }, list...)
}

// freeIf is like Free, but only for addresses whose holder matches.
func (s *Subnets) freeIf(ctx context.Context, match func(holder string) bool, list ...netip.Prefix) error {
	if s == nil || len(list) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTime)
	defer cancel()
	held, err := s.held(ctx)
	for _, p := range list {
		if h, ok := held[s.key(p)]; ok && match(h.Ident) {
			err = errors.Join(err, s.free(ctx, h))
		}
	}
	return err
}

func (s *Subnets) free(ctx context.Context, h ipam.Holding) error {
	s.mu.Lock()
	delete(s.asked, called(h))
	s.mu.Unlock()
	return s.Addresses.Free(ctx, h.Ident, h.CIDR.Addr())
}

// promised reports whether this daemon has given out an address.
func (s *Subnets) promised(p netip.Prefix) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.asked[s.key(p)].IsZero()
}

// held lists what our holders have, by key.
func (s *Subnets) held(ctx context.Context) (map[string]ipam.Holding, error) {
	all, err := s.Addresses.Holdings(ctx)
	if err != nil {
		return nil, err
	}
	out := map[string]ipam.Holding{}
	for _, h := range all {
		if strings.HasPrefix(h.Ident, holderPrefix) {
			out[called(h)] = h
		}
	}
	return out, nil
}

// Settle frees the addresses that are not used, but for those that were taken a moment ago.
func (s *Subnets) Settle(ctx context.Context, inUse func() []netip.Prefix) error {
	held, err := s.held(ctx)
	if err != nil {
		return err
	}
	used := map[string]bool{}
	for _, p := range inUse() { // after held: what was taken since is not there
		used[s.key(p)] = true
	}
	s.mu.Lock()
	for key, since := range s.asked {
		used[key] = used[key] || time.Since(since) < startTime
	}
	s.mu.Unlock()
	for key, h := range held {
		if used[key] {
			continue
		}
		s.Log.Info("an address of a container that has gone is free again", "address", key)
		if err := s.free(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

// key is that of an endpoint's address.
func (s *Subnets) key(p netip.Prefix) string {
	return tickets{p.Masked(), s.Range}.key(p.Addr())
}
