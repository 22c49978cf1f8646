package podman

import (
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/resolver"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
)

// LocalNames implements resolver.LocalNames for Podman's bridge networks. Their names are known without its service, and before a container
// starts.
type LocalNames struct{ Rootless bool }

func (l LocalNames) read() runtime.LocalNames { return netavark.Names(netavark.NamesDir(l.Rootless)) }

// Neighbours implements resolver.LocalNames.
func (l LocalNames) Neighbours(id, name string) (list []resolver.Neighbour, ok bool) {
	all := l.read()
	for network, holder := range all.Holders(id, name) {
		list = append(list, resolver.Neighbour{ID: holder, Network: network})
	}
	return list, all[id] != nil
}

// Misleads implements resolver.LocalNames.
func (LocalNames) Misleads(string, string) bool { return false }

// SearchOrder implements resolver.LocalNames.
func (LocalNames) SearchOrder(string) []runtime.Endpoint { return nil }

// Unsure implements resolver.LocalNames.
func (LocalNames) Unsure(ports.Port, string) bool { return false }
