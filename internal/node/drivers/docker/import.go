package docker

import (
	"encoding/json"
	"net/netip"
	"slices"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Import records a network that Weave Net's driver has served. It stays what it was there: local to this engine, and a part of the default
// network. Import must be called before Open.
func Import(st *store.Store, net runtime.EngineNetwork, drivers []string) {
	if len(net.Subnets) > 0 {
		st.KeepJSON(networkPrefix+net.ID, known{Name: net.Name, Ours: slices.Contains(drivers, net.IPAM), Imported: net.Subnets[0].Prefix})
	}
}

// imported reports whether a port is in an imported network other than the default one. Docker goes on resolving its short names, because
// weave cannot tell the imported networks of two projects apart.
func (d *Part) imported(p ports.Port) bool {
	if p.Endpoint.Driver != ports.Docker {
		return false
	}
	var k known
	text, ok := d.Store.Get(networkPrefix + p.Endpoint.Network)
	return ok && json.Unmarshal(text, &k) == nil && k.Imported.IsValid() && k.Name != networks.Default
}

// isImported reports whether an imported network has this subnet.
func (n *Nets) isImported(subnet netip.Prefix) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, k := range n.known {
		if k.Imported == subnet {
			return true
		}
	}
	return false
}
