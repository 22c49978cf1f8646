package policies

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// Only its own host knows an endpoint's stopped containers. There may be more of them than fit into a message, and one host's denial
// suffices.

// testThere returns another host's verdict on a flow between two addresses.
var testThere = api.Op[api.Flow, api.PolicyVerdict]{Method: "policy.test"}

// applyStopped puts the stopped containers of some owners in force. The core does not report their changes.
func (l *Enforcer) applyStopped(owners map[string]bool) {
	var list []policy.Change
	for id := range owners {
		k := members.Key{Origin: l.Name, ID: id}
		if l.Table.SetStopped(k, l.Ends.Stopped(id)) {
			list = append(list, policy.Change{Origin: l.Name, Endpoint: l.Table.Get(k)})
		}
	}
	l.changed(list)
}

// stoppedAt describes the stopped container for which a rule denies a flow, or returns "".
func (l *Enforcer) stoppedAt(rule int, from, to end) string {
	all := l.members.Stopped()
	for i, e := range []end{from, to} {
		for _, d := range all[l.Table.ForFilter(e.holder, policy.Endpoint{}).ID] {
			if rule >= 0 && d.Operand == []int{l.doc.Rules[rule].From, l.doc.Rules[rule].To}[i] {
				d.Deny = rule
				return l.describeStopped(d)
			}
		}
	}
	return ""
}

// describeStopped describes a result of filter.Members.Stopped, or a dispute with a stopped container.
func (l *Enforcer) describeStopped(d filter.Dispute) string {
	effect := "that rule applies to " + d.Name + " too"
	if lost := l.doc.Operands[d.Operand]; !lost.Denies {
		effect = fmt.Sprintf("no allow rule for %q applies to %s", lost.Text, d.Name)
	}
	return fmt.Sprintf("the container %s can start at the address of %s at any time, and line %d of the policy denies it, so %s; "+
		"remove that container if it is not needed", d.Stopped, d.Name, l.doc.Rules[d.Deny].Line, effect)
}

// withOtherHosts returns a verdict that allows a flow, unless the host of an end denies the flow for a container that only it knows.
func (l *Enforcer) withOtherHosts(ctx context.Context, v api.PolicyVerdict) api.PolicyVerdict {
	if !v.Allowed || v.Audited && !v.Draft {
		return v
	}
	ctx, cancel := context.WithTimeout(ctx, endpointWait)
	defer cancel()
	for host := range l.hostsOf(v) {
		there, err := calls.Ask(ctx, l.calls.Load(), host, testThere, api.Flow{From: v.From.Address, To: v.To.Address, Service: v.Service})
		if err != nil || there.Dispute == "" {
			continue
		}
		v.Allowed = there.Allowed
		v.Audited = there.Audited
		v.Draft = there.Draft
		v.Line = there.Line
		v.Rule = there.Rule
		v.Dispute = there.Dispute
	}
	return v
}

// hostsOf returns the other hosts of a verdict's ends, each with its name for users. It returns none without a policy.
func (l *Enforcer) hostsOf(v api.PolicyVerdict) map[peer.Name]string {
	hosts := map[peer.Name]string{}
	for _, e := range []api.PolicyEnd{v.From, v.To} {
		if name, err := peer.ParseName(e.Origin); err == nil && name != l.Name && (!v.NoPolicy || v.Label != "") {
			hosts[name] = e.Peer
		}
	}
	return hosts
}
