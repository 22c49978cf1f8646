package server

import "net/netip"

// ParseResolvConf returns the distinct name servers in a resolv.conf(5), or 127.0.0.1 if it lists none.
//
// Deprecated: Set the field File of [Upstreams], which also follows changes of the file.
func ParseResolvConf(raw []byte) []netip.AddrPort { return serversIn(raw) }
