package node

import (
	"context"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/internal/node/join"
	"weave.example/weave/internal/node/observe"
	"weave.example/weave/internal/node/observe/capture"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// openCalls opens the calls between hosts. They serve those operations of all parts that have a method.
func (n *node) openCalls(_ context.Context, p *part) error {
	n.calls = calls.New(n.memory.Identity, calls.Mesh{View: n.mesh.View.Load, Send: n.mesh.Submit})
	n.mesh.Subscribe(peer.ChannelCalls, n.calls.Receive)
	p.do(decide, func(context.Context) { n.calls.Serve(n.parts.operations()...) })
	p.loop(answer, "answer other hosts", n.calls.Run)
	return nil
}

// describe returns what the parts know about this host.
func (n *node) describe(ctx context.Context, scope api.Scope) *api.Description {
	d := &api.Description{Scope: scope, Ready: n.ready.Load(), Version: api.Version, Rootless: n.cfg.Rootless}
	n.parts.describe(ctx, d)
	d.AddProblems(api.ProblemFailure, n.failures.Texts()...)
	return d
}

// describeAlone is like describe, with the conflicts of networks. A survey has those in its catalogue, and not once for each host.
func (n *node) describeAlone(ctx context.Context, scope api.Scope) *api.Description {
	d := n.describe(ctx, scope)
	n.catalogue.DescribeConflicts(d)
	return d
}

// openStatus opens the status, the report and the metrics of health.
func (n *node) openStatus(_ context.Context, p *part) error {
	all := observe.AllHosts{Calls: n.calls, Members: n.hosts}
	p.operations = append(observe.StatusOperations(n.describeAlone), api.GetParts.By(all.Parts))
	p.metrics = []prometheus.Collector{observe.HealthMetrics(n.describeAlone)}
	return nil
}

// openSurvey lets this host survey the network, and answer the surveys of others.
func (n *node) openSurvey(_ context.Context, p *part) error {
	host := observe.SurveyConfig{
		Calls: n.calls, View: n.mesh.View.Load, Count: n.count, Members: n.rangeOwners, Announced: n.announced,
		Describe:  func(ctx context.Context) api.Host { return n.describe(ctx, api.WithContainers).Host() },
		Catalogue: n.surveyCatalogue,
		Meter:     func() func() { return func() {} },
	}
	if n.bridge != nil {
		host.Meter = n.bridge.Meter
	}
	n.survey = observe.NewSurvey(host)
	n.mesh.WatchView(n.survey.ViewChanged)
	n.onChange(func(...string) { n.survey.Changed() })
	p.loop(answer, "note lost hosts", n.survey.Run)
	p.operations = n.survey.Operations()
	return nil
}

// openHosts lets this host list and remove hosts, and change the password of all.
func (n *node) openHosts(_ context.Context, p *part) error {
	p.operations = (&join.Hosts{Mesh: n.mesh, Secrets: n.secrets, Calls: n.calls, Address: n.addresses().Likeliest, Survey: n.survey.Survey}).Operations()
	return nil
}

// surveyCatalogue returns the part of a survey that belongs to no host.
func (n *node) surveyCatalogue() api.Catalogue {
	c := n.describe(context.Background(), api.WithCatalogue).Catalogue()
	c.Domain = string(n.cfg.Names.Domain)
	for i, one := range c.Networks {
		if net := n.catalogue.Get(one.Name); net != nil && one.Name != api.DefaultNetwork {
			c.Networks[i].Segment = net.Segment
		}
		if one.Problem != "" {
			c.Networks[i].Problem += addresses.ConflictRemedy
		}
	}
	return c
}

// announced returns the interfaces of the containers that another host has announced.
func (n *node) announced(_ context.Context, host peer.Name) (all []api.Interface) {
	for _, e := range n.known.Directory().Entries {
		for _, c := range e.Interfaces {
			if e.Kind == api.EndContainer && e.Peer == host.String() {
				c.Name, c.Service = strings.TrimSuffix(e.Name, "."+string(n.cfg.Names.Domain)), flows.ServiceOf(e.ID, n.workloadOf(e.Labels), e.Names, e.Labels)
				all = append(all, c)
			}
		}
	}
	return all
}

// count reads the counters of containers, peers and clients.
func (n *node) count() observe.Counts {
	counts := observe.Counts{}
	for p, t := range n.ports.Traffic() {
		counts[observe.Counter{Container: p.OwnerID(), Segment: p.Segment}] = t
	}
	for r := range n.dp.Table.Load().Remotes.All() {
		counts[observe.Counter{Peer: r.Name.String()}] = runtime.Traffic{Sent: r.Sent.Bytes.Load(), Received: r.Received.Bytes.Load()}
	}
	if n.bridge != nil {
		metered := n.bridge.Metered()
		for name, r := range n.sessions.Reports.Read() {
			if r.Kernel.IsValid() && metered != nil {
				counts[observe.Counter{Peer: name.String(), Kernel: true}] = r.KernelTraffic(metered)
			}
		}
	}
	for name, t := range n.clients.Traffic() {
		counts[observe.Counter{Client: name}] = t
	}
	return counts
}

// openCapture lets this host serve captures and ask for them.
func (n *node) openCapture(_ context.Context, p *part) error {
	source := &capture.Source{
		Self: n.memory.Name, Ports: n.ports, Bridge: n.bridge, Always: n.cfg.AllowCapture, NameOf: n.records.NameOf, Log: n.log.With("part", "capture"),
		Label: func(host peer.Name) string {
			if p := n.mesh.View.Load().Peer(host); p != nil && p.Nickname != "" {
				return p.Nickname
			}
			return host.String()
		},
	}
	n.ports.OnChange(func(string) { source.Wake() })
	n.records.OnChange(func(string) { source.Wake() })
	n.calls.Handle(capture.Method, source.Serve)
	p.operations = (&capture.Collector{Source: source, Survey: n.survey, Open: n.calls.Open}).Operations()
	return nil
}
