package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// describe returns this host's part of the survey, without rates.
func (n *node) describe(ctx context.Context) api.Host {
	h := api.Host{
		Version: api.Version, Rootless: n.cfg.Rootless, Problems: n.problems(), Addresses: n.exposure.Exposed(),
		Links: n.describeLinks(), Services: n.exposure.Services.ListServices(),
	}
	if n.names != nil {
		h.Names = n.names.Hosted()
	}
	known := n.catalogue.List()
	for _, p := range n.ports.All() {
		h.Containers = append(h.Containers, api.Interface{
			ID: p.OwnerID(), Name: cmp.Or(n.containers.NameOf(p.ID), nameOfNamespace(p, h.Names)), Network: networkOf(p, known), Segment: p.Segment,
			MAC: p.MAC.String(), Addresses: p.Addresses, Health: n.containers.HealthOf(p.OwnerID()),
		})
	}
	if n.policy.Shown.Load() != nil {
		if status, err := n.policy.PolicyStatus(ctx); err == nil {
			h.Policy = &status
		}
	}
	for name := range n.clients.Traffic() {
		if h.Clients == nil {
			h.Clients = map[string]api.Rate{}
		}
		h.Clients[name] = api.Rate{}
	}
	return h
}

// nameOfNamespace returns a name for a port that no engine has named. A registered name says more than a PID or a path.
func nameOfNamespace(p ports.Port, names []api.HostedName) string {
	if p.Target.Kind != runtime.ByName {
		owner := p.OwnerID()
		if at := slices.IndexFunc(names, func(n api.HostedName) bool { return n.Owner == owner }); at >= 0 {
			label, _, _ := strings.Cut(names[at].Name, ".")
			return label
		}
	}
	return cmp.Or(p.Target.Text, p.ID)
}

// networkOf returns the name of a port's network. Engines' networks on the common Ethernet differ by their subnets.
func networkOf(p ports.Port, known []networks.Status) string {
	for _, s := range known {
		inside := len(p.Addresses) > 0 && s.Subnet.Contains(p.Addresses[0].Addr())
		if s.Segment == p.Segment && (p.Segment != 0 || inside) {
			return s.Name
		}
	}
	if p.Segment != 0 {
		return fmt.Sprintf("#%d", p.Segment)
	}
	return api.CommonNetwork
}

// problems lists what `weave status` warns of, apart from connections.
func (n *node) problems() []string {
	all := append([]string{n.mesh.View.Load().CloneOf}, passwords{n.secrets, n.clients}.Warnings()...)
	if n.guard != nil {
		all = append(all, n.guard.Interference())
	}
	if err := n.store.Fault(); err != nil {
		all = append(all, err.Error())
	}
	if s := n.policy.Shown.Load(); s != nil && s.Fault != "" {
		all = append(all, "the policy is not enforced: "+s.Fault)
	}
	if n.ipam != nil {
		all = append(all, n.ipam.Report().Problems()...)
	}
	if r := n.containers.Report(); r != nil {
		for _, e := range r.Engines {
			if !e.Connected {
				all = append(all, fmt.Sprintf("%s is not reachable at %s: %s", e.Name, e.Endpoint, e.Reason))
			}
		}
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// describeLinks returns this host's connections, and its paths to other peers, without rates.
func (n *node) describeLinks() []api.Link {
	v := n.mesh.View.Load()
	nicks := nicknames(v)
	reports := n.sessions.Reports.Read()
	var all []api.Link
	add := func(l api.Link, to peer.Name) {
		if !to.IsZero() {
			l.Peer, l.NickName = to.String(), cmp.Or(l.NickName, nicks[to])
		}
		if r, ok := reports[to]; ok {
			r.Describe(&l, nicks)
			delete(reports, to)
		}
		l.Problem = cmp.Or(l.Problem, l.Trouble())
		all = append(all, l)
	}
	for _, c := range v.Connections {
		if !c.Needless {
			add(api.Link{NickName: c.Nickname, Address: c.Address, State: string(c.State), Problem: cmp.Or(api.WhyFailed(c.Info), c.Trouble)}, c.Peer)
		}
	}
	for _, p := range v.Peers {
		if _, ok := reports[p.Name]; ok {
			add(api.Link{State: api.StateEstablished}, p.Name)
		}
	}
	return all
}

// describeCatalogue returns the networks and the clients.
func (n *node) describeCatalogue() api.Catalogue {
	common := api.SurveyNetwork{Name: api.CommonNetwork}
	if c := n.cfg.Addresses; c.Range.IsValid() {
		common.Subnets = []string{c.Range.String()}
		if c.V6.IsValid() {
			common.Subnets = append(common.Subnets, c.V6.String())
		}
	}
	out := api.Catalogue{Networks: []api.SurveyNetwork{common}, Clients: n.clients.ListClients()}
	for _, s := range n.networksReport(nil) {
		if s.Name != api.CommonNetwork {
			out.Networks = append(out.Networks, api.SurveyNetwork{Name: s.Name, Subnets: s.Subnets, Problem: s.Fault})
		}
	}
	return out
}
