// Package expose makes the host a member of networks, and leads its programs to containers.
//
// An Exposure has one membership of the default network, and one of each separate network that the user, a service or a command needs.
// A membership follows its network by name, so the host returns when that is created again. It keeps nobody from removing the network.
//
//   - join.go has the two ways in which a membership changes. join adds addresses and names through attach.Sequence, and may be refused.
//     leave removes them, and never asks the policy.
//   - expose.go and withdraw.go have the requests, and follow.go restores, repairs and ends memberships.
//   - pools.go says where the addresses of each kind of network come from, and saved.go how memberships survive a reboot.
//
// A wiring.Stack carries the addresses. Package records lists each of them from before it is wired until it has gone, and after Recall
// also those of the previous run. The policy and the allocation of addresses rely on that.
//
// A Locator decides which network a word means. It asks the name server, and then the directory. Programs and Proxy use it to dial and ping.
//
// Restore must be called before Run. All methods but OnChange are safe for concurrent use. One lock serializes the changes of all
// memberships, and a change may wait for other hosts: see lock.go. Readers use a published view, and never wait.
package access
