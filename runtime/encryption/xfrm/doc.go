// Package xfrm applies the IPsec plans of package encryption to the kernel.
//
// It touches only policies and states with the daemon's reqid, and the nftables table that Table names. They outlive the daemon. The
// methods of a Kernel are safe for concurrent use.
//
// It can also ask the kernel to load the modules of ESP's offload; see Kernel.OffloadESP.
//
// The policies name no local address. If the source address changes, no state matches and the kernel drops the packet. Linux 6.13 and later
// cache a policy's states, so a new key takes effect only when the old state is removed.
package xfrm
