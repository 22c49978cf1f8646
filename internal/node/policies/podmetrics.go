package policies

import (
	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/runtime/netlink/firewall"
)

var descPodPackets = prometheus.NewDesc("weave_network_policy_packets_total",
	"Packets that Kubernetes network policies have evaluated on this host; an allowed flow counts once.", []string{"direction", "verdict"}, nil)

// PodMetrics is the Prometheus collector of the totals that network policies allowed and denied. `weave policy status` has the counts per rule.
type PodMetrics struct{ Loop *PodEnforcer }

// Describe implements prometheus.Collector.
func (PodMetrics) Describe(ch chan<- *prometheus.Desc) { ch <- descPodPackets }

// Collect implements prometheus.Collector.
func (m PodMetrics) Collect(ch chan<- prometheus.Metric) {
	s := m.Loop.Status()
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
