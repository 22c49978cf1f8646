package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/datapath"
	"weave.example/weave/runtime/netlink/firewall"
)

var (
	descPolicyVersion = prometheus.NewDesc("weave_policy_version", "Version of the policy of the network.", nil, nil)
	descPolicyPackets = prometheus.NewDesc("weave_policy_packets_total",
		"Packets that the policy decided about on this host; of an allowed flow the first one.", []string{"rule"}, nil)
	descPolicyBytes = prometheus.NewDesc("weave_policy_bytes_total", "Bytes of these packets.", []string{"rule"}, nil)
	descPodPackets  = prometheus.NewDesc("weave_network_policy_packets_total",
		"Packets that network policies of Kubernetes decided about on this host; of an allowed flow the first one.", []string{"direction", "verdict"}, nil)
	descSpoofed = prometheus.NewDesc("weave_spoofed_total", "Frames of containers dropped because they had addresses of others.", nil, nil)
)

// policyMetrics is the Prometheus collector for policies.
type policyMetrics struct{ n *node }

// Describe implements prometheus.Collector.
func (m policyMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descPolicyVersion, descPolicyPackets, descPolicyBytes, descPodPackets, descSpoofed} {
		ch <- d
	}
}

// Collect implements prometheus.Collector. It reports the counters as the policy loop last read them.
func (m policyMetrics) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descSpoofed, prometheus.CounterValue, float64(m.n.spoofed()))
	if m.n.pods != nil {
		collectPods(ch, m.n.pods.Status())
	}
	s := m.n.policy.Shown.Load()
	if s == nil {
		return
	}
	ch <- prometheus.MustNewConstMetric(descPolicyVersion, prometheus.GaugeValue, float64(s.Version))
	seen := map[string]bool{} // rules with the same text share a counter
	show := func(text string, packets, bytes uint64) {
		if !seen[text] {
			seen[text] = true
			ch <- prometheus.MustNewConstMetric(descPolicyPackets, prometheus.CounterValue, float64(packets), text)
			ch <- prometheus.MustNewConstMetric(descPolicyBytes, prometheus.CounterValue, float64(bytes), text)
		}
	}
	for _, r := range s.Rules {
		show(r.Text, r.Packets, r.Bytes)
	}
	for _, c := range s.Other {
		show(c.Text, c.Packets, c.Bytes)
	}
}

// collectPods reports the totals that network policies allowed and denied. `weave policy status` has the counts per rule.
func collectPods(ch chan<- prometheus.Metric, s api.PodPolicyStatus) {
	for _, direction := range firewall.PodPolicies {
		count := map[bool]uint64{}
		for _, r := range s.Rules {
			if r.Direction == direction {
				count[r.Denies] += r.Packets
			}
		}
		ch <- prometheus.MustNewConstMetric(descPodPackets, prometheus.CounterValue, float64(count[false]), direction, "allowed")
		ch <- prometheus.MustNewConstMetric(descPodPackets, prometheus.CounterValue, float64(count[true]), direction, "denied")
	}
}

// spoofed returns the number of containers' frames that were dropped for a forged source address.
func (n *node) spoofed() uint64 {
	count := n.dp.Counters.Drops[datapath.DropSpoofed].N.Load()
	if n.bridge != nil {
		count += n.bridge.Spoofed()
	}
	return count
}
