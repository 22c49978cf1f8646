package addresses

import (
	"cmp"
	"context"
	"net/netip"
	"strings"

	"weave.example/weave/internal/api"
)

// Operations returns the allocator's operations.
func (l *Allocator) Operations() []api.Handler {
	return []api.Handler{
		api.AllocateAddress.By(func(ctx context.Context, q api.Holding) (netip.Prefix, error) { return l.Allocate(ctx, q.ID, q.Prefix) }),
		api.LookupAddresses.By(func(ctx context.Context, q api.Holding) ([]netip.Prefix, error) { return l.Lookup(ctx, q.ID, q.Prefix) }),
		api.Action(api.ClaimAddress, func(ctx context.Context, q api.Holding) error {
			if !q.Prefix.IsValid() {
				return api.Invalid("the address is missing; give it as ADDRESS/LENGTH")
			}
			return l.Claim(ctx, q.ID, q.Prefix, q.Assume)
		}),
		api.Action(api.FreeAddress, func(ctx context.Context, q api.Holding) error { return l.Free(ctx, q.ID, q.Prefix.Addr()) }),
		api.Query(api.ListAddresses, l.Owned),
		api.Value(api.GetDefaultSubnet, func() netip.Prefix { return l.Cfg.DefaultSubnet }),
		api.Value(api.GetWaiting, l.Waiting),
		api.Action(api.Prime, func(ctx context.Context, _ api.None) error { return l.Prime(ctx) }),
		api.Action(api.HandOver, l.handOver),
		api.RemovePeer.By(l.removePeer),
		api.Query(api.RepairSpace, l.repair),
	}
}

// Describe adds the range and its problems to the host's description.
func (l *Allocator) Describe(_ context.Context, d *api.Description) {
	d.AddSpace(l.Report())
	d.Subnets = []string{l.Cfg.Range.String()}
	if l.Cfg.V6.IsValid() {
		d.Subnets = append(d.Subnets, l.Cfg.V6.String())
	}
}

// Report returns the allocator's part of status and report.
func (l *Allocator) Report() *api.IPAM {
	v := l.View()
	out := &api.IPAM{
		Range: l.Cfg.Range.String(), RangeNumIPs: 1 << (32 - l.Cfg.Range.Bits()), DefaultSubnet: l.Cfg.DefaultSubnet.String(),
		PendingClaims: []api.PendingClaim{}, PendingAllocates: []string{},
		Status: v.Status, ActiveIPs: v.Active, Disagreements: v.Faults, Removed: v.Removed,
	}
	if l.Cfg.V6.IsValid() {
		out.RangeIPv6 = cmp.Or(l.Cfg.NodeV6.Masked(), l.Cfg.V6).String()
	}
	if v.Paxos != nil {
		out.Paxos = &api.Paxos{Elector: v.Paxos.Elector, KnownNodes: v.Paxos.Known, Quorum: v.Paxos.Quorum}
	}
	for _, s := range v.Shared {
		out.Shared = append(out.Shared, api.Shared{
			Ident: s.OwnerID, Name: s.Name, CIDR: s.Address().String(), Manual: s.Manual, Other: s.Other, Yields: s.Yields, Text: s.Text,
		})
	}
	for _, s := range v.Segments {
		out.Entries = append(out.Entries, api.IPAMEntry{
			Token: s.Start.String(), Size: uint32(s.Size), Peer: s.Owner.String(), Nickname: s.Nickname, IsKnownPeer: s.Reachable, Version: s.Version,
		})
	}
	for _, p := range v.Pending {
		switch {
		case p.Claim:
			out.PendingClaims = append(out.PendingClaims, api.PendingClaim{Ident: p.OwnerID, CIDR: api.CIDR{Addr: p.CIDR.Addr().String(), PrefixLen: p.CIDR.Bits()}})
		case p.CIDR.IsValid():
			out.PendingAllocates = append(out.PendingAllocates, p.OwnerID+" "+p.CIDR.String())
		}
		if p.Reason != "" {
			out.Waiting = append(out.Waiting, strings.TrimSpace(p.OwnerID+" "+p.Reason))
		}
	}
	for _, s := range v.Conflicts {
		out.Strays = append(out.Strays, api.Stray{Ident: s.OwnerID, Name: s.Name, CIDR: s.Address().String(), Owner: s.Owner, Reason: s.Reason})
	}
	for _, b := range v.Borrowers {
		out.Borrowers = append(out.Borrowers, api.Borrower{Peer: b.Peer.String(), Nickname: b.Nickname, Addresses: b.Count, IsKnownPeer: b.Reachable})
	}
	out.Unrecorded = l.found.report()
	return out
}
