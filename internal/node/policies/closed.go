package policies

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// denies reports whether this host enforces a label, or a policy that is no audit.
func (l *Enforcer) denies() bool { return l.doc != nil && !l.doc.Audit }

// require runs a check on the loop, if the policy denies anything.
func (l *Enforcer) require(ctx context.Context, check func(policy.Endpoint) error, e policy.Endpoint) error {
	if l.current.Load().Text == "" && l.Shown.Load() == nil {
		return nil
	}
	var refusal error
	_, err := l.ask(ctx, inspection(func() {
		if l.denies() {
			refusal = check(e)
		}
	}))
	if err != nil {
		return err
	}
	return refusal
}

// CheckLabels returns an error if a label that restricts a container's connections cannot be read, or if the kernel would refuse its rules.
// The caller must not show such a container to Endpoints, because refused rules close the bridge.
func (l *Enforcer) CheckLabels(ctx context.Context, labels map[string]string) error {
	if err := filter.CheckLabels(labels); err != nil {
		return api.Invalid(err.Error())
	}
	if l.Bridge == nil || labels[filter.LabelFrom] == "" {
		return nil
	}
	var r runtime.PolicyRefusal
	if _, err := l.ask(ctx, inspection(func() { r = l.probeKernel() })); err != nil || r.Err == nil || r.Allowed {
		return err
	}
	lapse := KernelLapse(r, "")
	return fmt.Errorf("%w: %s; %s, or remove the label %s", api.ErrUnenforced, lapse.Cause, lapse.Remedy, filter.LabelFrom)
}

// probeKernel returns the kernel's refusal of an audit, which closes nothing. Beside rules that deny, it leaves the answer to checkInForce.
func (l *Enforcer) probeKernel() runtime.PolicyRefusal {
	if l.denies() {
		return runtime.PolicyRefusal{}
	}
	if l.doc == nil {
		audit, _ := filter.Parse(filter.Audited("default allow\n"))           // cannot fail
		_ = l.Bridge.SetPolicy(KernelPolicy(audit, filter.NewMembers(audit))) // the refusal has the error
		defer l.retry()                                                       // removes it
	}
	return l.Bridge.PolicyRefusalIn(0)
}

// checkAddresses returns an error if an endpoint of this host would have too many addresses with those of e.
func (l *Enforcer) checkAddresses(e policy.Endpoint) error {
	e = e.With(l.touched.admitted()[e.ID]).With(l.Ends.Endpoint(e.ID))
	if n := max(len(e.Addrs), len(e.LinkLocal)); n > policy.MaxAddrs {
		return fmt.Errorf("%v: it covers %d addresses of a container or host, IPv4 and IPv6 in all networks together, and this one needs %d; use fewer",
			api.ErrUnenforced, policy.MaxAddrs, n) // not wrapped, because waiting does not help
	}
	return nil
}

// checkInForce returns why the policy does not apply to an endpoint that the loop has read. It first retries what the kernel has refused.
func (l *Enforcer) checkInForce(e policy.Endpoint) error {
	if l.unread != nil {
		return fmt.Errorf("%w: %s; %s", api.ErrUnenforced, l.unread.Cause, l.unread.Remedy)
	}
	r := l.refusalFor(e)
	if r.Err != nil && !r.Allowed {
		l.retry()
		l.finishWriting()
		r = l.refusalFor(e)
	}
	if r.Err != nil && !r.Allowed {
		return fmt.Errorf("%w: %v", api.ErrUnenforced, KernelLapse(r, l.removalAdvice()))
	}
	if len(l.uncovered[e.ID]) > 0 {
		return fmt.Errorf("%w: %v", api.ErrUnenforced, l.uncoveredLapse(e.ID))
	}
	return nil
}

// checkFence returns why the namespace of an endpoint that the loop has read lacks its fence.
func (l *Enforcer) checkFence(ctx context.Context, id string) error {
	var fault error
	_, err := l.ask(ctx, inspection(func() { fault = l.fences.spaces[l.fences.of[id]].fault() }))
	if err != nil || fault == nil {
		return err
	}
	return fmt.Errorf("%w: %v", api.ErrUnenforced, fault)
}

// noteUncovered records which addresses of this host's endpoints in an input the core has left out, and reports whether these have changed.
func (l *Enforcer) noteUncovered(in policy.Input) (changed bool) {
	for _, e := range ownIn(in, maps.Keys(l.uncovered)) {
		known := l.Table.Get(members.Key{Origin: l.Name, ID: e.ID})
		left := slices.DeleteFunc(slices.Concat(e.Addrs, e.LinkLocal), func(a netip.Addr) bool {
			return slices.Contains(known.Addrs, a) || slices.Contains(known.LinkLocal, a)
		})
		changed = changed || !slices.Equal(left, l.uncovered[e.ID])
		l.uncovered[e.ID] = left
		if len(left) == 0 {
			delete(l.uncovered, e.ID)
		}
	}
	return changed
}

// barUncovered adds rules that deny all traffic of the uncovered addresses. These are in no group, so they would escape its deny rules.
func (l *Enforcer) barUncovered(doc *filter.Document) *filter.Document {
	if doc.Audit {
		return doc
	}
	var all []netip.Addr
	for _, addrs := range l.uncovered {
		all = append(all, addrs...)
	}
	return doc.WithBarred("(uncovered)", all)
}

// parse returns the rules to enforce for a document. If a later release has written it, the policy before stays in force, so that one
// command does not cut off all hosts that await their upgrade. If that policy denied nothing or is unknown, everything is denied.
func (l *Enforcer) parse(d policy.Document) *filter.Document {
	doc, err := filter.Parse(d.Text)
	if err == nil {
		l.readable = d.Text
		l.unread = nil
		return doc
	}
	l.unread = &api.PolicyLapse{
		Cause:  fmt.Sprintf("the host's version of weave cannot read it (%v)", err),
		Effect: "the policy before stays in force, and nothing new is attached",
		Remedy: "upgrade weave, or run 'weave policy undo' where the policy was set",
	}
	if l.readable == "" && d.Before != nil {
		l.readable = *d.Before
	}
	doc, err = filter.Parse(l.readable)
	if _, audit := filter.Source(d.Text); audit {
		l.unread.Effect = "the audit records nothing"
		doc, _ = filter.Parse(filter.Audited("default allow\n")) // cannot fail
	} else if err != nil || doc.Audit {
		l.unread.Effect = "everything is denied"
		l.unread.Closed = true
		doc, _ = filter.Parse("default deny\n") // cannot fail
	}
	l.log.Warn("the policy is not enforced on this host", "reason", l.unread)
	return doc
}
