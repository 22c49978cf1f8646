package node

import (
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/mesh"
)

// LastMachine describes the machine on which the state last ran, even while a daemon has it open. See mesh.LastMachine.
func LastMachine(stateDir string) (macs []string, otherSystem bool) {
	return mesh.LastMachine(config.Paths{State: stateDir}.Store())
}
