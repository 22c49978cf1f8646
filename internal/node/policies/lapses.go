package policies

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// KernelLapse describes a refusal. remove is the advice for removing the policy.
func KernelLapse(r runtime.PolicyRefusal, remove string) api.PolicyLapse {
	why, _, _ := strings.Cut(r.Err.Error(), "\n")
	out := api.PolicyLapse{
		Cause:  "the kernel refuses its rules (" + why + ")",
		Effect: "traffic passes unchecked",
		Remedy: "see 'weave check' for what the kernel lacks",
		Closed: r.Closed,
	}
	if errors.Is(r.Err, unix.EPERM) {
		out.Remedy = "stop the program that owns that table ('nft list ruleset' names it)"
	}
	if r.Allowed {
		out.Remedy += "; " + fmt.Sprintf(relaunch, "=false") + " takes the option back"
		out.Effect = "denied traffic may pass, as --allow-unenforced-policy accepts"
	}
	if r.Closed {
		out.Effect = "the host and its containers and clients get no traffic in each network that lacks the rules"
		out.Remedy += ", " + remove + ", or run unprotected with " + fmt.Sprintf(relaunch, "")
	}
	return out
}

const relaunch = "'weave stop; weave launch --resume --allow-unenforced-policy%s'"

// removalAdvice says how to remove the rules that this host enforces.
func (l *Enforcer) removalAdvice() string {
	if l.parsed == nil {
		return "remove the containers with the label " + filter.LabelFrom
	}
	return "run 'weave policy clear'"
}

// refusals returns the segments in which the kernel lacks the policy. It is safe for concurrent use.
func (l *Enforcer) refusals() map[uint16]runtime.PolicyRefusal {
	if l.Bridge == nil {
		return nil
	}
	return l.Bridge.PolicyRefusals()
}

// refusal returns the first of the refusals, or the zero value.
func (l *Enforcer) refusal() runtime.PolicyRefusal {
	all := l.refusals()
	if len(all) == 0 {
		return runtime.PolicyRefusal{}
	}
	return all[slices.Min(slices.Collect(maps.Keys(all)))]
}

// refusalFor is like refusal for the segments of an endpoint.
func (l *Enforcer) refusalFor(e policy.Endpoint) runtime.PolicyRefusal {
	if len(e.Links) == 0 || l.Bridge == nil {
		return l.refusal()
	}
	for _, link := range e.Links {
		if r := l.Bridge.PolicyRefusalIn(link.Segment); r.Err != nil {
			return r
		}
	}
	return runtime.PolicyRefusal{}
}

// uncoveredLapse describes an endpoint with uncovered addresses.
func (l *Enforcer) uncoveredLapse(id string) api.PolicyLapse {
	addrs := l.uncovered[id]
	which := addrs[0].String()
	if len(addrs) > 1 {
		which += fmt.Sprintf(" and %d more", len(addrs)-1)
	}
	return api.PolicyLapse{
		Cause:  fmt.Sprintf("it covers %d addresses of a container and %d containers of a host", policy.MaxAddrs, policy.MaxEndpoints),
		Effect: fmt.Sprintf("%s gets no traffic at %s", id, which),
		Remedy: "detach addresses or containers",
		Closed: true,
	}
}

// trouble returns why the network's policy is not fully enforced on this host, or "".
func (l *Enforcer) trouble() string {
	switch r := l.refusal(); {
	case r.Err != nil:
		return KernelLapse(r, l.removalAdvice()).String()
	case l.unread != nil:
		return l.unread.String()
	case l.denies() && len(l.uncovered) > 0:
		return l.uncoveredLapse(slices.Min(slices.Collect(maps.Keys(l.uncovered)))).String()
	case l.doc == nil:
		return l.fault // the table of the policy before could not be removed
	}
	return ""
}

// lapseBetween returns why this host does not apply the policy to a connection, or nil.
func (l *Enforcer) lapseBetween(ends ...end) *api.PolicyLapse {
	for _, e := range ends {
		if l.remote(e.holder) {
			continue
		}
		var segment uint16
		if e.link != nil {
			segment = e.link.Segment
		}
		if r, refused := l.refusals()[segment]; refused {
			return new(KernelLapse(r, l.removalAdvice()))
		}
		for id, addrs := range l.uncovered {
			if l.denies() && slices.Contains(addrs, e.addr) {
				return new(l.uncoveredLapse(id))
			}
		}
	}
	return l.unread
}

// lapsesElsewhere asks the other hosts of a connection whether they enforce the policy, and returns a warning for each that says no.
func (l *Enforcer) lapsesElsewhere(ctx context.Context, v api.PolicyVerdict) (warnings []string) {
	hosts := l.hostsOf(v)
	for host, err := range l.askAll(ctx, hosts, change{}, endpointWait) {
		if errors.Is(err, errUnenforced) {
			warnings = append(warnings, fmt.Sprintf("%s %v", hosts[host], err))
		}
	}
	slices.Sort(warnings)
	return warnings
}

// Warnings returns a warning for the launch if the policy is not enforced.
func (l *Enforcer) Warnings(context.Context) []string {
	if s := l.Shown.Load(); s != nil && s.Fault != "" {
		return []string{"the policy is not enforced: " + s.Fault}
	}
	return nil
}
