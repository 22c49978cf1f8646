// Package weavenet is a stand-in for the daemon of Weave Net 2.9.0, for the tests of weave migrate. It takes the same arguments, and
// leaves the same devices, rules, sockets, state file and HTTP replies on a host as that daemon does in bridge mode. Its protocol between
// hosts is its own, and encrypts nothing.
//
// It runs in a privileged container with the host's network and PIDs, and uses the iptables of process 1. The program is either the
// command in the folder weaver, or a static test binary that calls Main when it is started as Path.
//
// It differs from the original in these ways:
//
//   - Without --no-fastdp it acts like the original on a kernel without Open vSwitch: it creates a plain bridge, but refuses an existing one.
//   - Peers do not relay, and give each other blocks but no claimed addresses. The first allocation waits for all targets and divides the
//     range unevenly, in the order of nicknames: three hosts get 50, 37.5 and 12.5 per cent.
//   - The proxy's socket serves nothing. Containers with the entrypoint /w/w are attached when they start.
//   - POST /attach/CONTAINER does the work of the script's weave attach.
//   - There is no CNI plugin and no policy controller. With --expect-npc the caller adds the controller's rules.
//
// One mutex guards the daemon's state.
package weavenet
