// Package clients lets stock WireGuard clients join the network through this host.
//
//   - Catalogue owns the clients.Core, which replicates the clients between hosts, and frees the addresses of removed ones.
//   - Manager answers the API. It keeps their names registered.
//   - Gateway owns the handshakes with clients, and publishes the datapath.Clients that workers read.
//   - StandIn sends and receives in a client's place, for `weave trace`.
//
// # How a client connects
//
//	client ─ UDP 6783 ─► worker ─ open · stack/gateway ─┬─► TAP "vethwe-wg" on the bridge, or a pipe to the switch ─► containers
//	                                                    └─► a TCP/IP stack in this process ─► names, the outside
//
// The session loop passes on the handshake messages that are addressed to a key of the Gateway. There is one session.Machine for each
// clients.Identity, normally one in all. The links are opened for the first handshake, so a host that no client uses has none.
//
// A client becomes present with its first data message. A handshake alone proves nothing, because it may be a replay. The Gateway then
// announces the client's addresses on the Ethernet, and its visit to the other hosts. The previous host drops its session, and all hosts
// refuse older handshakes.
//
// Clients start handshakes, and a host normally only answers. It starts one if a packet waits for a present client, or if messages that it
// cannot open come from a client's last endpoint. The second case follows a restart or a moved address, and spares the client 15 seconds.
//
// # Addresses
//
// The host that adds a client allocates its address and holds it. That host may leave for good, so all hosts also exclude the address from
// allocation. The name server's address is the first of the range, which is never allocated. The containers' link-local one is not used,
// because systems may route link-local addresses past a tunnel.
//
// # Separate networks
//
// A client's record names its networks. The roster joins the records with the catalogue of networks, so a client follows a network that is
// created anew, and is no reason to keep one. The Gateway has a link to each network of its guests; with root that is a TAP in the segment.
//
// The host at which a client is present allocates a missing seat like a container's address, and reports it with the visit. The data plane
// uses the seat once the policy knows it. All hosts keep it from containers until it is void, and the allocating host then frees it with
// the addresses that have no port.
package clients
