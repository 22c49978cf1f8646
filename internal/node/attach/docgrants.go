// Package grants lets containers use the addresses in their label weave.allow-addresses, and reports those that use others.
//
// # Nouns
//
//   - An entry is one address or subnet of the label. An endpoint has the entries of all containers in its namespace.
//   - A zone is a subnet that weave has a use for, such as a network's.
//   - A grant is what a port may use of its entries: all but the zones that an entry covers, those of other networks, and the addresses
//     that weave has given to a member. It is computed again after each change, so a member's address always wins over a label.
//   - A reservation keeps an entry from being allocated. It lasts as long as the record of the namespace's owner, and so while that is stopped.
//
// # Order
//
// A grant is in force in the policy before the guard lets it pass, and leaves the guard first. It is saved with its port, and travels to
// other hosts in the policy's endpoint.
//
// Reservations do not travel that way, because an endpoint ends with its interface and soon after its host. Two hosts exchange their lists by a
// call after each change and when they meet, unless both are empty. Each saves the other's until that host is removed.
//
// A Granter is safe for concurrent use.
package attach
