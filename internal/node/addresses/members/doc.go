// Package members knows the containers, hosts and clients of the whole network, without asking another host.
//
// A Table holds the endpoints that hosts announce, and those of the clients. Hosts replicate endpoints in one log with the policy, so that
// a container is in force before it gets its interface. The loop of package policies therefore is the Table's only writer. All other parts
// read it: users' words through Directory, and the addresses of packets through Owners.
//
// Doubles checks the result of all allocators and users: it finds the endpoints that have one IP or MAC address in one segment. It searches
// only when it is asked, and only after a change.
//
// All methods are safe for concurrent use, and none waits for a loop.
package members
