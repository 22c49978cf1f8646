package workloads

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/kubernetes"
)

func key(name string) kubernetes.Key { return kubernetes.Key{Namespace: "shop", Name: name} }

// newPod returns a pod whose controller is KIND/NAME, if any, with labels such as app=web.
func newPod(name, controller string, labels ...string) *kubernetes.Pod {
	p := &kubernetes.Pod{Namespace: "shop", Name: name, Labels: map[string]string{}}
	if kind, name, is := strings.Cut(controller, "/"); is {
		p.OwnerReferences = []kubernetes.Reference{{Kind: kind, Name: name, Controller: true}}
	}
	for _, label := range labels {
		k, v, _ := strings.Cut(label, "=")
		p.Labels[k] = v
	}
	return p
}

func TestWorkloads(t *testing.T) {
	v := New()
	stranger, onHost := newPod("web", "", "app=web"), newPod("agent", "", "app=web")
	stranger.Namespace, onHost.Spec.HostNetwork = "test", true
	v.UpdatePods([]*kubernetes.Pod{
		stranger, onHost,
		newPod("web-1", "ReplicaSet/web-5d4f", "app=web", "pod-template-hash=5d4f", "commit=a"),
		newPod("web-2", "ReplicaSet/web-77c9", "app=web", "pod-template-hash=77c9", "commit=b"),
		newPod("debug", "", "app=web", "role=debug"),
		newPod("db-0", "StatefulSet/db", "app=db", "statefulset.kubernetes.io/pod-name=db-0", "controller-revision-hash=1", "app.kubernetes.io/version=2"),
		newPod("twin", "Node/node1", "app=db"),
		newPod("backup-1", "Job/backup-29000001", "app=backup", "job-name=backup-29000001", "batch.kubernetes.io/controller-uid=1"),
		newPod("tick-1", "Job/tick-29000001", "job-name=tick-29000001"),
		newPod("once-1", "Job/once-20240131", "job-name=once-20240131"),
	}, []kubernetes.Key{key("web-1"), key("backup-1")})
	var got []string
	for _, w := range v.Pods().Workloads(map[Owner]kubernetes.Selector{{"Deployment", key("web")}: {MatchLabels: map[string]string{"app": "web"}}}) {
		got = append(got, fmt.Sprintf("%s %s %s %s", w, w.Pods, strings.ReplaceAll(w.Selector, `"`, ""), w.Alike))
	}
	if diff := cmp.Diff([]string{
		"CronJob shop/backup [backup-1] {matchLabels:{app:backup}} []",
		"StatefulSet shop/db [db-0] {matchLabels:{app:db}} [Pod shop/twin]",
		"Pod shop/debug [debug] {matchLabels:{app:web,role:debug}} []",
		"Job shop/once-20240131 [once-1] {matchLabels:{job-name:once-20240131}} []",
		"CronJob shop/tick [tick-1]  []",
		"Pod shop/twin [twin] {matchLabels:{app:db}} [StatefulSet shop/db]",
		"Deployment shop/web [web-1 web-2] {matchLabels:{app:web},matchExpressions:[{key:role,operator:NotIn,values:[debug]}]} []",
		"Pod test/web [web] {matchLabels:{app:web}} []",
	}, got); diff != "" {
		t.Error(diff)
	}
}

// The oldest deleted pods are forgotten, but not their successors of the same name.
func TestDeletedPodsAreBounded(t *testing.T) {
	v, db := New(), []*kubernetes.Pod{newPod("db-0", "StatefulSet/db")}
	v.UpdatePods(db, []kubernetes.Key{key("db-0")})
	v.UpdatePods(db, nil)
	for i := range maxDeleted + 1 {
		p := newPod(fmt.Sprint(i), "DaemonSet/log")
		v.UpdatePods([]*kubernetes.Pod{p}, []kubernetes.Key{p.Key()})
	}
	for name, want := range map[string]string{"db-0": "shop/db", "0": "", "1": "shop/log"} {
		if got := v.WorkloadOf(key(name)); got != want {
			t.Errorf("the pod %s belongs to %q, want %q", name, got, want)
		}
	}
}

// In a rollout, a named target port may have another number in each slice.
func TestServices(t *testing.T) {
	var in struct {
		Services []*kubernetes.Service
		Slices   []*kubernetes.EndpointSlice
	}
	const meta = `"namespace": "shop", "labels": {"kubernetes.io/service-name": "web"}`
	if err := json.Unmarshal([]byte(`{"services": [
		{"metadata": {"name": "each", "namespace": "shop"}, "spec": {"clusterIPs": ["None"]}},
		{"metadata": {"name": "web", "namespace": "shop"}, "spec": {"type": "NodePort", "clusterIPs": ["10.96.0.9"],
			"ports": [{"name": "http", "port": 80, "targetPort": "http"}, {"name": "log", "protocol": "UDP", "port": 80}]}}
	], "slices": [
		{"metadata": {"name": "a", `+meta+`}, "ports": [{"name": "http", "port": 8080}], "endpoints": [{"addresses": ["10.32.0.1"], "targetRef": {"name": "web-1"}}]},
		{"metadata": {"name": "b", `+meta+`}, "ports": [{"name": "http", "port": 9090}], "endpoints": [{"addresses": ["10.32.0.2"], "conditions": {"ready": false}}]},
		{"metadata": {"name": "c", `+meta+`}, "endpoints": [{"addresses": ["10.32.0.3"]}]}
	]}`), &in); err != nil {
		t.Fatal(err)
	}
	v, addr := New(), netip.MustParseAddr
	v.UpdatePods([]*kubernetes.Pod{newPod("web-1", "")}, nil)
	v.UpdateEndpoints(in.Slices, []kubernetes.Key{key("c")})
	v.UpdateServices(in.Services, nil)
	want := []api.ClusterService{{Namespace: "shop", Name: "each"}, {
		Namespace: "shop", Name: "web", Addresses: []netip.Addr{addr("10.96.0.9")}, Ports: []string{"tcp/80", "udp/80"}, Published: true,
		Backends: []api.Backend{
			{Address: addr("10.32.0.1"), Ports: map[string]uint16{"tcp/80": 8080}, Ready: true, Pod: "web-1"},
			{Address: addr("10.32.0.2"), Ports: map[string]uint16{"tcp/80": 9090}},
		},
	}}
	if diff := cmp.Diff(want, v.Services(), cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Error(diff)
	}
}
