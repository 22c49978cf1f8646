package observe

import (
	"context"
	"net/netip"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/cluster"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/drivers"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/observe/capture"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/internal/node/observe/trace"
	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/policies"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// Parts are the parts that show the host and the network.
type Parts struct {
	*part.Daemon
	plane     *dataplane.Parts
	cluster   *cluster.Parts
	wiring    *wiring.Parts
	inventory *inventory.Parts
	addresses *addresses.Parts
	names     *names.Parts
	policies  *policies.Parts
	attach    *attach.Parts
	access    *access.Parts
	drivers   *drivers.Parts

	Survey *Survey
}

// Open opens the status, the survey, flows, captures and traces.
func Open(ctx context.Context, d *part.Daemon, plane *dataplane.Parts, c *cluster.Parts, w *wiring.Parts, inv *inventory.Parts,
	a *addresses.Parts, n *names.Parts, pol *policies.Parts, at *attach.Parts, acc *access.Parts, dr *drivers.Parts,
) (*Parts, error) {
	ps := &Parts{
		Daemon: d, plane: plane, cluster: c, wiring: w, inventory: inv, addresses: a, names: n, policies: pol, attach: at, access: acc,
		drivers: dr,
	}
	return ps, d.Open(ctx,
		part.Always("open the status", ps.openStatus),
		part.Always("open the survey", ps.openSurvey),
		part.Always("open the list of flows", ps.openFlows),
		part.Always("open captures", ps.openCapture),
		part.Always("open traces", ps.openTrace),
	)
}

// describeAlone is like describe, with the conflicts of networks. A survey has those in its catalogue, and not once for each host.
func (ps *Parts) describeAlone(ctx context.Context, scope api.Scope) *api.Description {
	d := ps.Describe(ctx, scope)
	ps.addresses.Catalogue.DescribeConflicts(d)
	return d
}

// openStatus opens the status, the report and the metrics of health.
func (ps *Parts) openStatus(_ context.Context, p *part.Part) error {
	all := AllHosts{Calls: ps.cluster.Calls, Members: ps.addresses.Hosts}
	p.Operations = append(StatusOperations(ps.describeAlone), api.GetParts.By(all.Parts))
	p.Metrics = []prometheus.Collector{HealthMetrics(ps.describeAlone), frameMetrics{ps}}
	p.Describe = func(ctx context.Context, d *api.Description) {
		ps.describeSwitch(ctx, d)
		ps.describeContainers(ctx, d)
	}
	return nil
}

// openSurvey lets this host survey the network, and answer the surveys of others.
func (ps *Parts) openSurvey(_ context.Context, p *part.Part) error {
	host := SurveyConfig{
		Calls: ps.cluster.Calls, View: ps.cluster.Mesh.View.Load, Count: ps.count, Members: ps.addresses.RangeOwners,
		Announced: ps.announced,
		Describe:  func(ctx context.Context) api.Host { return ps.Describe(ctx, api.WithContainers).Host() },
		Catalogue: ps.surveyCatalogue,
		Meter:     func() func() { return func() {} },
	}
	if ps.plane.Bridge != nil {
		host.Meter = ps.plane.Bridge.Meter
	}
	ps.Survey = newSurvey(host)
	ps.cluster.Mesh.WatchView(ps.Survey.ViewChanged)
	ps.names.OnChange(func(...string) { ps.Survey.Changed() })
	p.Loop(part.Answer, "note lost hosts", ps.Survey.Run)
	p.Operations = ps.Survey.Operations()
	return nil
}

// surveyCatalogue returns the part of a survey that belongs to no host.
func (ps *Parts) surveyCatalogue() api.Catalogue {
	c := ps.Describe(context.Background(), api.WithCatalogue).Catalogue()
	c.Domain = string(ps.Cfg.Names.Domain)
	for i, one := range c.Networks {
		if net := ps.addresses.Catalogue.Get(one.Name); net != nil && one.Name != api.DefaultNetwork {
			c.Networks[i].Segment = net.Segment
		}
		if one.Problem != "" {
			c.Networks[i].Problem += addresses.ConflictRemedy
		}
	}
	return c
}

// announced returns the interfaces of the containers that another host has announced.
func (ps *Parts) announced(_ context.Context, host peer.Name) (all []api.Interface) {
	for _, e := range ps.addresses.Members.Directory().Entries {
		for _, c := range e.Interfaces {
			if e.Kind == api.EndContainer && e.Peer == host.String() {
				c.Name = strings.TrimSuffix(e.Name, "."+string(ps.Cfg.Names.Domain))
				c.Service = flows.ServiceOf(e.ID, ps.policies.WorkloadOf(e.Labels), e.Names, e.Labels)
				all = append(all, c)
			}
		}
	}
	return all
}

// count reads the counters of containers, peers and clients.
func (ps *Parts) count() Counts {
	counts := Counts{}
	for p, t := range ps.wiring.Ports.Traffic() {
		counts[Counter{Container: p.OwnerID(), Segment: p.Segment}] = t
	}
	for r := range ps.plane.Data.Table.Load().Remotes.All() {
		counts[Counter{Peer: r.Name.String()}] = runtime.Traffic{Sent: r.Sent.Bytes.Load(), Received: r.Received.Bytes.Load()}
	}
	if ps.plane.Bridge != nil {
		metered := ps.plane.Bridge.Metered()
		for name, r := range ps.plane.Sessions.Reports.Read() {
			if r.Kernel.IsValid() && metered != nil {
				counts[Counter{Peer: name.String(), Kernel: true}] = r.KernelTraffic(metered)
			}
		}
	}
	for name, t := range ps.access.Clients.Traffic() {
		counts[Counter{Client: name}] = t
	}
	return counts
}

// openCapture lets this host serve captures and ask for them.
func (ps *Parts) openCapture(_ context.Context, p *part.Part) error {
	source := &capture.Source{
		Self: ps.Name, Ports: ps.wiring.Ports, Bridge: ps.plane.Bridge, Always: ps.Cfg.AllowCapture,
		NameOf: ps.inventory.Records.NameOf, Log: ps.Log.With("part", "capture"),
		Label: func(host peer.Name) string {
			if p := ps.cluster.Mesh.View.Load().Peer(host); p != nil && p.Nickname != "" {
				return p.Nickname
			}
			return host.String()
		},
	}
	ps.wiring.Ports.OnChange(func(string) { source.Wake() })
	ps.inventory.Records.OnChange(func(string) { source.Wake() })
	ps.cluster.Calls.Handle(capture.Method, source.Serve)
	p.Operations = (&capture.Collector{Source: source, Survey: ps.Survey, Open: ps.cluster.Calls.Open}).Operations()
	return nil
}

// openTrace lets this host trace packets, and serve the ends of other hosts' traces.
func (ps *Parts) openTrace(_ context.Context, p *part.Part) error {
	host := trace.Host{
		Calls: ps.cluster.Calls, Survey: ps.Survey.Survey, TestPolicy: ps.policies.Judge.TestPolicy, Ports: ps.wiring.Ports,
		Lookup: ps.names.Server.Lookup, Bridged: ps.plane.Bridge != nil, Choose: ps.names.Chooser(),
		StandIn: func(a netip.Addr, take func([]byte) bool) (trace.StandIn, error) {
			return ps.access.Tunnels.StandIn(a, take)
		},
		KnownEnds: ps.knownEnds, Directory: ps.addresses.Members.Directory, Doubles: ps.addresses.Members.Doubles,
		FindRunning: ps.findRunning, Log: ps.Log.With("part", "trace"),
	}
	if ps.addresses.Allocator != nil {
		host.Ranges = ps.addresses.Allocator.Report
	}
	if ps.policies.Pods != nil {
		host.Services = ps.policies.Pods.Services
	}
	p.Operations = trace.New(host).Operations()
	return nil
}

// findRunning is attach.Finder.ListRunning with the networks that Docker's containers have lost.
func (ps *Parts) findRunning(ctx context.Context, text string) api.RunningContainers {
	found := ps.attach.Targets.ListRunning(ctx, text)
	for i, c := range found.Containers {
		if c.Engine == config.EngineDocker {
			found.Containers[i].Problems = ps.drivers.Docker.Lacks()[c.Name]
		}
	}
	return found
}
