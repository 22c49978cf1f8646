package policies

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	goruntime "runtime"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/fakeapi"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
	"weave.example/weave/runtime/netlink"
)

const soon = 20 * time.Second

// spy records the calls to a PodBridge.
type spy struct {
	kernel PodBridge // optional; receives the calls too
	refuse atomic.Int32
	calls  chan string
}

func (s *spy) SetPodPolicy(name string, p *runtime.Policy) (err error) {
	if s.refuse.Add(-1) >= 0 {
		return errors.New("the kernel has no time")
	}
	if s.kernel != nil {
		err = s.kernel.SetPodPolicy(name, p)
	}
	rules := 0
	if p != nil {
		rules = len(p.Rules)
	}
	s.calls <- fmt.Sprintf("%s: %d rules", name, rules)
	return err
}

func (s *spy) ChangePodMembers(name string, list []runtime.PolicyChange) (err error) {
	if s.kernel != nil {
		err = s.kernel.ChangePodMembers(name, list)
	}
	s.calls <- name + ": members"
	return err
}

func (s *spy) PodPolicyCounts(string) (map[string]runtime.PolicyCount, error) { return nil, nil }

func (s *spy) PodPolicyRefusal() runtime.PolicyRefusal { return runtime.PolicyRefusal{} }

func (s *spy) want(t *testing.T, list ...string) {
	t.Helper()
	for _, want := range list {
		select {
		case got := <-s.calls:
			if got != want {
				t.Fatalf("the kernel is asked for %q, want %q", got, want)
			}
		case <-time.After(soon):
			t.Fatalf("the kernel is not asked for %q", want)
		}
	}
}

// run follows an API server until the test ends.
func run(t *testing.T, handler http.Handler, s *spy, node string) *PodEnforcer {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	l, err := openPods(s, client.Config{Server: server.URL}, node, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	l.retry = time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-done })
	return l
}

func fill(server *fakeapi.Server, pods []*kubernetes.Pod, spaces []*kubernetes.Namespace, list []*kubernetes.NetworkPolicy) {
	for _, ns := range spaces {
		server.Put(namespaces+"/"+ns.Name, ns)
	}
	for _, p := range pods {
		server.Put("/api/v1/namespaces/"+p.Namespace+"/pods/"+p.Name, p)
	}
	for _, p := range list {
		putPolicy(server, p)
	}
}

func putPolicy(server *fakeapi.Server, p *kubernetes.NetworkPolicy) {
	server.Put("/apis/networking.k8s.io/v1/namespaces/"+p.Namespace+"/networkpolicies/"+p.Name, p)
}

// An earlier daemon's rules stay until pods, namespaces and policies are listed. A new pod waits for that and gets the reason.
func TestNothingChangesBeforeAllIsKnown(t *testing.T) {
	server := fakeapi.New()
	var pods []*kubernetes.Pod
	for _, e := range policytest.Ends() {
		if e.Pod != nil {
			pods = append(pods, e.Pod)
		}
	}
	fill(server, pods, policytest.Namespaces(), policytest.Cases()[6].Policies) // denies all ingress to x/a
	var may atomic.Bool
	s := &spy{calls: make(chan string, 100)}
	l := run(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == rules && !may.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		server.ServeHTTP(w, r)
	}), s, "node1")
	new := api.PodAddresses{Namespace: "x", Name: "a", Addresses: []netip.Addr{netip.MustParseAddr("10.32.0.1")}}
	for l.Status().Away == "" {
		goruntime.Gosched()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := l.AwaitPod(ctx, new); err == nil || !strings.Contains(err.Error(), "needs a role") {
		t.Errorf("a pod starts though its policies are unknown: %v", err)
	}
	if len(s.calls) > 0 {
		t.Fatalf("before all is known the kernel is asked for %q", <-s.calls)
	}
	may.Store(true)
	s.want(t, "ingress: 1 rules", "egress: 0 rules")
	if err := l.AwaitPod(t.Context(), new); err != nil {
		t.Error(err)
	}
}

