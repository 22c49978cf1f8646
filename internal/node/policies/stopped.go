package policies

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/calls"
	"weave.example/weave/internal/node/members"
	"weave.example/weave/peer"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// Only its own host knows an endpoint's stopped containers. There may be more of them than fit into a message, and one host's denial
// suffices.

// testThere returns another host's verdict on a flow between two addresses.
var testThere = api.Op[api.Flow, api.PolicyVerdict]{Method: "policy.test"}

// forFilter converts an endpoint, and adds its stopped containers.
func (l *Loop) forFilter(k members.Key, e policy.Endpoint) filter.Endpoint {
	out := l.Table.ForFilter(k, e)
	if k.Origin == l.Name {
		out.Stopped = l.Ends.Stopped(k.ID)
	}
	return out
}

// applyStopped puts the stopped containers of some owners in force. The core does not report their changes.
func (l *Loop) applyStopped(owners map[string]bool) {
	if l.members == nil {
		return
	}
	var list []policy.Change
	for id := range owners {
		if e := l.Table.Get(members.Key{Origin: l.Name, ID: id}); len(e.Addrs) > 0 {
			list = append(list, policy.Change{Origin: l.Name, Endpoint: e})
		}
	}
	l.changed(list)
}

// stoppedAt describes the stopped container for which a rule denies a flow, or returns "".
func (l *Loop) stoppedAt(rule int, from, to end) string {
	if rule < 0 {
		return ""
	}
	r := &l.doc.Rules[rule]
	for i, e := range []end{from, to} {
		if name := l.members.Stopped(l.Table.ForFilter(e.holder, policy.Endpoint{}).ID, []int{r.From, r.To}[i]); name != "" {
			return describeStopped(name, l.describe(e).Name, r.Line) + "; " + removeStopped
		}
	}
	return ""
}

const removeStopped = "remove that container if it is not needed"

func describeStopped(name, owner string, line int) string {
	return fmt.Sprintf("the container %s can start at the address of %s at any time, and line %d of the policy denies it", name, owner, line)
}

// withOtherHosts returns a verdict that allows a flow, unless the host of an end denies the flow for a container that only it knows.
func (l *Loop) withOtherHosts(ctx context.Context, v api.PolicyVerdict) api.PolicyVerdict {
	if !v.Allowed || v.Audited {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, endpointWait)
	defer cancel()
	for host := range l.hostsOf(v) {
		there, err := calls.Ask(ctx, l.calls.Load(), host, testThere, api.Flow{From: v.From.Address, To: v.To.Address, Service: v.Service})
		if err != nil || there.Dispute == "" { // earlier releases lack the operation
			continue
		}
		v.Allowed = there.Allowed
		v.Audited = there.Audited
		v.Line = there.Line
		v.Rule = there.Rule
		v.Dispute = there.Dispute
	}
	return v
}

// hostsOf returns the other hosts of a verdict's ends, each with its name for users. It returns none without a policy.
func (l *Loop) hostsOf(v api.PolicyVerdict) map[peer.Name]string {
	hosts := map[peer.Name]string{}
	for _, e := range []api.PolicyEnd{v.From, v.To} {
		if name, err := peer.ParseName(e.Origin); err == nil && name != l.Name && !v.NoPolicy {
			hosts[name] = e.Peer
		}
	}
	return hosts
}
