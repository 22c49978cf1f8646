package api

import (
	"fmt"
	"net/netip"
)

// AllowRemedy says how a container gets the right to send from an address.
func AllowRemedy(a netip.Addr) string {
	return fmt.Sprintf("if that is intended, create it with the label weave.allow-addresses=%s", a)
}

// OwnMACRemedy is the remedy for a container that sends from another MAC address than its interface's.
const OwnMACRemedy = "use that one, as keepalived does without use_vmac, or launch its host with --allow-spoof"
