package dataplane

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/runtime"
)

var descTraffic = prometheus.NewDesc("weave_traffic_bytes_total",
	"Bytes of Ethernet frames exchanged with all peers, in user space and on the kernel path.", []string{"direction"}, nil)

// trafficTotal is the Prometheus collector of the traffic with other hosts. Its sources are peers and devices, which come and go. It adds
// up their increases, because Prometheus would take a sum that falls for a restart, and show a burst.
type trafficTotal struct {
	read func() map[string]runtime.Traffic

	mu    sync.Mutex
	last  map[string]runtime.Traffic
	total runtime.Traffic
}

// newTrafficTotal returns a total that counts from now on.
func newTrafficTotal(read func() map[string]runtime.Traffic) *trafficTotal {
	return &trafficTotal{read: read, last: read()}
}

// trafficSources returns the counters of the kernel path's devices and of each peer in user space.
func (ps *Parts) trafficSources() map[string]runtime.Traffic {
	all := map[string]runtime.Traffic{}
	if ps.Bridge != nil {
		all = ps.Bridge.TunnelTraffic()
	}
	for r := range ps.Data.Table.Load().Remotes.All() {
		all[r.Name.String()] = runtime.Traffic{Sent: r.Sent.Bytes.Load(), Received: r.Received.Bytes.Load()}
	}
	return all
}

// update reads the sources and returns the total.
func (t *trafficTotal) update() runtime.Traffic {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.read()
	for key, c := range now {
		before := t.last[key]
		if c.Sent < before.Sent || c.Received < before.Received { // the source was created again
			before = runtime.Traffic{}
		}
		t.total.Sent += c.Sent - before.Sent
		t.total.Received += c.Received - before.Received
	}
	t.last = now
	return t.total
}

// Describe implements prometheus.Collector.
func (t *trafficTotal) Describe(ch chan<- *prometheus.Desc) { ch <- descTraffic }

// Collect implements prometheus.Collector.
func (t *trafficTotal) Collect(ch chan<- prometheus.Metric) {
	total := t.update()
	ch <- prometheus.MustNewConstMetric(descTraffic, prometheus.CounterValue, float64(total.Sent), "sent")
	ch <- prometheus.MustNewConstMetric(descTraffic, prometheus.CounterValue, float64(total.Received), "received")
}
