// Package hosts does what an operator asks of all hosts at once: it lists them, removes one, and rotates their password. It keeps no state.
//
// A dead host is known by its share of the address range, and by the contacts of those who have met it. A host that joined later asks its
// neighbours for theirs, so every command works on any host.
//
// A rotation has two steps. All hosts accept the new password, and only then all retire the others. It can stop at any point without cutting
// a host off, and the next rotation retires what it has left. The first step waits for the hosts that were just granted the old password.
//
// Hosts is safe for concurrent use.
package join
