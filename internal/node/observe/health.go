package observe

import (
	"context"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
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
	descDuplicates = prometheus.NewDesc("weave_ipam_duplicates", "IP or MAC addresses that are used twice in one network.", nil, nil)
	descProblems   = prometheus.NewDesc("weave_problems", "Problems of this host, as weave status lists them.", []string{"kind"}, nil)
)

// HealthMetrics is the Prometheus collector of what dashboards and alerts ask first. The number of its series does not grow with the network.
type HealthMetrics Describe

// gauge reports one value.
type gauge func(d *prometheus.Desc, value float64, labels ...string)

// Describe implements prometheus.Collector.
func (HealthMetrics) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descBuild, descPeers, descFailing, descContainers, descClients, descPaths, descRTT, descLoss, descDiskFault, descEngine, descDuplicates,
		descProblems,
	} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (describe HealthMetrics) Collect(ch chan<- prometheus.Metric) {
	set := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	d := describe(context.Background(), api.WithCatalogue)
	set(descBuild, 1, d.Version, render.Visible(d.Router.NickName), strconv.FormatBool(d.Rootless)) // a label must be valid UTF-8
	set(descContainers, float64(d.Attached))
	set(descPeers, float64(d.Reachable))

	problems := map[api.ProblemKind]float64{}
	for _, p := range d.AllProblems() {
		problems[p.Kind]++
	}
	for _, kind := range api.ProblemKinds {
		set(descProblems, problems[kind], string(kind))
	}
	set(descDiskFault, problems[api.ProblemDisk])
	if d.IPAM != nil {
		set(descDuplicates, problems[api.ProblemDuplicate])
	}
	if d.Runtime != nil {
		for _, e := range d.Runtime.Engines {
			set(descEngine, oneIf(e.Connected), e.Name)
		}
	}
	clients := map[api.ClientState]float64{api.ClientConnected: 0, api.ClientOffline: 0, api.ClientDisabled: 0, api.ClientExpired: 0, api.ClientUnusable: 0}
	for _, c := range d.Clients {
		clients[c.State]++
	}
	for state, count := range clients {
		set(descClients, count, string(state))
	}
	collectLinks(set, d)
}

// collectLinks reports the connections and paths to peers.
func collectLinks(set gauge, d *api.Description) {
	failing := 0.0
	for _, c := range d.Router.Connections {
		failing += oneIf(!c.Needless && (c.State == api.StateRetrying || !c.Retry.IsZero()))
	}
	set(descFailing, failing)
	kinds := map[string]float64{api.PathKernel: 0, "direct": 0, "relayed": 0, "tcp": 0, "none": 0}
	var rtts, losses []float64
	for _, l := range d.Links {
		if l.Path != "" {
			kinds[l.Path]++
		}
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
