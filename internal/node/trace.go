package node

import (
	"weave.example/weave/internal/node/trace"
)

func (n *node) openTrace() {
	b := n.backends()
	host := trace.Host{
		Calls: n.calls, Surveyor: b.Surveyor, Policies: b.Policies, Ports: n.ports, Lookup: n.names.Lookup, Bridged: n.bridge != nil,
		Log: n.log.With("part", "trace"),
	}
	if n.ipam != nil {
		host.Ranges = n.ipam.Report
	}
	n.traces = trace.New(host)
}
