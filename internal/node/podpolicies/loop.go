package podpolicies

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/netpolicy"
	"weave.example/weave/stack/filter"
)

const (
	retryAfter = 5 * time.Second  // when the kernel refused
	patience   = 10 * time.Second // for the API server to say what a new pod is
)

// Bridge enforces policies; *netlink.Host is one.
type Bridge interface {
	SetPodPolicy(name string, p *runtime.Policy) error
	ChangePodMembers(name string, list []runtime.PolicyChange) error
	PodPolicyCounts(name string) (map[string]runtime.PolicyCount, error)
}

// Loop follows a cluster. One goroutine runs it; the mutex guards what others may ask.
type Loop struct {
	bridge  Bridge
	api     *client.Client
	log     *slog.Logger
	retry   time.Duration
	inputs  chan input
	refused chan struct{} // the kernel has refused something

	mu        sync.Mutex
	core      *netpolicy.Core
	heard     map[string]bool    // kinds of objects
	reminders []api.PodAddresses // until all were heard of
	written   bool               // the kernel has had what follows from them
	troubles  map[string]string
	fault     string        // why the kernel does not have what it should
	progress  chan struct{} // closed when any of this changes
}

// input is news of one kind of objects.
type input struct {
	kind string
	netpolicy.Input
}

// What is followed.
const (
	pods       = "/api/v1/pods"
	namespaces = "/api/v1/namespaces"
	rules      = "/apis/networking.k8s.io/v1/networkpolicies"
)

var kinds = []string{pods, namespaces, rules}

// Open makes a loop for the node that the cluster calls by this name. It asks nobody yet.
func Open(bridge Bridge, where client.Config, node string, log *slog.Logger) (*Loop, error) {
	c, err := client.New(where)
	if err != nil {
		return nil, fmt.Errorf("network policies: %w", err)
	}
	return &Loop{
		bridge: bridge, retry: retryAfter, api: c, log: log, inputs: make(chan input), refused: make(chan struct{}, 1), core: netpolicy.New(node),
		heard: map[string]bool{}, troubles: map[string]string{}, progress: make(chan struct{}),
	}, nil
}

// Run follows the cluster until the context ends. What is in force then stays.
func (l *Loop) Run(ctx context.Context) error {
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
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case in := <-l.inputs:
			l.take(in)
		case <-l.refused:
			retry = time.After(l.retry)
		case <-retry:
			l.again()
		}
	}
}

// follow hands what a feed tells to the loop.
func follow[T kubernetes.Object](ctx context.Context, l *Loop, kind string, convert func(client.Update[T]) netpolicy.Input) {
	feed := client.Feed[T]{
		Client: l.api, Path: kind, Trouble: func(err error) { l.trouble(kind, err) },
		Tell: func(u client.Update[T]) {
			select {
			case l.inputs <- input{kind, convert(u)}:
			case <-ctx.Done():
			}
		},
	}
	feed.Run(ctx)
}

// trouble notes that a kind cannot be followed, and says so once.
func (l *Loop) trouble(kind string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.moved()
	if err == nil {
		if l.troubles[kind] != "" {
			l.log.Info("the API server can be followed again", "path", kind)
		}
		delete(l.troubles, kind)
		return
	}
	if l.troubles[kind] == "" {
		l.log.Warn("the API server cannot be followed: network policies stay as they are", "err", err)
	}
	l.troubles[kind] = err.Error()
}

// moved wakes who waits. The mutex is held.
func (l *Loop) moved() {
	close(l.progress)
	l.progress = make(chan struct{})
}

