// Package encryption plans how the kernel encrypts the VXLAN packets of the kernel path: with IPsec (ESP), or with WireGuard if the two
// hosts do not both have IPsec.
//
//	encryption            keys, addresses, sizes, and the order of changes; pure functions
//	encryption/manager    which peer is encrypted how, with the keys of which session
//	encryption/xfrm       applies IPsec plans to the kernel
//	encryption/wireguard  applies WireGuard plans to the kernel
//
// The order of changes guarantees that no packet leaves in clear text and that a key change loses no packet. See PlanIPsec and PlanTunnel.
//
// Everything in this package is a function of its arguments and safe for concurrent use.
package encryption
