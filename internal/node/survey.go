package node

import (
	"weave.example/weave/internal/node/calls"
	"weave.example/weave/peer"
)

// openCalls opens the calls between hosts, and the parts that use them.
func (n *node) openCalls() error {
	n.calls = calls.New(n.memory.Identity, calls.Mesh{View: n.mesh.View.Load, Send: n.mesh.Submit})
	n.mesh.Subscribe(peer.ChannelCalls, n.calls.Receive)
	n.openCapture()
	n.openTrace()
	n.openAllHosts()
	return nil
}
