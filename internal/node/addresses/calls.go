package addresses

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// Allocate implements api.AllocateAddress.
func (l *Allocator) Allocate(ctx context.Context, id string, subnet netip.Prefix) (netip.Prefix, error) {
	return l.AllocateFor(ctx, id, subnet, false)
}

// AllocateFor is like Allocate. If container is set, the address is released when the container ends.
func (l *Allocator) AllocateFor(ctx context.Context, id string, subnet netip.Prefix, container bool) (netip.Prefix, error) {
	if !subnet.IsValid() {
		subnet = l.Cfg.DefaultSubnet
	}
	if err := l.refuseOnClone(ctx, id, subnet.Contains); err != nil {
		return netip.Prefix{}, err
	}
	if err := l.awaitPods(ctx); err != nil {
		return netip.Prefix{}, err
	}
	l.Refresh(ctx)
	last := l.avoided()
	r, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input {
		return ipam.Allocate{ID: req, OwnerID: id, Subnet: subnet, Container: container, Anonymous: id == api.Anonymous, Last: last}
	})
	if err != nil {
		return netip.Prefix{}, err
	}
	return r.CIDRs[0], nil
}

// Claim implements api.ClaimAddress. It takes over a found address, which the caller may have put on an interface itself.
func (l *Allocator) Claim(ctx context.Context, id string, cidr netip.Prefix, assume bool) error {
	_, err := l.claim(ctx, ipam.Claim{OwnerID: id, CIDR: cidr, Assume: assume, From: l.found.holder(cidr.Addr())})
	return err
}

// ClaimFor is like Claim, but fails for a found address. If container is set, the address is released when the container ends.
func (l *Allocator) ClaimFor(ctx context.Context, id string, cidr netip.Prefix, assume, container bool) error {
	_, err := l.claim(ctx, ipam.Claim{OwnerID: id, CIDR: cidr, Container: container, Assume: assume})
	return err
}

// ClaimSpare is like ClaimFor, for a holder that would take another address as well. See ipam.Claim.Spare.
func (l *Allocator) ClaimSpare(ctx context.Context, id string, cidr netip.Prefix) error {
	_, err := l.claim(ctx, ipam.Claim{OwnerID: id, CIDR: cidr, Spare: true})
	return err
}

// RefreshKept tells the core if the addresses from OnChoose have changed. It does nothing on a nil Allocator.
func (l *Allocator) RefreshKept(ctx context.Context) {
	if l == nil {
		return
	}
	l.keeping.Lock()
	defer l.keeping.Unlock()
	if now := l.avoided(); !maps.Equal(now, l.kept) && l.Send(ctx, ipam.Keep{Addrs: now}) == nil {
		l.kept = now
	}
}

// claim completes a claim and submits it. It returns the local holder if the address is taken.
func (l *Allocator) claim(ctx context.Context, in ipam.Claim) (holder string, err error) {
	if l.Cfg.Range.Contains(in.CIDR.Addr()) {
		if err := l.refuseOnClone(ctx, in.OwnerID, func(a netip.Addr) bool { return a == in.CIDR.Addr() }); err != nil {
			return "", err
		}
	}
	if err := l.refuseReserved(ctx, in); err != nil {
		return "", err
	}
	r, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input {
		in.ID, in.Anonymous = req, in.OwnerID == api.Anonymous
		return in
	})
	return r.Holder, err
}

// refuseReserved returns the refusal of a subscriber to OnClaim. It spares tickets, and the addresses that are in use already.
func (l *Allocator) refuseReserved(ctx context.Context, in ipam.Claim) error {
	if in.Assume || (ipam.Holding{OwnerID: in.OwnerID, CIDR: in.CIDR}).Address() != in.CIDR {
		return nil
	}
	for _, check := range l.onClaim {
		refusal := check(in.CIDR.Addr())
		if refusal == nil {
			continue
		}
		held, err := l.Lookup(ctx, in.OwnerID, netip.PrefixFrom(in.CIDR.Addr(), in.CIDR.Addr().BitLen()))
		if len(held) == 0 {
			return cmp.Or(err, refusal)
		}
	}
	return nil
}

