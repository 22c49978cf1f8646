// Package xfrm applies the IPsec plans of package encryption to the kernel.
//
// It touches only policies and states with the daemon's reqid, and the nftables table that Table names. They outlive the daemon. The
// methods of a Kernel are safe for concurrent use.
package xfrm
