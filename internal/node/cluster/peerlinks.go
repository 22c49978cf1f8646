package cluster

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"sync"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/peer"
)

// describeLinks returns one link for each peer that this host reaches or dials, and for each other address that it dials. They have no rates.
func (ps *Parts) describeLinks(v *peer.View, nicks map[peer.Name]string) []api.Link {
	reports := ps.plane.Sessions.Reports.Read()
	var all []api.Link
	add := func(l api.Link, to peer.Name) {
		l.Peer, l.NickName = to.String(), cmp.Or(l.NickName, nicks[to])
		if r, ok := reports[to]; ok {
			r.Describe(&l, nicks)
			delete(reports, to)
		}
		p := v.Peer(to)
		lasting := p == nil || p.Ephemeral == 0 // any other may be vanishing, and reports the link itself if not
		if lasting && l.Problem == "" && l.Trouble() != "" && !isChosen(v, l) {
			l.Problem, l.Remedy = l.Trouble(), pathRemedy(v, to, l)
		}
		all = append(all, l)
	}
	joined := map[peer.Name]bool{}
	for _, c := range v.Connections {
		if !c.Peer.IsZero() {
			joined[c.Peer] = true
			add(api.Link{NickName: c.Nickname, Address: c.Address, State: string(c.State), Problem: c.Trouble}, c.Peer)
		}
	}
	for _, p := range v.Peers {
		if _, ok := reports[p.Name]; ok {
			add(api.Link{State: api.StateEstablished}, p.Name)
		}
	}
	owners := sync.OnceValue(ps.later.RangeOwners)
	for _, c := range v.Connections {
		if c.Peer.IsZero() && !c.Needless && !joined[c.Expected] && !v.Refused {
			all = append(all, dialledLink(v, c, cmp.Or(nicks[c.Expected], owners()[c.Expected])))
		}
	}
	return api.JoinLinks(all)
}

// isChosen reports whether a link takes a detour without any fault: it is faster, or --no-discovery asks for it.
func isChosen(v *peer.View, l api.Link) bool {
	connected := func(n peer.Neighbour) bool { return n.Name.String() == l.Peer }
	return l.Path == "relayed" && (l.Reason == dataplane.TextSlower || v.NoDiscovery && !slices.ContainsFunc(v.Neighbours, connected))
}

// pathRemedy returns the remedy for the Trouble of a link to a peer, or "".
func pathRemedy(v *peer.View, to peer.Name, l api.Link) string {
	p := v.Peer(to)
	switch {
	case p == nil || l.Reason == dataplane.TextSlower:
		return ""
	case l.Reason == dataplane.TextSilent:
		return "check that weave runs on " + l.Label()
	case l.Path == api.PathKernel || l.Path == "direct":
		return "look for congestion or a faulty line between the hosts"
	case l.Path == "none":
		return "'weave check' with the other host's address looks for the cause"
	case slices.ContainsFunc(v.Connections, func(c peer.ConnView) bool { return c.Expected == to && c.Reason != "" && !c.Needless }):
		return fmt.Sprintf("open TCP and UDP port %d between the hosts", p.Port)
	}
	return fmt.Sprintf("open UDP port %d between the hosts", p.Port)
}

// dialledLink describes an address that is being dialled. nickname is that of the expected peer, or "" if that is no member.
func dialledLink(v *peer.View, c peer.ConnView, nickname string) api.Link {
	l := api.Link{Address: c.Address, State: string(c.State), Problem: c.Reason}
	alive := v.Peer(c.Expected) != nil
	if alive || nickname != "" {
		l.Peer, l.NickName = c.Expected.String(), nickname
	}
	if c.Reason == "" {
		return l
	}
	l.Attempts = []api.Attempt{{Address: c.Address, Error: c.Reason, Refused: c.Cause.Refused()}}
	_, port, _ := net.SplitHostPort(c.Address) // the mesh has checked it
	switch {
	case c.Cause.Refused():
		l.Problem = c.Address + " " + RefusalText(c.Cause, TargetAt(v, c.Address))
	case c.Cause == peer.CauseUnresolved:
		l.Remedy = "correct the name, or remove it with 'weave forget'"
	case c.Cause == "": // the reason is weave's own, or the other host's
	case alive:
		l.Problem, l.Remedy = "no connection by TCP, so the hosts depend on a third", "open TCP port "+port+" between the hosts"
	case slices.Contains(v.Gone, c.Expected):
		l.Problem, l.Remedy = "the host at "+c.Address+" is gone", "launch weave there, or run 'weave forget "+c.Expected.String()+"'"
	case c.Cause == peer.CauseClosed:
		l.Problem, l.Remedy = "nothing listens at "+c.Address, "launch weave there, or remove the address with 'weave forget'"
	default:
		l.Problem, l.Remedy = "no answer at "+c.Address, "check that the host runs and that TCP port "+port+" is open"
	}
	return l
}
