package policies

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/policies/workloads"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/netpolicy"
	"weave.example/weave/stack/filter"
)

const (
	retryAfter = 5 * time.Second  // after the kernel rejected an update
	podTimeout = 10 * time.Second // for the API server to report a new pod
)

// PodBridge enforces policies. *netlink.Host implements it.
type PodBridge interface {
	SetPodPolicy(name string, p *runtime.Policy) error
	ChangePodMembers(name string, list []runtime.PolicyChange) error
	PodPolicyCounts(name string) (map[string]runtime.PolicyCount, error)
	PodPolicyRefusal() runtime.PolicyRefusal
}

// PodEnforcer follows a cluster and enforces its network policies. mu guards the fields below it.
type PodEnforcer struct {
	bridge PodBridge
	api    *client.Client
	log    *slog.Logger
	retry  time.Duration
	inputs chan input
	again  *time.Timer // fires when an update that the kernel rejected is to be repeated

	mu         sync.Mutex
	core       *netpolicy.Core
	listed     map[string]bool    // kinds whose first list has arrived
	reminders  []api.PodAddresses // from Restore; applied once all kinds are listed
	written    bool               // the kernel has received the first complete rule set
	feedErrors map[string]string  // current errors, by kind
	fault      string             // why the kernel's rules are out of date, or ""
	progress   chan struct{}      // closed and replaced when the fields above change

	inventory *workloads.Inventory
	unlisted  map[string]error     // by kind: why the inventory lacks it
	services  []api.ClusterService // of the inventory; nil after a change
}

// input is an update of one kind of object.
type input struct {
	kind string
	netpolicy.Input
}

// API paths of the watched kinds.
const (
	pods       = "/api/v1/pods"
	namespaces = "/api/v1/namespaces"
	rules      = "/apis/networking.k8s.io/v1/networkpolicies"
)

var kinds = []string{pods, namespaces, rules}

// openPods returns a loop for the node with this name. It sends no request yet.
func openPods(bridge PodBridge, where client.Config, node string, log *slog.Logger) (*PodEnforcer, error) {
	c, err := client.New(where)
	if err != nil {
		return nil, fmt.Errorf("network policies: %w", err)
	}
	again := time.NewTimer(retryAfter)
	again.Stop()
	return &PodEnforcer{
		bridge: bridge, retry: retryAfter, api: c, log: log, inputs: make(chan input), again: again, core: netpolicy.New(node),
		listed: map[string]bool{}, feedErrors: map[string]string{}, progress: make(chan struct{}),
		inventory: workloads.New(), unlisted: map[string]error{pods: errNotListed, services: errNotListed, endpoints: errNotListed},
	}, nil
}

// Run follows the cluster until ctx ends. The rules stay in force afterwards.
func (l *PodEnforcer) Run(ctx context.Context) error {
	defer l.api.Close()
	var feeds sync.WaitGroup
	defer feeds.Wait()
	feeds.Go(func() {
		follow(ctx, l, pods, func(u client.Update[*kubernetes.Pod]) netpolicy.Input {
			return netpolicy.Input{Pods: u.Put, GonePods: u.Gone}
		})
	})
	feeds.Go(func() {
		follow(ctx, l, namespaces, func(u client.Update[*kubernetes.Namespace]) netpolicy.Input {
			return netpolicy.Input{Namespaces: u.Put, GoneNamespaces: u.Gone}
		})
	})
	feeds.Go(func() {
		follow(ctx, l, rules, func(u client.Update[*kubernetes.NetworkPolicy]) netpolicy.Input {
			return netpolicy.Input{Policies: u.Put, GonePolicies: u.Gone}
		})
	})
	feeds.Go(func() { takeStock(ctx, l, services, l.inventory.UpdateServices) })
	feeds.Go(func() { takeStock(ctx, l, endpoints, l.inventory.UpdateEndpoints) })
	for {
		select {
		case <-ctx.Done():
			return nil
		case in := <-l.inputs:
			l.apply(in)
		case <-l.again.C:
			l.retryEnforce()
		}
	}
}

// follow forwards the updates of one kind to the loop.
func follow[T kubernetes.Object](ctx context.Context, l *PodEnforcer, kind string, convert func(client.Update[T]) netpolicy.Input) {
	feed := client.Feed[T]{
		Client: l.api, Path: kind, OnError: func(err error) { l.setFeedError(kind, err) },
		OnUpdate: func(u client.Update[T]) {
			select {
			case l.inputs <- input{kind, convert(u)}:
			case <-ctx.Done():
			}
		},
	}
	feed.Run(ctx)
}

