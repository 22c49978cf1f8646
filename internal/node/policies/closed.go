package policies

import (
	"cmp"
	"context"
	"fmt"

	"weave.example/weave/internal/node/members"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// The remedies for a policy that the kernel refuses, and for one that this release cannot read.
const (
	kernelRemedy = "see 'weave check', run 'weave policy clear', or launch with --allow-unenforced-policy to run unprotected"
	unreadRemedy = "upgrade weave on this host, or run 'weave policy undo' where the policy was set"
)

// denies reports whether the network has a policy that is no audit.
func (l *Loop) denies() bool {
	if l.unread != "" {
		_, audit := filter.Source(l.core.Document().Text)
		return !audit
	}
	return l.doc != nil && !l.doc.Audit
}

// require runs a check on the loop, if the policy denies anything.
func (l *Loop) require(ctx context.Context, check func(policy.Endpoint) error, e policy.Endpoint) error {
	if l.current.Load().Text == "" {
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
	if refusal != nil {
		return fmt.Errorf("the policy cannot be enforced: %w", refusal)
	}
	return nil
}

// checkAddresses returns an error if an endpoint of this host would have too many addresses with those of e.
func (l *Loop) checkAddresses(e policy.Endpoint) error {
	e = e.With(l.touched.admitted()[e.ID]).With(l.Ends.Endpoint(e.ID))
	if n := max(len(e.Addrs), len(e.LinkLocal)); n > policy.MaxAddrs {
		return fmt.Errorf("it covers %d addresses of a container or host, IPv4 and IPv6 in all networks together, and this one needs %d; use fewer",
			policy.MaxAddrs, n)
	}
	return nil
}

// checkInForce returns why the policy does not apply to an endpoint that the loop has read. It first retries what the kernel has refused.
func (l *Loop) checkInForce(e policy.Endpoint) error {
	if l.unread != "" {
		return fmt.Errorf("%s; %s", l.unread, unreadRemedy)
	}
	if l.fault != "" {
		l.applyDocument()
	}
	if l.fault != "" {
		return fmt.Errorf("the kernel refuses it: %s; %s", l.fault, kernelRemedy)
	}
	var full error
	if len(e.Addrs) > 0 && len(l.Table.Get(members.Key{Origin: l.Name, ID: e.ID}).Addrs) == 0 {
		full = fmt.Errorf("it covers %d containers of a host; detach some, or use another host", policy.MaxEndpoints)
	}
	return cmp.Or(full, l.checkAddresses(e))
}
