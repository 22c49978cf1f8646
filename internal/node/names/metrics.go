package names

import "github.com/prometheus/client_golang/prometheus"

var (
	descNames       = prometheus.NewDesc("weave_dns_entries", "Number of DNS entries.", nil, nil)
	descAllNames    = prometheus.NewDesc("weave_dns_known_entries", "Number of DNS entries of all peers.", nil, nil)
	descNameQueries = prometheus.NewDesc("weave_dns_queries_total", "DNS queries, by what became of them.", []string{"result"}, nil)
	descNameDropped = prometheus.NewDesc("weave_dns_dropped_total", "Messages between catalogues of names let go.", []string{"reason"}, nil)
)

// Metrics exports the statistics of names and queries to Prometheus.
type Metrics struct{ Loop *Loop }

// Describe implements prometheus.Collector.
func (m Metrics) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(m, ch) }

// Collect implements prometheus.Collector.
func (m Metrics) Collect(ch chan<- prometheus.Metric) {
	count := func(d *prometheus.Desc, n uint64, label string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), label)
	}
	v := m.Loop.View()
	ch <- prometheus.MustNewConstMetric(descNames, prometheus.GaugeValue, float64(v.Own))
	count(descNameDropped, v.Counters.Bad, "malformed")
	count(descNameDropped, v.Counters.Stale, "stale")
	count(descNameDropped, m.Loop.Dropped(), "queue_full")
	ch <- prometheus.MustNewConstMetric(descAllNames, prometheus.GaugeValue, float64(m.Loop.Len()))
	s := m.Loop.server.Stats()
	count(descNameQueries, s.Queries-s.Foreign, "local")
	count(descNameQueries, s.Foreign-s.Cached-s.Joined-s.Refused, "forwarded")
	count(descNameQueries, s.Joined, "joined")
	count(descNameQueries, s.Cached, "cached")
	count(descNameQueries, s.Malformed, "malformed")
	count(descNameQueries, s.Limited, "limited")
	count(descNameQueries, s.Dropped, "dropped")
}
