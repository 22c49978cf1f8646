package migrate

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// ring returns the router's ring, or nil if it has none.
func (s snapshot) ring() (parts []ipam.Imported, err error) {
	if s.IPAM == nil || len(s.IPAM.Entries) == 0 {
		return nil, nil
	}
	for _, e := range s.IPAM.Entries {
		start, _ := netip.ParseAddr(e.Token)
		owner, err := peer.ParseName(e.Peer)
		if err != nil || !start.Is4() || !s.IPAM.Range.Contains(start) {
			return nil, fmt.Errorf("cannot take over the addresses from %s on, which belong to %s: see Weave Net's 'status ipam'", e.Token, e.Peer)
		}
		parts = append(parts, ipam.Imported{Start: start, Owner: owner, Nickname: e.Nickname, Version: e.Version})
	}
	slices.SortFunc(parts, func(a, b ipam.Imported) int { return a.Start.Compare(b.Start) })
	if first := s.IPAM.Range.Addr(); parts[0].Start != first { // the last part wraps around
		wrapped := parts[len(parts)-1]
		wrapped.Start = first
		parts = slices.Insert(parts, 0, wrapped)
	}
	return parts, nil
}

// entries returns the router's ring as it reports it.
func (s snapshot) entries() []api.IPAMEntry {
	if s.IPAM == nil {
		return nil
	}
	return s.IPAM.Entries
}

// owned returns how many addresses of an IPv4 prefix this host owns.
func (s snapshot) owned(p netip.Prefix) (n int64) {
	parts, _ := s.ring() // complete has checked it
	self, _ := peer.ParseName(s.Router.Name)
	first := number(p.Masked().Addr())
	end := min(first+size(p), number(s.IPAM.Range.Addr())+size(s.IPAM.Range))
	for _, part := range slices.Backward(parts) {
		start := min(max(number(part.Start), first), end)
		if part.Owner == self {
			n += end - start
		}
		end = start
	}
	return n
}

func number(a netip.Addr) int64 { return int64(binary.BigEndian.Uint32(a.AsSlice())) }

func size(p netip.Prefix) int64 { return 1 << (32 - p.Bits()) }

// free returns how many addresses this host can allocate in a subnet.
func (s snapshot) free(p netip.Prefix) int64 {
	n := s.owned(p)
	for _, a := range s.Allocations {
		if p.Contains(a.Address.Addr()) {
			n -= s.owned(netip.PrefixFrom(a.Address.Addr(), 32))
		}
	}
	return n
}

// hosts returns all other hosts of Weave Net: those that the router reaches, and the other owners in its ring.
func (s snapshot) hosts() []hostAt {
	return without(slices.Concat(s.Others, owners(s.entries())), hostAt{Name: s.Router.Name})
}

// owners returns the owner of each entry.
func owners(ring []api.IPAMEntry) (all []hostAt) {
	for _, e := range ring {
		all = append(all, hostAt{Name: e.Peer, Nickname: e.Nickname})
	}
	return all
}

// without returns each host once, unless it has the name of one in gone.
func without(hosts []hostAt, gone ...hostAt) (left []hostAt) {
	for _, h := range hosts {
		if same := func(o hostAt) bool { return o.Name == h.Name }; !slices.ContainsFunc(gone, same) && !slices.ContainsFunc(left, same) {
			left = append(left, h)
		}
	}
	return left
}

// listShares names all the hosts, with their shares of a ring.
func listShares(hosts []hostAt, ring []api.IPAMEntry) string {
	owned, total := map[string]float64{}, 0.0
	for _, e := range ring {
		owned[e.Peer], total = owned[e.Peer]+float64(e.Size), total+float64(e.Size)
	}
	var list []string
	for _, h := range hosts {
		text := cmp.Or(h.Nickname, h.Name)
		if n := owned[h.Name]; n > 0 {
			text += fmt.Sprintf(" (%.1f%% of the addresses)", 100*n/total)
		}
		list = append(list, text)
	}
	return strings.Join(list, ", ")
}

