package join

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
)

// patience is how long a neighbour may take to list its contacts.
const patience = 3 * time.Second

// getAbsent returns a host's peer.View.Absent.
var getAbsent = api.Op[api.None, []peer.Contact]{Method: "hosts.absent"}

// Hosts serves the operations on all hosts.
type Hosts struct {
	Mesh    *cluster.Mesh
	Secrets *cluster.Secrets
	Calls   *calls.Calls
	Address func() string // returns this host's likeliest
	Survey  func(ctx context.Context, rates bool) (api.Survey, error)

	rotating sync.Mutex
}

// Operations returns the operations.
func (h *Hosts) Operations() []api.Handler {
	return []api.Handler{
		api.Query(api.ListHosts, h.list),
		api.RemoveHost.By(h.remove),
		api.Value(getAbsent, func() []peer.Contact { return h.Mesh.View.Load().Absent }),
		api.RotatePassword.By(h.rotate),
		api.BeginRotation.By(h.begin),
	}
}

// absent returns the contacts that this host and its neighbours have of unreachable hosts, without those of refused keys.
func (h *Hosts) absent(ctx context.Context) map[peer.Name]peer.Contact {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	neighbours := h.Mesh.View.Load().Neighbours
	theirs := make([][]peer.Contact, len(neighbours))
	var askers sync.WaitGroup
	for i, n := range neighbours {
		askers.Go(func() { theirs[i], _ = calls.Ask(ctx, h.Calls, n.Name, getAbsent, api.None{}) }) // the others may know as much
	}
	askers.Wait()
	v, all := h.Mesh.View.Load(), map[peer.Name]peer.Contact{}
	live := map[peer.PublicKey]bool{}
	for _, p := range v.Peers {
		live[p.Key] = !p.Visitor()
	}
	for _, c := range slices.Concat(v.Absent, slices.Concat(theirs...)) {
		first, known := all[c.Name]
		switch {
		case known:
			first.Nickname, first.Address = cmp.Or(first.Nickname, c.Nickname), familiar(first.Address, c.Address)
			first.Ephemeral = cmp.Or(first.Ephemeral, c.Ephemeral)
			first.Vacated = first.Vacated || c.Vacated
			first.Gone = (first.Gone || c.Gone) && !first.Vacated
			all[c.Name] = first
		case !live[c.Key] && !isMember(v.Peer(c.Name)) && (c.Gone || !slices.Contains(v.Ended, c.Name)):
			all[c.Name] = c
		}
	}
	return all
}

// isMember reports whether a peer, which may be nil, takes part in the network.
func isMember(p *peer.PeerView) bool { return p != nil && !p.Visitor() }

// list implements api.ListHosts.
func (h *Hosts) list(ctx context.Context) (api.HostList, error) {
	absent := make(chan map[peer.Name]peer.Contact, 1)
	go func() { absent <- h.absent(ctx) }()
	survey, err := h.Survey(ctx, false)
	if err != nil {
		return api.HostList{}, err
	}
	list := listOf(survey, <-absent, h.Mesh.View.Load(), h.Mesh.Carried())
	list.Lax, list.Hosts[0].Address = h.Secrets.Lax(), h.Address()
	return list, nil
}

func networksOf(survey api.Survey) (list []api.ListedNetwork) {
	containers := map[string]int{}
	for _, host := range survey.Hosts {
		for _, c := range host.Containers {
			containers[cmp.Or(c.Network, api.DefaultNetwork)]++
		}
	}
	for _, n := range survey.Networks {
		list = append(list, api.ListedNetwork{SurveyNetwork: n, Containers: containers[n.Name]})
	}
	return list
}

