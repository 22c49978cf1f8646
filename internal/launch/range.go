package launch

import (
	"net/netip"

	"weave.example/weave/internal/node"
)

// TakenRange returns the range that this host has taken from its network, or an invalid prefix.
func (d Dirs) TakenRange() netip.Prefix { return node.TakenRange(d.State) }
