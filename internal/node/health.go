package node

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

var (
	descBuild = prometheus.NewDesc("weave_build_info",
		"Always 1. The labels describe the daemon.", []string{"version", "nickname", "rootless"}, nil)
	descPeers   = prometheus.NewDesc("weave_peers", "Reachable hosts, including this one.", nil, nil)
	descFailing = prometheus.NewDesc("weave_failing_connections",
		"Addresses that this host keeps dialling without success.", nil, nil)
	descContainers = prometheus.NewDesc("weave_containers", "Containers with an interface on this host.", nil, nil)
	descClients    = prometheus.NewDesc("weave_clients", "WireGuard clients of the whole network.", []string{"state"}, nil)
	descPaths      = prometheus.NewDesc("weave_paths", "Peers by the kind of path that frames take to them.", []string{"kind"}, nil)
	descRTT        = prometheus.NewDesc("weave_path_rtt_seconds", "Round trip of the median and of the slowest path.", []string{"path"}, nil)
	descLoss       = prometheus.NewDesc("weave_path_loss_ratio", "Share of heartbeats lost on the median and on the worst path.", []string{"path"}, nil)
	descDiskFault  = prometheus.NewDesc("weave_disk_fault", "1 while the state cannot be saved.", nil, nil)
	descEngine     = prometheus.NewDesc("weave_engine_up", "1 while a container engine answers.", []string{"engine"}, nil)
	descDuplicates = prometheus.NewDesc("weave_ipam_duplicates", "Addresses that a container here and one on another host both use.", nil, nil)
)

// health is the Prometheus collector of what dashboards and alerts ask first. The number of its series does not grow with the network.
type health struct{ n *node }

// gauge reports one value.
type gauge func(d *prometheus.Desc, value float64, labels ...string)

// Describe implements prometheus.Collector.
func (h health) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descBuild, descPeers, descFailing, descContainers, descClients, descPaths, descRTT, descLoss, descDiskFault, descEngine, descDuplicates,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (h health) Collect(ch chan<- prometheus.Metric) {
	n := h.n
	set := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	set(descBuild, 1, api.Version, api.Visible(n.cfg.Nickname), strconv.FormatBool(n.cfg.Rootless)) // a label must be valid UTF-8
	set(descContainers, float64(n.ports.Count()))
	set(descDiskFault, oneIf(n.store.Fault() != nil))
	if n.ipam != nil {
		set(descDuplicates, float64(len(n.ipam.View().Shared)))
	}
	if r := n.containers.Report(); r != nil {
		for _, e := range r.Engines {
			set(descEngine, oneIf(e.Connected), e.Name)
		}
	}
	clients := map[api.ClientState]float64{api.ClientConnected: 0, api.ClientOffline: 0, api.ClientDisabled: 0, api.ClientExpired: 0, api.ClientUnusable: 0}
	for _, c := range n.clients.ListClients() {
		clients[c.State]++
	}
	for state, count := range clients {
		set(descClients, count, string(state))
	}
	if v := n.mesh.View.Load(); v != nil {
		h.mesh(set, v)
	}
}

// mesh reports the peers, and the connections and paths to them.
func (h health) mesh(set gauge, v *peer.View) {
	failing := 0.0
	for _, c := range v.Connections {
		failing += oneIf(!c.Needless && (c.State == peer.StateRetrying || !c.Retry.IsZero()))
	}
	set(descPeers, float64(len(v.Peers)))
	set(descFailing, failing)

	kinds := map[string]float64{api.PathKernel: 0, "direct": 0, "relayed": 0, "tcp": 0, "none": 0}
	var rtts, losses []float64
	for _, r := range h.n.sessions.Reports.Read() {
		var l api.Link
		r.Describe(&l, nil)
		kinds[l.Path]++
		if l.RTT > 0 {
			rtts, losses = append(rtts, l.RTT/1000), append(losses, l.Loss/100)
		}
	}
	for kind, count := range kinds {
		set(descPaths, count, kind)
	}
	for d, values := range map[*prometheus.Desc][]float64{descRTT: rtts, descLoss: losses} {
		if slices.Sort(values); len(values) > 0 {
			set(d, values[len(values)/2], "median")
			set(d, values[len(values)-1], "worst")
		}
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