// take follows news, and what else has come meanwhile: of many changes the kernel gets one.
func (l *Loop) take(in input) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.moved()
	var fx netpolicy.Effects
	for more := true; more; {
		l.heard[in.kind] = true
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

// merge puts later effects behind others.
func merge(all *netpolicy.Effects, later netpolicy.Effects) {
	for d := range all {
		if later[d].Anew {
			all[d] = later[d]
		} else {
			all[d].Changes = append(all[d].Changes, later[d].Changes...)
		}
	}
}

// enforce has the kernel follow. The mutex is held.
func (l *Loop) enforce(fx netpolicy.Effects) {
	if !l.synced() {
		return
	}
	var errs []error
	for _, d := range netpolicy.Directions {
		switch side := l.core.Side(d); {
		case l.fault != "" || fx[d].Anew || !l.written: // the first time whatever is there is replaced
			errs = append(errs, l.bridge.SetPodPolicy(d.String(), kernelPolicy(side)))
		case len(fx[d].Changes) > 0:
			errs = append(errs, l.bridge.ChangePodMembers(d.String(), policies.KernelChanges(fx[d].Changes)))
		}
	}
	err := errors.Join(errs...)
	if err != nil && l.fault == "" {
		l.log.Warn("network policies are not enforced as they should be; trying on", "err", err)
	}
	if l.fault = ""; err != nil {
		l.fault = err.Error()
		select {
		case l.refused <- struct{}{}:
		default: // it is to be tried again anyway
		}
		return
	}
	l.written = true
}

// synced tells that all kinds of objects were heard of.
func (l *Loop) synced() bool { return len(l.heard) == len(kinds) }

// kernelPolicy is a side as the kernel's edge takes it.
func kernelPolicy(s netpolicy.Side) *runtime.Policy {
	if s.Document == nil {
		return nil
	}
	p := policies.KernelPolicy(s.Document, s.Members)
	p.About = s.Selected
	return p
}

// again tries what the kernel refused.
func (l *Loop) again() {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.moved()
	if l.fault != "" {
		l.enforce(netpolicy.Effects{})
	}
}

// Remind tells of a pod that an earlier daemon gave addresses, before Run: the cluster may not have heard of these yet.
func (l *Loop) Remind(pod api.PodAddresses) { l.reminders = append(l.reminders, pod) }

// reminded are those that the cluster still has. The mutex is held.
func (l *Loop) reminded() netpolicy.Input {
	attached := map[kubernetes.Key][]netip.Addr{}
	for _, p := range l.reminders {
		if k := (kubernetes.Key{Namespace: p.Namespace, Name: p.Name}); l.core.Knows(k, p.UID) {
			attached[k] = p.Addresses
		}
	}
	l.reminders = nil
	return netpolicy.Input{Attached: attached}
}

// AwaitPod implements api.Pods: it returns once what policies say of a new pod is in force.
func (l *Loop) AwaitPod(ctx context.Context, pod api.PodAddresses) error {
	key := kubernetes.Key{Namespace: pod.Namespace, Name: pod.Name}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for given := false; ; {
		l.mu.Lock()
		ready := l.synced() && l.core.Knows(key, pod.UID)
		if ready && !given {
			l.enforce(l.core.Step(netpolicy.Input{Attached: map[kubernetes.Key][]netip.Addr{key: pod.Addresses}}))
			given = true
		}
		done, progress, why := ready && l.fault == "", l.progress, l.fault
		if !ready {
			why = "the API server has not told yet of this pod"
			for _, t := range l.troubles {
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
			return &api.StatusError{Code: http.StatusServiceUnavailable, Text: fmt.Sprintf("the network policies of pod %s are not in force: %s", key, why)}
		}
	}
}

// Addresses are those of a pod that a user calls NAMESPACE/NAME.
func (l *Loop) Addresses(key kubernetes.Key) []netip.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.Addresses(key)
}

// Explain tells what the policies of both ends say of a connection, the sender's first; it has nothing of ends that are no pods.
func (l *Loop) Explain(from, to netip.Addr, proto uint8, port uint16) []netpolicy.Verdict {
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

// Status says what is in force on this host.
func (l *Loop) Status() api.PodPolicyStatus {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := api.PodPolicyStatus{Server: l.api.Server(), Fault: l.fault, Waiting: !l.synced()}
	for _, t := range l.troubles {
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
			r := api.PodPolicyRule{Direction: d.String(), PolicyCount: api.PolicyCount{Text: text, Packets: counts[text].Packets, Bytes: counts[text].Bytes}}
			for _, k := range side.Reasons[i] {
				r.Policies = append(r.Policies, k.String())
			}
			r.Denies = side.Document.Rules[i].Action == filter.Deny
			s.Rules = append(s.Rules, r)
		}
	}
	return s
}
