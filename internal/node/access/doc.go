// Package access connects what is no container to containers: the host itself, its ports, and WireGuard clients (package clients).
//
// # The host
//
// An Exposure has one membership of the default network, and one of each separate network that the user, a service or a command needs.
// A membership follows its network by name, so the host returns when that is created again. It keeps nobody from removing the network.
//
//   - join.go has the two ways in which a membership changes. join adds addresses and names through attach.Sequence, and may be refused.
//     leave removes them, and never asks the policy.
//   - expose.go and withdraw.go have the requests, and follow.go restores, repairs and ends memberships.
//   - pools.go says where the addresses of each kind of network come from, and saved.go how memberships survive a reboot.
//
// A wiring.Stack carries the addresses. The records list each of them from before it is wired until it has gone, and after recall
// also those of the previous run. The policy and the allocation of addresses rely on that.
//
// A Locator decides which network a word means. It asks the name server, and then the directory. Programs and Proxy use it to dial and ping.
//
// Restore must be called before Run. All methods but OnChange are safe for concurrent use. One lock serializes the changes of all
// memberships, and a change may wait for other hosts: see lock.go. Readers use a published view, and never wait.
//
// # Services
//
// Services forwards ports of the host to containers (exports), and ports of its exposed addresses to outside targets (imports).
// A published port is a service that `weave expose` has added. It ends with the host's last address.
//
// It resolves and probes the targets every few seconds, and passes the usable ones to the host's stack. It keeps the host in the networks
// into which services lead. The Exposure does that work, and knows nothing of ports.
//
// The targets of an export with the PROXY protocol believe the first bytes of each connection. Such a port must therefore never be
// forwarded without the header, not even after a crash.
//
// The state survives a reboot. Restore must be called before Run, and before the host's addresses are restored. All methods are safe for
// concurrent use. A change of services may wait for a change of the host's memberships, never the reverse.
package access