// subnets returns the subnets in which this host will allocate: the default one, those of its networks, and those that its containers ask for.
func (m *migration) subnets(ctx context.Context) ([]netip.Prefix, error) {
	all := []netip.Prefix{m.j.Snapshot.IPAM.DefaultSubnet}
	networks, err := m.engine.Networks(ctx, "")
	for _, n := range networks {
		if slices.Contains(m.plugin().Drivers, n.IPAM) && len(n.Subnets) > 0 {
			all = append(all, cmp.Or(n.Subnets[0].Range, n.Subnets[0].Prefix))
		}
	}
	containers, listErr := m.engine.All(ctx)
	for _, c := range containers {
		c, _ = m.engine.Inspect(ctx, c.ID) // one that has been removed asks for no address
		for _, spec := range askedBy(c) {
			if spec.Allocate && spec.Prefix.IsValid() {
				all = append(all, spec.Prefix)
			}
		}
	}
	slices.SortFunc(all, netip.Prefix.Compare)
	return slices.Compact(all), errors.Join(err, listErr)
}

// askedBy returns the addresses in a container's WEAVE_CIDR, unless that is malformed.
func askedBy(c runtime.Container) []api.AddressSpec {
	request, _ := runtime.RequestOf(c, false)
	asked, _ := api.ParseAddresses(request.Addresses)
	return asked
}

// enough is the number of free addresses with which a host moves, or a sixteenth of a smaller subnet.
const enough = 256

// planSpace returns the steps that get this host a block in each of its subnets. After the move, the owners on Weave Net are out of reach.
func (m *migration) planSpace(ctx context.Context) (steps []step, err error) {
	s := m.j.Snapshot
	if len(s.entries()) == 0 || len(s.Others) == 0 {
		return nil, nil
	}
	subnets, err := m.subnets(ctx)
	for _, p := range subnets {
		if !s.IPAM.Range.Overlaps(p) || s.free(p) >= min(enough, size(p)/16+1) {
			continue
		}
		steps = append(steps, step{fmt.Sprintf("Ask Weave Net's other hosts for addresses in %s", p), func(ctx context.Context) error {
			if !m.j.Router.fetchBlock(ctx, p, s.free(p)) {
				m.Warn("no host of Weave Net gave any, so this host has %d free addresses in %s. It can borrow more from hosts that have moved", s.free(p), p)
			}
			return nil
		}})
	}
	return steps, err
}

// fetchBlock makes the router ask its peers for a block, by allocating more than the free addresses for a moment. It reports whether it got one.
func (r router) fetchBlock(ctx context.Context, subnet netip.Prefix, free int64) bool {
	for i := range free + 1 {
		path := fmt.Sprint("/ip/weave:migrate-", i)
		defer func() { _ = r.call(ctx, http.MethodDelete, path, nil) }() // fails if the allocation has
		if r.call(ctx, http.MethodPost, path+"/"+subnet.String(), nil) != nil {
			return false
		}
	}
	return true
}

// borrowed reports whether an address has come from another host since the snapshot.
func (s snapshot) borrowed(p netip.Prefix) bool {
	return len(s.entries()) > 0 && s.IPAM.Range.Contains(p.Addr()) && s.owned(netip.PrefixFrom(p.Addr(), 32)) == 0 &&
		!slices.ContainsFunc(s.Allocations, func(a allocation) bool { return a.Address.Addr() == p.Addr() })
}

const (
	// lentOwner holds those of a host's addresses in Weave Net that weave has passed to other hosts.
	lentOwner = "weave:moved"
	// maxLent limits their number, because Weave Net can reserve only single addresses.
	maxLent = 1024
)

// lent returns the addresses that are this host's in the snapshot, and another's in weave's ring. It stops after more than maxLent.
func (s snapshot) lent(ring []api.IPAMEntry) (list []netip.Addr) {
	old, _ := s.ring() // complete has checked it
	self, _ := peer.ParseName(s.Router.Name)
	for _, e := range ring {
		a, _ := netip.ParseAddr(e.Token)
		for n := e.Size; n > 0 && e.Peer != s.Router.Name && len(old) > 0 && len(list) <= maxLent; a, n = a.Next(), n-1 {
			for len(old) > 1 && !a.Less(old[1].Start) {
				old = old[1:]
			}
			if old[0].Owner == self {
				list = append(list, a)
			}
		}
	}
	return list
}