// Acquire makes this host the owner of a free address in p, without allocating it.
func (l *Allocator) Acquire(ctx context.Context, p netip.Prefix) error {
	_, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Acquire{ID: req, Prefix: p} })
	return err
}

// Stock is like Acquire for the address first. Its owner also grants what it has free in more.
func (l *Allocator) Stock(ctx context.Context, first netip.Addr, more []netip.Prefix) error {
	_, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Stock{ID: req, First: first, More: more} })
	return err
}

// Confirm has the borrowed addresses judged again, and waits for all reachable judges. View().Revoked is then current.
func (l *Allocator) Confirm(ctx context.Context) error {
	_, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Confirm{ID: req} })
	return err
}

// Revoked returns a channel for one reader. It is signalled after a view with revoked addresses is published.
func (l *Allocator) Revoked() <-chan struct{} { return l.revoked }

// refuseOnClone returns an error if this host is a clone of another, because its space belongs to the original. It allows a holder to
// request an address that it already has.
func (l *Allocator) refuseOnClone(ctx context.Context, id string, wanted func(netip.Addr) bool) error {
	v := l.mesh.View.Load()
	if v.CloneOf == "" {
		return nil
	}
	held, err := l.Lookup(ctx, id, netip.Prefix{})
	if err != nil || slices.ContainsFunc(held, func(p netip.Prefix) bool { return wanted(p.Addr()) }) {
		return err
	}
	return api.Invalid(v.CloneOf)
}

// Lookup implements api.LookupAddresses.
func (l *Allocator) Lookup(ctx context.Context, id string, subnet netip.Prefix) ([]netip.Prefix, error) {
	r, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Lookup{ID: req, OwnerID: id, Subnet: subnet} })
	return r.CIDRs, err
}

// Free implements api.FreeAddress.
func (l *Allocator) Free(ctx context.Context, id string, addr netip.Addr) error {
	if id == api.Anonymous && addr.IsValid() {
		id = addr.String()
	}
	l.RefreshKept(ctx)
	_, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Free{ID: req, OwnerID: id, Addr: addr} })
	return err
}

// Owned implements api.ListAddresses.
func (l *Allocator) Owned(ctx context.Context) ([]api.OwnedAddresses, error) {
	all, err := l.Holdings(ctx)
	slices.SortStableFunc(all, func(a, b ipam.Holding) int { return cmp.Compare(a.OwnerID, b.OwnerID) })
	var out []api.OwnedAddresses
	for i, h := range all {
		if i == 0 || h.OwnerID != all[i-1].OwnerID {
			out = append(out, api.OwnedAddresses{ContainerID: h.OwnerID})
		}
		last := &out[len(out)-1]
		last.Addrs = append(last.Addrs, h.CIDR.String())
	}
	return out, err
}

// Holdings returns all addresses in use on this host.
func (l *Allocator) Holdings(ctx context.Context) ([]ipam.Holding, error) {
	r, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.List{ID: req} })
	return r.Holdings, err
}

// Prime implements api.Prime.
func (l *Allocator) Prime(ctx context.Context) error {
	_, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Prime{ID: req} })
	return err
}

// removePeer implements api.RemovePeer.
func (l *Allocator) removePeer(ctx context.Context, q api.PeerRef) (api.Takeover, error) {
	r, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Remove{ID: req, Peer: q.Peer} })
	if err != nil {
		return api.Takeover{}, err
	}
	for _, f := range l.onRemove {
		f(ctx, q.Peer)
	}
	taken := api.Takeover{Addresses: uint64(r.Count)}
	if r.Count == 0 {
		taken.Warnings = api.Warnings{"no other peer called " + q.Peer + " owns addresses; 'weave status ipam' lists the owners"}
	}
	return taken, nil
}

