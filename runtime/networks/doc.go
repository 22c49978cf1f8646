// Package networks is the catalogue of container engines' networks. All hosts agree on it without an external store. It is a pure core: it
// has no socket, clock, file or goroutine.
//
// The nouns:
//
//   - Network: what `docker network create` creates. It has a name, a fixed ID, subnets, and a segment, which is the number of the Ethernet
//     that its containers are on. A separate network has a segment of its own. A shared one is a subnet of the default network, segment 0.
//   - Record: the latest revision of a network, or its removal. Every host saves all records.
//   - Use: the number of containers that a host has in a network.
//   - Wish: a host's engine wants a network, because a client created it there or it has containers in it, even stopped ones.
//   - Local subnet: one that a host uses outside of weave, for a route or for a network of another driver.
//   - Occupant: a network that has interfaces in a segment of a host. It is a stray if the catalogue does not give it that segment.
//
// # How hosts agree
//
// Records and uses travel in the hosts' logs (package gossip). Of two records of one network, a removal wins, and then the higher revision,
// so copies converge in any order. A host's log holds the records that the host changed, and those that no other log has because their host
// left. A network thus outlives its creator, and each record is normally in one log.
//
// Partitioned hosts may create conflicting networks. The older network wins, by creation time and then by ID, so all hosts with the same
// records decide alike without coordination. If the younger one differs only in its ID, as after the same compose file ran on both hosts,
// the two merge and either ID refers to the network. Otherwise the younger one stays, since it may have containers, and its Fault reports
// the conflict:
//
//   - If it has the name or subnet of a different network, a user must remove it.
//   - If it has the segment of another network, it gets a free one. The caller must move its containers there.
//   - If it was removed while unreachable hosts had containers in it, it stays until the last of them has gone. A new network with its name
//     and subnets takes them over.
//
// A subnet or segment that the user did not choose is derived from the network's name, if it is free. Two hosts that create the same
// network at once therefore choose the same, and two different networks rarely collide. A subnet is free if it overlaps
// no network and no local subnet of any host. Each host keeps all its local subnets in one entry of its log; they are not saved. A network
// that overlaps one stays usable, and View.Collision gives the warning.
//
// # How long a network lasts
//
// A network lasts until a host has removed it and no host wants it. Remove ends only that host's wish. Wishes are part of the record, so
// they count while their host is away, and end when it is Gone. Of two concurrent changes of a record one is lost, so callers compare
// their wishes with each View and repeat them. A network whose last wish has ended otherwise than by Remove waits a few seconds for that.
//
// A host need not announce wishes. Its uses count all the same, but their end removes no network, since its containers may only have stopped.
//
// # Who gets a segment's frames
//
// A frame carries only the number of its segment, and hosts that meet exchange frames before they have each other's records. Each host
// therefore lists its occupants in its log. A host exchanges a segment's frames only with the hosts that occupy it, and only while neither
// has a stray there (View.Agreed). An occupant whose record has not arrived counts as a stray. The rule needs no third host and no timeout,
// and a dispute about one segment leaves the others alone.
//
// The kernel's flood lists cannot change while the daemon is down, and a peer may enter a network meanwhile. A peer on the kernel path
// therefore gets a segment's frames in advance, once its receipt shows that it knows this host's occupant there (View.Confirmed). The
// caller must put no interface into a segment in which such a peer has a stray. Without a receipt, the peer might use the number for
// another network.
//
// Core is not safe for concurrent use. Step takes an Input and returns Effects, which must be performed in order. Deadline says when the
// next Tick is due, and Check verifies the invariants. A View is immutable and may be read by any goroutine.
//
// What does not belong here: engines and their interfaces, addresses of single containers (ipam), message transport (peer).
package networks

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative runtime/networks/networks.proto
