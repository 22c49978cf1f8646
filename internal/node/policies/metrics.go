package policies

import (
	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
)

var (
	descPolicyVersion = prometheus.NewDesc("weave_policy_version", "Version of the policy of the network.", nil, nil)
	descPolicyPackets = prometheus.NewDesc("weave_policy_packets_total",
		"Packets that the policy has evaluated on this host; an allowed flow counts once.", []string{"rule"}, nil)
	descPolicyBytes = prometheus.NewDesc("weave_policy_bytes_total", "Bytes of these packets.", []string{"rule"}, nil)
)

// Metrics is the Prometheus collector of the policy. It reports the counters as the loop last read them.
type Metrics struct{ Loop *Enforcer }

// Describe implements prometheus.Collector.
func (Metrics) Describe(ch chan<- *prometheus.Desc) {
	ch <- descPolicyVersion
	ch <- descPolicyPackets
	ch <- descPolicyBytes
}

// Collect implements prometheus.Collector.
func (m Metrics) Collect(ch chan<- prometheus.Metric) {
	s := m.Loop.Shown.Load()
	if s == nil {
		return
	}
	ch <- prometheus.MustNewConstMetric(descPolicyVersion, prometheus.GaugeValue, float64(s.Version))
	seen := map[string]bool{} // rules with the same text share a counter
	show := func(c api.PolicyCount) {
		if !seen[c.Text] {
			seen[c.Text] = true
			ch <- prometheus.MustNewConstMetric(descPolicyPackets, prometheus.CounterValue, float64(c.Packets), c.Text)
			ch <- prometheus.MustNewConstMetric(descPolicyBytes, prometheus.CounterValue, float64(c.Bytes), c.Text)
		}
	}
	for _, r := range s.Rules {
		show(r.PolicyCount)
	}
	for _, c := range s.Other {
		show(c)
	}
}