// OnRemove subscribes to the removal of peers, which f gets by name or nickname. It must be called before Run.
func (l *Allocator) OnRemove(f func(ctx context.Context, peer string)) {
	l.onRemove = append(l.onRemove, f)
}

// handOver implements api.HandOver.
func (l *Allocator) handOver(ctx context.Context, _ api.None) error {
	if l.mesh.View.Load().CloneOf != "" {
		return nil // a clone's space belongs to the original
	}
	_, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.HandOver{ID: req} })
	return err
}

// repair implements api.RepairSpace.
func (l *Allocator) repair(ctx context.Context) (string, error) {
	r, err := l.ask(ctx, func(req ipam.ReqID) ipam.Input { return ipam.Repair{ID: req} })
	return r.Text, err
}

// Waiting implements api.GetWaiting.
func (l *Allocator) Waiting() []string {
	var out []string
	for _, p := range l.View().Pending {
		if p.Reason != "" && !slices.Contains(out, p.Reason) {
			out = append(out, p.Reason)
		}
	}
	return out
}

// Yields releases an address if a container on another host has had it longer, and reports whether it did.
func (l *Allocator) Yields(ctx context.Context, ownerID string, cidr netip.Prefix) bool {
	shared := func(s ipam.SharedView) bool { return s.Yields && s.OwnerID == ownerID && s.CIDR.Addr() == cidr.Addr() }
	if !slices.ContainsFunc(slices.Concat(l.View().Shared, l.View().Revoked), shared) {
		return false
	}
	_, err := l.ask(ctx, func(id ipam.ReqID) ipam.Input {
		return ipam.Claim{ID: id, OwnerID: ownerID, CIDR: cidr, Container: true, Starts: true}
	})
	return err != nil && ctx.Err() == nil
}

// Reasons returns why a holder is waiting for an address.
func (l *Allocator) Reasons(ownerID string) []string { return l.View().Reasons(ownerID) }

// Owner reports whether this host owns an address of the range, and whether its owner is unreachable.
func (l *Allocator) Owner(a netip.Addr) (self, away bool) {
	s, known := l.View().SegmentAt(a)
	return known && s.Owner == l.self, known && !s.Reachable
}

// HasSpace reports whether a peer owns a part of the range. It does not after its reset or removal. A nil Allocator reports false.
func (l *Allocator) HasSpace(n peer.Name) bool {
	return l != nil && slices.ContainsFunc(l.View().Segments, func(s ipam.SegmentView) bool { return s.Owner == n })
}

// shortageTimeout limits how long Shortage may delay the creation of a container.
const shortageTimeout = time.Second

// Shortage explains why no address can be allocated now. It returns "" if it knows no reason.
func (l *Allocator) Shortage(ctx context.Context) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	shared := make(chan error, 1)
	go func() { shared <- l.Prime(ctx) }() // returns at once if the ring exists
	select {
	case <-shared:
	case <-ctx.Done():
	case <-time.After(shortageTimeout):
	}
	if reasons := l.Waiting(); len(reasons) > 0 {
		return strings.Join(reasons, "; ")
	}
	v := l.View()
	if !v.HasRing || v.Owned < 1<<(32-l.Cfg.Range.Bits()) || uint64(v.LocalUsed)+2 < v.Owned {
		return "" // another peer may have free addresses, or this one has some besides the unusable first and last
	}
	return fmt.Sprintf("all addresses of %s are in use", l.Cfg.Range)
}

// Yield takes the ring of a network with some hosts. See ipam.Yield.
func (l *Allocator) Yield(ctx context.Context, ring ipam.Delta, hosts []peer.Name) error {
	_, err := l.ask(ctx, func(id ipam.ReqID) ipam.Input { return ipam.Yield{ID: id, Ring: ring, Hosts: hosts} })
	return err
}
