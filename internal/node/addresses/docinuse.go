// Package inuse keeps the allocator from giving out an address that is on one of this host's interfaces.
//
// The saved state may be older than the interfaces, and other programs may add addresses. So the Inspector claims the addresses of all ports at
// the start, and compares the kernel's addresses with the records before each allocation. It is safe for concurrent use.
package addresses
