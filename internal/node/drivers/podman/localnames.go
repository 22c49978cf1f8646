package podman

import (
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
)

// LocalNames implements names.LocalNames for Podman's bridge networks. Their names are known without its service, and before a container
// starts.
type LocalNames struct{ Rootless bool }

func (l LocalNames) read() runtime.LocalNames { return netavark.Names(netavark.NamesDir(l.Rootless)) }

// Neighbours implements names.LocalNames.
func (l LocalNames) Neighbours(id, name string) (list []names.Neighbour, ok bool) {
	all := l.read()
	for network, holder := range all.Holders(id, name) {
		list = append(list, names.Neighbour{ID: holder, Network: network})
	}
	return list, all[id] != nil
}

// Misleads implements names.LocalNames.
func (LocalNames) Misleads(string, string) bool { return false }

// SearchOrder implements names.LocalNames.
func (LocalNames) SearchOrder(string) []runtime.Endpoint { return nil }

// Unsure implements names.LocalNames.
func (LocalNames) Unsure(ports.Port, string) bool { return false }