// setFeedError records a feed's error, or nil after it has recovered. It logs only the first error and the recovery.
func (l *PodEnforcer) setFeedError(kind string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.notify()
	if err == nil {
		if l.feedErrors[kind] != "" {
			l.log.Info("watching the API server again", "path", kind)
		}
		delete(l.feedErrors, kind)
		return
	}
	if l.feedErrors[kind] == "" {
		l.log.Warn("cannot watch the API server; network policies stay as they are", "err", err)
	}
	l.feedErrors[kind] = err.Error()
}

// notify wakes all waiters. l.mu must be held.
func (l *PodEnforcer) notify() {
	close(l.progress)
	l.progress = make(chan struct{})
}

// apply processes in and all queued inputs, so that many changes become one kernel update.
func (l *PodEnforcer) apply(in input) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.notify()
	var fx netpolicy.Effects
	for more := true; more; {
		l.listed[in.kind], l.unlisted[in.kind], l.services = true, nil, nil
		l.inventory.UpdatePods(in.Pods, in.GonePods)
		merge(&fx, l.core.Step(in.Input))
		select {
		case in = <-l.inputs:
		default:
			more = false
		}
	}
	if len(l.reminders) > 0 && l.synced() {
		merge(&fx, l.core.Step(l.reminded()))
	}
	l.enforce(fx)
}

// merge appends later effects to all.
func merge(all *netpolicy.Effects, later netpolicy.Effects) {
	for d := range all {
		if later[d].Anew {
			all[d] = later[d]
		} else {
			all[d].Changes = append(all[d].Changes, later[d].Changes...)
		}
	}
}

// enforce updates the kernel. l.mu must be held.
func (l *PodEnforcer) enforce(fx netpolicy.Effects) {
	if !l.synced() {
		return
	}
	var errs []error
	for _, d := range netpolicy.Directions {
		switch side := l.core.Side(d); {
		case l.fault != "" || fx[d].Anew || !l.written: // the first update replaces the rules of an earlier daemon
			errs = append(errs, l.bridge.SetPodPolicy(d.String(), kernelPolicy(side)))
		case len(fx[d].Changes) > 0:
			errs = append(errs, l.bridge.ChangePodMembers(d.String(), KernelChanges(fx[d].Changes)))
		}
	}
	err := errors.Join(errs...)
	if err != nil && l.fault == "" {
		l.log.Warn("cannot enforce all network policies; retrying", "err", err)
	}
	if l.fault = ""; err != nil {
		l.fault = err.Error()
		l.again.Reset(l.retry)
		return
	}
	l.written = true
}

// lapse returns what follows from the kernel's refusal of the rules, or nil.
func (l *PodEnforcer) lapse() *api.PolicyLapse {
	r := l.bridge.PodPolicyRefusal()
	if r.Err == nil {
		return nil
	}
	return new(KernelLapse(r, "delete the network policies that select this node's pods"))
}

// trouble returns why the kernel's rules are out of date, or "". l.mu must be held.
func (l *PodEnforcer) trouble() string {
	lapse := l.lapse()
	if lapse == nil {
		return l.fault
	}
	if l.fault == "" { // the firewall's own repair has failed; the retry wakes those that wait
		l.fault = lapse.Cause
		l.again.Reset(l.retry)
	}
	return lapse.String()
}

// synced reports whether all kinds have been listed.
func (l *PodEnforcer) synced() bool { return len(l.listed) == len(kinds) }

// kernelPolicy converts a side for the PodBridge.
func kernelPolicy(s netpolicy.Side) *runtime.Policy {
	if s.Document == nil {
		return nil
	}
	p := KernelPolicy(s.Document, s.Members)
	p.About = s.Selected
	return p
}

// retryEnforce repeats an update that the kernel rejected.
func (l *PodEnforcer) retryEnforce() {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.notify()
	if l.fault != "" {
		l.enforce(netpolicy.Effects{})
	}
}

// Restore adds a pod that an earlier daemon attached, because the cluster may not list its addresses yet. It must be called before Run.
func (l *PodEnforcer) Restore(pod api.PodAddresses) { l.reminders = append(l.reminders, pod) }