// listOf joins a survey with the contacts of absent hosts. It changes both.
func listOf(survey api.Survey, absent map[peer.Name]peer.Contact, v *peer.View, carried peer.Carried) api.HostList {
	if v.Refused { // the others are not down, and no longer its concern
		survey.Hosts, absent = slices.DeleteFunc(survey.Hosts, func(h api.Host) bool { return h.Down && h.Name != survey.Self }), nil
	}
	links := map[string]api.Link{}
	if i := slices.IndexFunc(survey.Hosts, func(h api.Host) bool { return h.Name == survey.Self }); i >= 0 {
		for _, l := range survey.Hosts[i].Links {
			links[l.Peer] = l
		}
	}
	list := api.HostList{Refused: v.Refused, Networks: networksOf(survey), Problems: survey.Findings()}
	for _, host := range survey.Hosts {
		name, _ := peer.ParseName(host.Name) // the survey has written it
		if _, met := absent[name]; host.NickName == "" && (met || v.Peer(name) != nil) && host.Name != survey.Self {
			continue // a visitor
		}
		row := api.ListedHost{
			Name: host.Name, NickName: cmp.Or(host.NickName, absent[name].Nickname), Self: host.Name == survey.Self, Address: absent[name].Address,
			State: api.HostDown, Containers: api.CountContainers(slices.Concat(host.Containers, host.LastContainers)), Version: host.Version,
			Ephemeral: host.Ephemeral || absent[name].Ephemeral > 0,
		}
		delete(absent, name)
		if p := v.Peer(name); p != nil {
			row.Address = addressOf(v, p)
		}
		switch {
		case !host.Down:
			row.State, row.Path, row.RTT = api.HostUp, links[host.Name].Path, links[host.Name].RTT
		case carried[name] && row.Containers > 0:
			row.State, row.Path = api.HostStopped, api.PathKernel
		}
		list.Hosts = append(list.Hosts, row)
	}
	for _, c := range absent {
		row := api.ListedHost{Name: c.Name.String(), NickName: c.Nickname, Address: c.Address, State: api.HostDown, Ephemeral: c.Ephemeral > 0}
		if row.Ephemeral && carried[c.Name] { // the survey does not keep its containers
			row.State = api.HostStopped
			row.Path = api.PathKernel
		}
		if c.Gone || c.Nickname == "" {
			list.Gone = append(list.Gone, row)
		} else {
			list.Hosts = append(list.Hosts, row)
		}
	}
	for i, row := range list.Hosts {
		if name, _ := peer.ParseName(row.Name); row.State == api.HostDown && v.Rejects(name) {
			list.Hosts[i].State = api.HostApart
		}
		list.Hosts[i].Replaced = row.Missed() && !row.Self && row.NickName == v.Self.Nickname && slices.Contains(v.Self.Addresses, row.Address)
	}
	order := func(h api.ListedHost) string {
		if h.Self {
			return ""
		}
		return h.Label() + " " + h.Name
	}
	slices.SortFunc(list.Hosts, func(a, b api.ListedHost) int { return cmp.Compare(order(a), order(b)) })
	return list
}

// addressOf returns the likeliest address of a reachable host, or "".
func addressOf(v *peer.View, p *peer.PeerView) string {
	all := slices.DeleteFunc(append(api.Texts(v.Candidates(p.Name)), p.Addresses...), func(a string) bool { // such as that of docker0
		return slices.ContainsFunc(v.Peers, func(o *peer.PeerView) bool { return o != p && slices.Contains(o.Addresses, a) })
	})
	for _, n := range v.Neighbours {
		if n.Name == p.Name && len(n.Candidates) > 0 {
			all = slices.Insert(all, 0, n.Candidates[0].String())
		}
	}
	return familiar(all...)
}

// familiar returns the first IPv4 address, by which operators know a host, or else the first that is not empty.
func familiar(addresses ...string) string {
	for _, a := range addresses {
		if at, _ := netip.ParseAddrPort(a); at.Addr().Is4() {
			return a
		}
	}
	return cmp.Or(addresses...)
}

// remove implements api.RemoveHost.
func (h *Hosts) remove(ctx context.Context, q api.PeerRef) (api.Warnings, error) {
	v := h.Mesh.View.Load()
	name, err := peer.ParseName(q.Peer)
	if err != nil || name == v.Self.Name {
		return nil, api.Invalid(q.Peer + " is not the peer name of another host: 'weave hosts --json' lists them")
	}
	if p := v.Peer(name); p != nil {
		return nil, h.Mesh.Remove(ctx, peer.Remove{Key: p.Key, Name: name, Nickname: p.Nickname})
	}
	if c, ok := h.absent(ctx)[name]; ok {
		return nil, h.Mesh.Remove(ctx, peer.Remove{Key: c.Key, Name: name, Nickname: c.Nickname})
	}
	if slices.Contains(v.Ended, name) {
		return nil, nil
	}
	return api.Warnings{"its key is not known here, so it can come back. To prevent that, run 'weave expel " + q.Peer + "' on a host that has met it"}, nil
}
