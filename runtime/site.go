package runtime

import "net/netip"

// Site is a subnet behind a router on the common Ethernet.
type Site struct {
	Subnet netip.Prefix
	Via    netip.Addr // the router's address, of the same IP version
}
