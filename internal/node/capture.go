package node

import (
	"weave.example/weave/internal/node/capture"
	"weave.example/weave/peer"
)

// openCapture lets this host serve captures and ask for them.
func (n *node) openCapture() {
	source := &capture.Source{
		Self: n.memory.Name, Ports: n.ports, Bridge: n.bridge, Always: n.cfg.AllowCapture, NameOf: n.containers.NameOf, Log: n.log.With("part", "capture"),
		Label: func(host peer.Name) string {
			if p := n.mesh.View.Load().Peer(host); p != nil && p.Nickname != "" {
				return p.Nickname
			}
			return host.String()
		},
	}
	changed := n.ports.Changed
	n.ports.Changed = func(ownerID string) {
		changed(ownerID)
		source.Wake()
	}
	n.calls.Handle(capture.Method, source.Serve)
	n.captures = &capture.Collector{Source: source, Survey: n.survey, Open: n.calls.Open}
}
