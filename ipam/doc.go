// Package ipam decides which peer may allocate which addresses, and allocates the local peer's addresses to containers. It is a pure
// core: it uses no socket, clock, file or goroutine.
//
// # Terms
//
//   - Range: the IPv4 prefix that the whole network allocates from.
//   - Ring: the map from parts of the range to the peers that own them. It is a CRDT of entries. An Entry is an interval with an owner
//     and a version, and ends at the start of the next entry at the latest.
//   - Space: the addresses that one peer owns in the ring.
//   - Member: one incarnation of a peer. A removed member gets a tombstone, which names the successor to all its space. If the peer
//     returns, it starts its next incarnation and owns nothing.
//   - Genesis: the range and the peers (seeds) that first divided it. Rings with different geneses are never merged.
//   - Holding: an address in use on this host, with its prefix length and its holder. An owner ID names the holder, usually by a
//     container ID. "Owner" alone always means a peer in the ring.
//   - Conflict: a holding in another peer's space, left by a change of the ring or by a claim that was granted before the owner answered.
//     The core keeps asking the owner for the address.
//   - Election: one instance of Paxos. It decides the seeds of the first ring, or the successor of a removed peer.
//   - Usage report: a message that lists the addresses in use at its sender.
//
// # One judge for each address
//
// A number of the range is an address of the default network, and the Ticket of addresses in other networks. Its owner judges them all. It
// grants a number that nobody uses, so that the holder can keep it alone. If the number serves another address, the owner lends the address
// instead, and the ring does not change (judge.go). A number with loans is never granted, so its judge stays the same.
//
//   - The judge saves a loan before it answers. Only a list from the borrower that reflects the answer can end it (WireLoans.complete).
//   - A borrower broadcasts its list after each change, and repeats it until its judges answer (borrow.go).
//   - Every lasting peer keeps all lists, and sends them with its ring (ledger.go). A successor thus knows the loans in its new space.
//   - An ephemeral peer that still owns space cannot lend. If it is the judge, the holder takes a later ticket after a collision, and lists
//     that as a loan of the first.
//
// An ephemeral peer borrows all its addresses. It is therefore in no majority, leaves no entry or tombstone, and allocates nothing while it
// is cut off. Each judge ends its loans after the timeout, without a vote. If it returns, its list renews those that are still free, and the
// others become View.Revoked. An observer owns space like any peer, but its mark keeps it out of majorities (roles.go).
//
// # Loans whose judge is away
//
// A judge may have ended a loan and used the address before it became unreachable, and no ledger lists a judge's own containers. So an
// ephemeral peer saves a lease for each loan, and asks for a verdict twelve times per timeout (lease.go). Without the judge, every reachable
// peer that is not ephemeral answers as a deputy. The address is revoked if
//
//   - neither the judge nor a deputy has confirmed it for the timeout, or
//   - a deputy has reached the judge a timeout after the judge's last verdict (sightings.go), or
//   - a deputy's ledger has a reachable holder with a better right, or
//   - at a Confirm, no deputy with a known clock is reachable.
//
// Only the judge undoes that.
//
// Clocks need not agree, and the borrower's may stand still. Deputies report durations, and a deputy's clock is compared only with its own
// last reading: what it has gained counts as an absence (clocks.go). A first reading shows nothing, so that deputy extends no lease until
// the judges or a known clock have answered again. The readings are saved with the leases. A pause can go unnoticed only if a known clock
// also stands still or is set back.
//
// A judge that is down looks like one behind a split. So a deputy extends a lease only if it has reached the judge about as recently as the
// borrower did, and the judge keeps the loan for as long as such a peer is absent and not removed (mayExtend).
//
// # Merging two networks
//
// Networks that started separately each have a ring that covers the whole range, so they use the same addresses. When they connect, the
// two geneses alone determine which ring survives (Genesis.outranks). All hosts therefore choose the same ring without a vote, however many
// networks there are. Each host switches rings on its own, in one write to disk:
//
//	on contact      both sides send a usage report, and allocate nothing until they have the other's
//	losing side     announces that it is joining, fetches the surviving ring, requests free space in it, and adopts it
//	surviving side  grants each joining host the free addresses that the host uses, without a request
//
// These rules make the merge safe:
//
//   - An owner allocates nothing while a reachable peer has not reported its usage. The peer reports again when it adopts the other
//     ring, and takes no new address in between. So an owner knows all addresses in use before it allocates. It waits a few seconds at
//     most for a silent or slow peer, and a waiting request names that peer. With more than smallNetwork reachable peers, the wait starts
//     slightly later, with the first message from a peer that has another ring.
//   - The addresses that a peer uses become its space in the ring (grantUsed). The grant is saved and broadcast, so it holds even if the
//     peer is cut off right afterwards.
//   - A host that is unreachable while its network joins cannot report. The joining hosts reserve the lower half of its old space for it.
//     Its containers are there, because the lowest free address is allocated first. It finds that space when it returns and joins.
//   - An owner that was unreachable learns by the first rule what others use in its space, before it allocates again.
//   - A crash leaves a host in exactly one of the rings. Space granted to it in the other ring remains its own there.
//
// An address that both networks used before stays in use on both hosts. Its owner records the other users and passes the address on when
// it is freed (users.go). The container that got the address last gets a new one at its next start.
//
// # Using a Core
//
// Step takes an Input and returns Effects, which the caller performs in order. Deadline returns the time of the next Tick, and Check
// verifies the invariants.
//
// Core and Ring are not safe for concurrent use. A published View is immutable. The package's functions are safe for concurrent use.
//
// Other packages carry the messages (internal/node, peer), configure the interfaces (runtime) and manage names (dns).
package ipam

//go:generate protoc -I .. --go_out=.. --go_opt=paths=source_relative ipam/ipam.proto
