package containers

import "weave.example/weave/runtime"

// Known returns the IDs of the engines' containers that have been in a network, whether or not they run.
func (cs *Containers) Known() []string {
	ids := cs.recordedIDs()
	for _, w := range cs.withdrawals(func(w *withdrawal) bool { return runtime.IsEngineID(w.Port.OwnerID()) }) {
		ids = append(ids, w.Port.OwnerID())
	}
	return ids
}
