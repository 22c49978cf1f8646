package netpolicy_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/netpolicy"
	"weave.example/weave/runtime/kubernetes/netpolicy/policytest"
)

// largeCluster returns the core of a node that runs 100 of the large cluster's pods, or all of them.
func largeCluster(node string, all bool) *netpolicy.Core {
	where := ""
	if all {
		where = node
	}
	c := netpolicy.New(node)
	var in netpolicy.Input
	in.Pods, in.Namespaces, in.Policies = policytest.Large(where)
	c.Step(in)
	return c
}

// changes lists typical changes, each to one object.
var changes = map[string]func(round int) netpolicy.Input{
	"policy": func(round int) netpolicy.Input {
		return netpolicy.Input{Policies: []*kubernetes.NetworkPolicy{policytest.LargePolicy(3, 0, 1000+round)}}
	},
	"pod": func(round int) netpolicy.Input {
		p := policytest.LargePod(3, 0)
		p.Status.PodIPs[0].IP = fmt.Sprintf("10.33.0.%d", round%250+1)
		return netpolicy.Input{Pods: []*kubernetes.Pod{p}}
	},
	"namespace": func(round int) netpolicy.Input {
		return netpolicy.Input{Namespaces: []*kubernetes.Namespace{{Name: "team3", Labels: map[string]string{"name": fmt.Sprint("team", round%2)}}}}
	},
}

// Processing one change takes a fraction of the 200 ms allowed for enforcing it, and a large cluster's state fits on a small node.
func TestLargeCluster(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc >> 20)
	}
	for node, limit := range map[string]time.Duration{"node3": 200 * time.Millisecond, "all": 2 * time.Second} {
		before := heap()
		c := largeCluster(node, node == "all")
		if size := heap() - before; size > 100 {
			t.Errorf("%s: it takes %d MB", node, size)
		} else {
			t.Logf("%s: %d MB, %d and %d rules", node, size, len(c.Side(netpolicy.Ingress).Document.Rules), len(c.Side(netpolicy.Egress).Document.Rules))
		}
		for name, change := range changes {
			fastest := time.Hour // use the fastest run, because the machine may be busy
			for round := range 5 {
				in, began := change(round), time.Now()
				c.Step(in)
				fastest = min(fastest, time.Since(began))
			}
			t.Logf("%s: a %s takes %v", node, name, fastest)
			if fastest > limit {
				t.Errorf("%s: a %s takes %v", node, name, fastest)
			}
		}
	}
}

func BenchmarkChange(b *testing.B) {
	for name, change := range changes {
		b.Run(name, func(b *testing.B) {
			c, round := largeCluster("node3", false), 0
			for b.Loop() {
				c.Step(change(round))
				round++
			}
		})
	}
}
