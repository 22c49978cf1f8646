package policies

import (
	"hash/maphash"
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// applyDocument parses the core's document, and enforces it together with the labels of this host's containers.
func (l *Enforcer) applyDocument() {
	defer queue.Wake(l.outdated)
	defer l.noteDisputes()
	defer func() { l.Policed(l.denies()) }()
	l.due.retry = time.Time{}
	d := l.core.Document()
	all := l.Table.All()
	for k := range all {
		if l.remote(k) {
			l.saveLater(k.Origin)
		}
	}
	if d.Text == "" {
		l.parsed, l.unread, l.readable = nil, nil, ""
	} else {
		l.parsed = l.parse(d)
	}
	l.fenceAll()
	l.claims.inForce, l.claims.all = l.ownClaims(), nil
	doc := l.parsed.WithClaims(slices.Collect(maps.Keys(l.claims.inForce)))
	if doc == nil {
		l.doc, l.members = nil, nil
		l.due.count = time.Time{}
		l.noteUntracked(l.untracked.count)
		l.noteResult(l.enforce())
		l.Shown.Store(nil)
		return
	}
	doc = l.barUncovered(l.withAllowed(doc.WithSites(l.sites)))
	l.doc = doc
	l.members = filter.NewMembers(doc)
	for k, e := range all {
		l.members.Put(l.Table.ForFilter(k, e))
	}
	l.noteResult(l.enforce())
	l.log.Info("policy", "version", d.Number, "author", d.Author, "rules", len(doc.Rules), "groups", len(doc.Groups), "audit", doc.Audit,
		"labels", len(l.claims.inForce))
	l.Show()
}

// enforce installs the whole policy in the kernel or the data plane.
func (l *Enforcer) enforce() error {
	switch {
	case l.Bridge != nil && l.doc == nil:
		return l.beginWriting(nil)
	case l.Bridge != nil:
		return l.beginWriting(KernelPolicy(l.doc, l.members))
	case l.doc == nil:
		l.Data.Policy.Store(nil)
		return nil
	}
	if l.user.flows == nil {
		l.user.flows = filter.NewFlows(maphash.MakeSeed())
		l.Data.Denials.Store(l.user.flows.Denials)
	}
	if l.Data.Policy.Load() == nil {
		l.user.flows.Begin(filter.Stamp(l.Data.Stamp()))
	}
	l.Data.Policy.Store(filter.New(l.doc, l.members, runtime.ServiceRange(), l.user.flows, l.user.counts))
	return nil
}

// enforceChanges installs changes of members.
func (l *Enforcer) enforceChanges(list []filter.Change) {
	switch {
	case l.Bridge != nil: // even for an empty list, because members may have entered another segment
		if err := l.Bridge.ChangeMembers(KernelChanges(list)); err != nil {
			l.noteResult(err)
		}
	case len(list) > 0:
		l.Data.Policy.Store(l.Data.Policy.Load().With(l.members, list))
	}
}

// retry installs the whole policy again after a failure.
func (l *Enforcer) retry() {
	l.due.retry = time.Time{}
	l.noteResult(l.enforce())
	l.Show()
}

// noteResult records the result of enforcement, and schedules a retry after a failure.
func (l *Enforcer) noteResult(err error) {
	if err == nil {
		l.fault = ""
		return
	}
	if l.fault == "" {
		l.log.Warn("the policy is not enforced on this host; retrying", "err", err)
	}
	l.fault = err.Error()
	if l.due.retry.IsZero() {
		l.due.retry = time.Now().Add(policyRetry)
	}
}

// changed applies added, removed and modified endpoints.
func (l *Enforcer) changed(list []policy.Change) { l.enforceChanges(l.record(list)) }

// record puts changes of endpoints into the table, and returns the changes of members. If allowed addresses change sides, or a
// label is new, it enforces the whole policy instead.
func (l *Enforcer) record(list []policy.Change) []filter.Change {
	defer l.noteDisputes()
	var all []filter.Change
	var holders, labelled bool
	for _, c := range list {
		k := members.Key{Origin: c.Origin, ID: c.ID}
		if l.Table.Put(k, c.Endpoint) {
			queue.Wake(l.outdated)
		}
		if c.Origin == l.Name {
			l.Table.SetStopped(k, l.Ends.Stopped(c.ID))
		}
		holders = l.allowed.note(k, c.Endpoint) || holders
		if l.remote(k) && l.remembers() {
			l.saveLater(c.Origin)
		}
		e := l.Table.ForFilter(k, c.Endpoint)
		if l.Bridge != nil {
			l.Bridge.Place(e.ID, presenceOf(c.Endpoint, e.Addrs))
		}
		labelled = l.noteClaim(k, e) || labelled
		if l.members == nil {
			continue
		}
		if len(c.Addrs) == 0 {
			all = append(all, l.members.Remove(e.ID)...)
		} else {
			all = append(all, l.members.Put(e)...)
		}
	}
	if holders {
		l.claims.all = nil
	}
	if labelled && !l.opening || holders && l.doc != nil && !l.allowed.sides.Equal(l.allowedSides()) {
		l.applyDocument()
		return nil
	}
	return all
}

// presenceOf describes an endpoint with all its addresses.
func presenceOf(e policy.Endpoint, addrs []netip.Addr) runtime.Presence {
	p := runtime.Presence{Addrs: addrs, Routes: !e.Guarded || len(e.Allowed) > 0}
	for _, link := range e.Links {
		p.Segments = append(p.Segments, link.Segment)
	}
	if e.ID == api.HostOwner { // it has links only if it is in a separate network
		p.Segments = append(p.Segments, 0)
	}
	return p
}

// KernelChanges converts changes for runtime/netlink. An addition and a removal of the same address cancel out, as when it moves.
func KernelChanges(all []filter.Change) []runtime.PolicyChange {
	net := map[filter.Change]int{}
	for _, c := range all {
		opposite := c
		opposite.Added = !c.Added
		if net[opposite] > 0 {
			net[opposite]--
		} else {
			net[c]++
		}
	}
	var changes []runtime.PolicyChange
	for c, n := range net {
		if n > 0 {
			changes = append(changes, runtime.PolicyChange{Side: c.Operand, Addr: c.Addr, Added: c.Added})
		}
	}
	return changes
}

// KernelPolicy converts a policy for runtime/netlink.
func KernelPolicy(d *filter.Document, m *filter.Members) *runtime.Policy {
	p := &runtime.Policy{Allow: d.Default == filter.Allow, Audit: d.Audit, Claimed: d.Claimed}
	sides := m.All()
	for i := range d.Operands {
		o := &d.Operands[i]
		p.Sides = append(p.Sides, runtime.Side{Text: o.Text, Any: o.Any, Dynamic: o.Dynamic(), Hosts: i == d.Hosts, Nets: o.Nets()})
		p.Members = append(p.Members, sides[i])
	}
	for i, r := range d.Rules {
		p.Rules = append(p.Rules, kernelRule(r, d.RuleText(i)))
	}
	return p
}

func kernelRule(r filter.Rule, text string) runtime.PolicyRule {
	out := runtime.PolicyRule{Text: text, Allow: r.Action == filter.Allow, From: r.From, To: r.To, Protos: r.Protos}
	for _, ports := range r.Ports {
		out.Ports = append(out.Ports, runtime.PortRange(ports))
	}
	return out
}
