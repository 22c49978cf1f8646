package node

import (
	"context"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/observe/trace"
)

// openTrace lets this host trace packets, and serve the ends of other hosts' traces.
func (n *node) openTrace(_ context.Context, p *part) error {
	host := trace.Host{
		Calls: n.calls, Survey: n.survey.Survey, TestPolicy: n.judge.TestPolicy, Ports: n.ports, Lookup: n.names.Lookup, Bridged: n.bridge != nil,
		Choose:    n.chooser(),
		StandIn:   func(a netip.Addr, take func([]byte) bool) (trace.StandIn, error) { return n.tunnels.StandIn(a, take) },
		KnownEnds: n.knownEnds, Directory: n.known.Directory, Doubles: n.known.Doubles, FindRunning: n.findRunning, Log: n.log.With("part", "trace"),
	}
	if n.ipam != nil {
		host.Ranges = n.ipam.Report
	}
	if n.pods != nil {
		host.Services = n.pods.Services
	}
	p.operations = trace.New(host).Operations()
	return nil
}

// findRunning is attach.Finder.ListRunning with the networks that Docker's containers have lost.
func (n *node) findRunning(ctx context.Context, text string) api.RunningContainers {
	found := n.targets.ListRunning(ctx, text)
	for i, c := range found.Containers {
		if c.Engine == config.EngineDocker {
			found.Containers[i].Problems = n.docker.Lacks()[c.Name]
		}
	}
	return found
}
