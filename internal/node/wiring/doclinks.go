// Package links maintains weave's own interfaces on a host with a bridge. It chooses their names (Interfaces), repairs changes made by other
// programs (Guard) and implements --mtu auto (MTU).
//
// Interfaces inside containers belong to package ports, and netlink calls to runtime/netlink.
package wiring
