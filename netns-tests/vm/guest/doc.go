// Package guest holds the tests that need IPsec and WireGuard in the kernel. `make test-vm` runs them in a guest. They run only if WEAVE_VM
// is set, because they fail on other kernels.
//
// Two hosts of a lab have a VXLAN device each, with encryption between them. A capture on the underlay sees every frame, and distinguishes
// clear VXLAN from ESP.
package guest
