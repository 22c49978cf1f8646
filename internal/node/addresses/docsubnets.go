// Package subnets allocates the addresses of networks' subnets, each to one holder across all hosts.
//
// # Nouns
//
//   - A ticket is an address of the allocator's range that stands for an address of a subnet outside that range. Its owner is the only
//     judge of that address: see package ipam.
//   - A holder is the owner ID under which the allocator records such an address. It is random, because an engine may request addresses
//     before it names the container.
//   - A pin lasts from before the allocator is asked until a port has the address.
//
// # Ownership of addresses
//
// A release names only the address, and may come late or twice. An address is therefore freed only if no port has it and it is not pinned.
// Revoke overrides the pin of an offer, so that Accept asks for that address anew.
// Releases are lost while no daemon runs, so the next daemon calls FreeUnused.
//
// A host acquires tickets before it needs them, so that it can start containers alone: see Stock. A container that starts again claims its
// earlier address like any free one: see TakeAgain.
//
// All methods may be called concurrently. Only timers start goroutines.
package addresses
