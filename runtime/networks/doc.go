// Package networks is the catalogue of engines' networks that all hosts agree on, without a store outside of them. It is a pure core: no
// socket, clock, file or goroutine.
//
// The nouns:
//
//   - Network: what `docker network create` makes. It has a name, an id that never changes, subnets, and a segment: the number of the
//     Ethernet that its containers are on. Shared networks are on the common one, 0.
//   - Record: a network as it was changed last, or that it was removed. Every host saves all records.
//   - Use: how many containers a host has in a network.
//
// # How hosts agree
//
// Records and uses travel in the hosts' logs (gossip). Of two records of one network a removal counts, then the later revision, so that
// copies become the same in any order. A host has in its log what it has changed, and what no other log has any more because its host
// left: so a network does not depend on who created it, and each record is in one log as a rule.
//
// Hosts that do not hear of each other may create networks that do not go together. The older one counts, by time and then by id; with
// the same records everybody comes to the same end, and nobody has to be asked. If the younger one is the same but for its id, as after
// the same compose file on both hosts, the two are one from then on, and either id stands for it. Otherwise it stays, as it may have
// containers, and its Status says what is wrong:
//
//   - It has the name of another that is different, or its subnet: it is for users to remove.
//   - It has the segment of another: it gets a free one, and its containers keep their addresses.
//   - It was removed where containers of hosts out of reach were not known: it is there until the last of them has gone.
//
// A subnet and a segment that nobody asked for follow from the name, as far as they are free. So two hosts that create the same network
// at once choose the same, and two different ones hardly ever.
//
// Core has one owner: nothing of it may be called concurrently. Step takes an Input and returns Effects, to be performed in their
// order; Deadline says when it wants a Tick; Check verifies the invariants. Views never change: everybody may read them.
//
// What does not belong here: engines and their interfaces, addresses of single containers (ipam), how messages travel (peer).
package networks

//go:generate protoc -I ../.. --go_out=../.. --go_opt=paths=source_relative runtime/networks/networks.proto
