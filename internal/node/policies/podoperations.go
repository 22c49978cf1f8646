package policies

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/stack/filter"
)

// Operations returns the operations of the CNI plugin on pods.
func (l *PodEnforcer) Operations() []api.Handler {
	return []api.Handler{api.Action(api.AwaitPod, l.AwaitPod)}
}

// Describe adds a problem to the host's description while the network policies are not enforced, or cannot be read.
func (l *PodEnforcer) Describe(_ context.Context, d *api.Description) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if why := l.trouble(); why != "" {
		d.AddProblems(api.ProblemPolicy, "the network policies of Kubernetes are not enforced: "+why)
	}
	if len(l.feedErrors) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(l.feedErrors)))
		d.AddProblems(api.ProblemFailure, "cannot watch the API server, so network policies stay as they are and new pods wait: "+l.feedErrors[first])
	}
}

// With returns a judge that adds the network policies to weave's own.
func (l *PodEnforcer) With(own Judge) Judge { return both{own, l} }

type both struct {
	own  Judge
	pods *PodEnforcer
}

// PolicyStatus implements Judge.
func (b both) PolicyStatus(ctx context.Context) (api.PolicyStatus, error) {
	s, err := b.own.PolicyStatus(ctx)
	if err == nil {
		pods := b.pods.Status()
		s.Pods = &pods
	}
	return s, err
}

// TestPolicy implements Judge. It also accepts pods as NAMESPACE/NAME.
func (b both) TestPolicy(ctx context.Context, f api.Flow) (api.PolicyVerdict, error) {
	v, err := b.own.TestPolicy(ctx, api.Flow{From: b.address(f.From, f.To), To: b.address(f.To, f.From), Service: f.Service})
	if err != nil {
		return v, err
	}
	var proto uint8
	var port uint16
	if f.Service != "" {
		if proto, port, err = filter.ParseService(f.Service); err != nil {
			return v, api.Invalid(err.Error())
		}
	}
	src, _ := netip.ParseAddr(v.From.Address) // valid: formatted by TestPolicy above
	dst, _ := netip.ParseAddr(v.To.Address)
	v.Pods = b.pods.verdicts(src, dst, proto, port)
	if v.Lapse == nil {
		v.Lapse = b.pods.lapse()
	}
	for _, one := range v.Pods {
		v.Allowed = v.Allowed && one.Allowed
	}
	return v, nil
}

// Denies returns why the network policies deny a connection, or "". The text is the same for all pods of a workload.
func (l *PodEnforcer) Denies(from, to netip.Addr, proto uint8, port uint16) string {
	for _, v := range l.verdicts(from, to, proto, port) {
		if !v.Allowed {
			space, name, _ := strings.Cut(v.Pod, "/")
			workload := l.WorkloadOf(map[string]string{api.LabelPodNamespace: space, api.LabelPodName: name})
			return fmt.Sprintf("%s of %s: no rule of %s", v.Direction, workload, strings.Join(v.Policies, ", "))
		}
	}
	return ""
}

// verdicts converts the result of Explain for the API.
func (l *PodEnforcer) verdicts(from, to netip.Addr, proto uint8, port uint16) (list []api.PodVerdict) {
	for _, said := range l.Explain(from, to, proto, port) {
		one := api.PodVerdict{Direction: said.Direction.String(), Pod: said.Pod.String(), Allowed: said.Allowed}
		for _, k := range said.Policies {
			one.Policies = append(one.Policies, k.String())
		}
		list = append(list, one)
	}
	return list
}

// address resolves NAMESPACE/NAME to an address of the pod, preferably in the family of other. It returns other names unchanged.
func (b both) address(text, other string) string {
	of := func(text string) []netip.Addr {
		space, name, is := strings.Cut(text, "/")
		if a, err := netip.ParseAddr(text); err == nil {
			return []netip.Addr{a.Unmap()}
		}
		if !is {
			return nil
		}
		return b.pods.Addresses(kubernetes.Key{Namespace: space, Name: name})
	}
	own, theirs := of(text), of(other)
	for _, a := range own {
		for _, o := range theirs {
			if a.Is4() == o.Is4() {
				return a.String()
			}
		}
	}
	if len(own) > 0 {
		return own[0].String()
	}
	return text
}
