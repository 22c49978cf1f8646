// Package gateway makes clients that send bare IP packets appear as stations of the Ethernet. It is a pure core: it uses no socket, clock,
// file or goroutine.
//
// # Terms
//
//   - Station: a client as the Ethernet sees it, with a MAC, addresses, and perhaps the subnets of a site behind it. Its MAC follows from
//     its address, so the neighbours' caches stay valid when it moves to another host.
//   - Table: all stations of the network. Those that are connected to this host are present.
//   - Link: an Ethernet that the gateway is on. Network is a port of the switch or the bridge in the default network, and
//     each separate network has such a link too. Service leads only to a TCP/IP stack in this process, which serves names and relays
//     connections to the outside.
//   - Seat: a station's addresses and MAC in one network. A station reaches only the networks in which it has a seat. In the default
//     network these are its own addresses. Elsewhere they are translated one to one, because containers there have a route only to their
//     subnet, and because a phone with several addresses may choose the wrong one.
//   - Relay: converts between packets and frames for one goroutine, and passes the results to a Sink.
//   - Neighbours: the MACs of the other stations on the links to containers.
//
// # What a Relay does
//
//	from a client   guards the source · chooses the link · fits the MTU and the MSS · translates · finds the destination's MAC
//	from a link     answers ARP and neighbour discovery · guards the source · splits super-frames · fits the MTU and the MSS · translates
//
// Broadcast and multicast pass in neither direction. A packet between two clients of one host also takes a network's link, so that the
// policy sees it.
//
// A Relay is not safe for concurrent use. A Table is immutable, and Neighbours may be shared.
//
// Keys and sessions belong in peer/session, and the list of clients in peer/clients.
package gateway
