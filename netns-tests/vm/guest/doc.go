// Package guest holds the tests that need IPsec and WireGuard in the kernel. They run only with -area=kernel, as `make test AREA=kernel` does
// in a guest, because they fail on other kernels.
//
// Two hosts of a lab have a VXLAN device each, with encryption between them. A capture on the underlay sees every frame, and distinguishes
// clear VXLAN from ESP.
package guest
