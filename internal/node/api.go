package node

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"path/filepath"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/node/part"
)

// openAPI serves the operations and the metrics of all parts, so it is the last of them.
func (n *node) openAPI(_ context.Context, p *part.Part) error {
	p.Operations = []api.Handler{
		api.Query(api.GetLaunchWarnings, func(ctx context.Context) (api.Warnings, error) { return n.All.Warnings(ctx), nil }),
		api.Action(api.Stop, func(context.Context, api.None) error {
			n.Stop() // the server still answers the requests in flight
			return nil
		}),
		api.Action(api.Reset, func(ctx context.Context, q api.ResetRequest) error {
			n.Leaving.Store(q.Leave)
			n.Resetting.Store(true) // the state file is removed as the daemon exits
			n.Failures.Close()      // an attempt would bring back what the reset removes
			err := n.All.Reset(ctx)
			if err == nil {
				n.Stop()
			}
			return err
		}),
	}
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(append(n.All.Metrics(), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))...)
	key := n.Identity.X25519Private()
	s, err := server.Listen(server.Config{
		Socket:   filepath.Join(n.Cfg.Paths.Run, api.SocketName),
		Spare:    filepath.Join(n.Cfg.Paths.State, "run", api.SocketName),
		HTTPAddr: n.Cfg.Listeners.HTTP, StatusAddr: n.Cfg.Listeners.Status, Public: n.Cfg.Listeners.Public, Key: key,
		Metrics:  promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}),
		Masked:   promhttp.HandlerFor(masked{metrics, key}, promhttp.HandlerOpts{}),
		Instance: n.Cfg.Instance, Log: n.Log.With("part", "api"),
	}, n.drivers.Docker.AfterCreations(n.All.Operations()))
	if err != nil {
		return err
	}
	p.Loop(part.Answer, "serve the API", s.Run)
	return nil
}

// masked is the Gatherer for other users and machines. It replaces the labels that quote the policy or name a service's target by keyed
// hashes, so that the series stay distinct. Verdicts without a rule, such as "default", are one word and stay.
type masked struct {
	all prometheus.Gatherer
	key [32]byte
}

// Gather implements prometheus.Gatherer.
func (m masked) Gather() ([]*dto.MetricFamily, error) {
	families, err := m.all.Gather()
	for _, family := range families {
		for _, metric := range family.Metric {
			for _, l := range metric.Label {
				if name := l.GetName(); name == "target" || name == "address" || name == "rule" && strings.Contains(l.GetValue(), " ") {
					mac := hmac.New(sha256.New, m.key[:])
					mac.Write([]byte("weave label " + l.GetValue()))
					l.Value = new(hex.EncodeToString(mac.Sum(nil)[:8]))
				}
			}
		}
	}
	return families, err
}
