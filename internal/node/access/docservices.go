// Package services forwards ports of the host to containers (exports), and ports of its exposed addresses to outside targets (imports).
// A published port is a service that `weave expose` has added. It ends with the host's last address.
//
// Services resolves and probes the targets every few seconds, and passes the usable ones to the host's stack (package hostnet). It keeps
// the host in the networks into which services lead. Package expose does that work, and knows nothing of ports.
//
// The targets of an export with the PROXY protocol believe the first bytes of each connection. Such a port must therefore never be
// forwarded without the header, not even after a crash.
//
// The state survives a reboot. Restore must be called before Run, and before the host's addresses are restored. All methods are safe for
// concurrent use. A change of services may wait for a change of the host's memberships, never the reverse.
package access