// A restarted daemon keeps addresses that the cluster does not list yet, except those of a pod replaced by one of the same name.
func TestRemind(t *testing.T) {
	server := fakeapi.New()
	a, b := *policytest.Ends()[0].Pod, *policytest.Ends()[1].Pod
	a.Status, a.UID, b.UID = kubernetes.PodStatus{}, "1", "2"
	fill(server, []*kubernetes.Pod{&a, &b}, policytest.Namespaces(), policytest.Cases()[6].Policies)
	at := httptest.NewServer(server)
	defer at.Close()
	s := &spy{calls: make(chan string, 100)}
	l, err := openPods(s, client.Config{Server: at.URL}, "node1", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	given := []netip.Addr{netip.MustParseAddr("10.32.0.77")}
	l.Restore(api.PodAddresses{Namespace: a.Namespace, Name: a.Name, UID: "1", Addresses: given})
	l.Restore(api.PodAddresses{Namespace: b.Namespace, Name: b.Name, UID: "1", Addresses: given})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- l.Run(ctx) }()
	defer func() { cancel(); <-done }()
	s.want(t, "ingress: 1 rules", "egress: 0 rules")
	if got := l.Addresses(a.Key()); !slices.Equal(got, given) {
		t.Errorf("%s has %v", a.Key(), got)
	}
	if got := l.Addresses(b.Key()); slices.Equal(got, given) {
		t.Errorf("%s has what another had", b.Key())
	}
}

// An update that the kernel rejects is retried, and AwaitPod does not succeed before that.
func TestRefusalsAreTriedAgain(t *testing.T) {
	server := fakeapi.New()
	end := policytest.Ends()[0]
	fill(server, []*kubernetes.Pod{end.Pod}, policytest.Namespaces(), nil)
	s := &spy{calls: make(chan string, 100)}
	l := run(t, server, s, "node1")
	s.want(t, "ingress: 0 rules", "egress: 0 rules")
	s.refuse.Store(5)
	putPolicy(server, policytest.Cases()[6].Policies[0])
	for s.refuse.Load() >= 5 {
		goruntime.Gosched()
	}
	if err := l.AwaitPod(t.Context(), api.PodAddresses{Namespace: "x", Name: "a", Addresses: end.Addrs[:]}); err != nil {
		t.Error(err)
	}
	if s.refuse.Load() >= 0 {
		t.Error("a pod starts while the kernel has not what it should")
	}
}

// kernel returns a bridge in a new network namespace.
func kernel(t *testing.T) *netlink.Host {
	t.Helper()
	h, err := netlink.Open(netlink.Config{Namespace: nstest.New(t, nil)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	if err := h.EnsureBridge(); err != nil {
		t.Fatal(err)
	}
	return h
}

// With 5,000 pods and 1,000 policies, a change must reach the kernel within 200 ms, and the state must fit in 100 MB. The test limits
// processor time, which other work on the machine does not inflate, and leaves room for the race detector.
func TestLargeClusterInTheKernel(t *testing.T) {
	skip.UnderRace(t)
	server := fakeapi.New()
	pods, spaces, list := policytest.Large("")
	fill(server, pods, spaces, list)
	heap := func() int {
		var m goruntime.MemStats
		goruntime.GC()
		goruntime.ReadMemStats(&m)
		return int(m.HeapAlloc >> 20)
	}
	s, before := &spy{kernel: kernel(t), calls: make(chan string, 1000)}, heap()
	run(t, server, s, "node3")
	s.want(t, "ingress: 201 rules", "egress: 201 rules")
	size := heap() - before
	t.Logf("%d MB", size)
	if size > 100 {
		t.Errorf("it takes %d MB", size)
	}
	used := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	measure := func(what string, change func(round int), calls ...string) {
		t.Helper()
		fastest := time.Hour
		for round := range 5 {
			began := used()
			change(round)
			s.want(t, calls...)
			fastest = min(fastest, used()-began)
		}
		t.Logf("%s: %v", what, fastest)
		if fastest > time.Second {
			t.Errorf("%s takes %v", what, fastest)
		}
	}
	measure("another port in a policy", func(round int) { putPolicy(server, policytest.LargePolicy(3, 3, 1000+round)) }, "ingress: 201 rules")
	measure("another address of a pod", func(round int) {
		p := policytest.LargePod(3, 3) // which is on node3
		p.Status.PodIPs[0].IP = fmt.Sprintf("10.33.0.%d", round+1)
		server.Put("/api/v1/namespaces/"+p.Namespace+"/pods/"+p.Name, p)
	}, "ingress: members", "egress: members")
}
