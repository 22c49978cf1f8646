// Package discovery shows the containers of all hosts in some networks, at the socket of `weave launch --discovery`.
//
// It builds each listing from the members.Table, which every host has anyway, and asks no host and no engine. runtime/discovery serves it.
//
// A container has the health that its engine reports. Two states are weave's own: its host is away, or it is stopping. As in DNS, such a
// container takes no requests if a replica can, and otherwise goes on taking them. So the restart of a daemon removes no route. Replicas
// share a name and have the same labels: in a proxy's network, unrelated projects often have a service of the same name.
//
// A new daemon accepts no connection before it has heard from the other hosts, because a short list would remove routes. The endpoints
// that the last daemon has saved stand in for a host that does not answer in time.
//
// Changed, Describe and Warnings are safe for concurrent use. Run owns all other state.
package drivers