// reminded returns the reminders whose pods still exist, and clears the list. l.mu must be held.
func (l *PodEnforcer) reminded() netpolicy.Input {
	attached := map[kubernetes.Key][]netip.Addr{}
	for _, p := range l.reminders {
		if k := (kubernetes.Key{Namespace: p.Namespace, Name: p.Name}); l.core.Knows(k, p.UID) {
			attached[k] = p.Addresses
		}
	}
	l.reminders = nil
	return netpolicy.Input{Attached: attached}
}

// AwaitPod implements api.AwaitPod. It returns once the policies for a new pod are in force.
func (l *PodEnforcer) AwaitPod(ctx context.Context, pod api.PodAddresses) error {
	key := kubernetes.Key{Namespace: pod.Namespace, Name: pod.Name}
	ctx, cancel := context.WithTimeout(ctx, podTimeout)
	defer cancel()
	for given := false; ; {
		l.mu.Lock()
		ready := l.synced() && l.core.Knows(key, pod.UID)
		if ready && !given {
			l.enforce(l.core.Step(netpolicy.Input{Attached: map[kubernetes.Key][]netip.Addr{key: pod.Addresses}}))
			given = true
		}
		why := l.trouble()
		done := ready && (why == "" || l.bridge.PodPolicyRefusal().Allowed)
		progress := l.progress
		if !ready {
			why = "the API server has not reported this pod yet"
			for _, t := range l.feedErrors {
				why = t
			}
		}
		l.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-progress:
		case <-ctx.Done():
			return &api.Error{Kind: api.KindUnavailable, Text: fmt.Sprintf("the network policies of pod %s are not in force: %s", key, why)}
		}
	}
}

// InForce reports whether the kernel has the rules for the cluster's policies.
func (l *PodEnforcer) InForce() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written && l.trouble() == ""
}

// Addresses returns the addresses of a pod.
func (l *PodEnforcer) Addresses(key kubernetes.Key) []netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Addresses(key)
}

// Explain returns the verdicts on a connection for both ends, the sender's first. An end that is not a pod has no verdict.
func (l *PodEnforcer) Explain(from, to netip.Addr, proto uint8, port uint16) []netpolicy.Verdict {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []netpolicy.Verdict
	if k, ok := l.core.Holder(from); ok {
		out = append(out, l.core.Explain(netpolicy.Egress, k, from, to, proto, port))
	}
	if k, ok := l.core.Holder(to); ok {
		out = append(out, l.core.Explain(netpolicy.Ingress, k, from, to, proto, port))
	}
	return out
}

// Status returns the rules in force on this host.
func (l *PodEnforcer) Status() api.PodPolicyStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := api.PodPolicyStatus{Server: l.api.Server(), Fault: l.trouble(), Waiting: !l.synced()}
	for _, t := range l.feedErrors {
		s.Away = t
	}
	for _, d := range netpolicy.Directions {
		side := l.core.Side(d)
		if side.Document == nil {
			continue
		}
		counts, err := l.bridge.PodPolicyCounts(d.String())
		if err != nil {
			l.log.Debug("counters of network policies cannot be read", "err", err)
		}
		for i := range side.Document.Rules {
			text := side.Document.RuleText(i)
			r := api.PodPolicyRule{Direction: d.String(), Text: text, Packets: counts[text].Packets, Bytes: counts[text].Bytes}
			for _, k := range side.Reasons[i] {
				r.Policies = append(r.Policies, k.String())
			}
			r.Denies = side.Document.Rules[i].Action == filter.Deny
			s.Rules = append(s.Rules, r)
		}
	}
	return s
}

// reportPause is the minimum time between two reports. Each costs a pass over all pods.
const reportPause = time.Second

// FollowAddresses reports the addresses of all pods once they are known and again after changes, until ctx ends.
func (l *PodEnforcer) FollowAddresses(ctx context.Context, report func([]netip.Addr)) {
	for ctx.Err() == nil {
		l.mu.Lock()
		known, list, progress := l.listed[pods], l.core.InUse(), l.progress
		l.mu.Unlock()
		if known {
			report(list)
			wait.Sleep(ctx, reportPause)
		}
		select {
		case <-ctx.Done():
		case <-progress:
		}
	}
}
