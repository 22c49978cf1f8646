package firewall

import (
	"net/netip"
	"testing"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

func podPolicy() *runtime.Policy {
	return &runtime.Policy{
		Allow: true, About: 1,
		Sides:   []runtime.Side{{Any: true}, {Text: "selected", Dynamic: true}, {Text: "peers", Dynamic: true, Nets: []netip.Prefix{netip.MustParsePrefix("10.3.0.0/16")}}},
		Members: [][]netip.Addr{nil, addrs("10.2.1.1", "fd01::1"), addrs("10.2.1.2")},
		Rules: []runtime.PolicyRule{
			{Text: "allow peers", Allow: true, From: 2, To: 1, Protos: []uint8{6}, Ports: []runtime.PortRange{{First: 80, Last: 80}}},
			{Text: "deny others", From: 0, To: 1},
		},
	}
}

// The tables for pods are repaired, changed and removed like the network's policy, and independently of it.
func TestPodPolicyTables(t *testing.T) {
	h := host(t)
	must(t, h.SetPodPolicy("ingress", nil)) // nothing to remove
	must(t, h.SetPolicy(samplePolicy()))
	whole := func(want bool) {
		t.Helper()
		for _, table := range h.podTables("ingress") {
			if seen, err := nft.Inspect(h.ns, table.table()); err != nil || seen.Exists != want {
				t.Errorf("%+v is there: %v, %v", table.podTable, seen.Exists, err)
			}
			if ok, err := table.intact(); want && (err != nil || !ok) {
				t.Errorf("%+v is whole: %v, %v", table.podTable, ok, err)
			}
		}
		if ok, err := h.policy.intact(); err != nil || !ok {
			t.Errorf("the network's policy is whole: %v, %v", ok, err)
		}
	}
	must(t, h.SetPodPolicy("ingress", podPolicy()))
	whole(true)
	must(t, h.ChangePodMembers("ingress", []runtime.PolicyChange{{Side: 1, Addr: addrs("10.2.1.9")[0], Added: true}, {Side: 1, Addr: addrs("fd01::1")[0]}}))
	whole(true)
	for _, table := range h.podTables("ingress") {
		b := table.table().Batch()
		b.DelTable()
		must(t, h.commit(b))
	}
	must(t, h.RepairRules())
	whole(true)
	counts, err := h.PodPolicyCounts("ingress")
	must(t, err)
	if _, ok := counts["deny others"]; !ok {
		t.Errorf("counters %v", counts)
	}
	must(t, h.SetPodPolicy("ingress", nil))
	whole(false)
	must(t, h.SetPodPolicy("egress", podPolicy()))
	h.ResetRules()
	for _, table := range h.podTables("egress") {
		if seen, err := nft.Inspect(h.ns, table.table()); err != nil || seen.Exists {
			t.Errorf("reset left %+v: %v", table.podTable, err)
		}
	}
}
