// Package single assigns each single service to one host, and decides which holders of a name answer (View.Choose). A service is single
// if it has the label weave.single, or is Compose's and has a named volume. The package is a pure core: it uses no socket, clock, file or
// goroutine.
//
// # Terms
//
//   - Claim: a host has a container of a service, running or not.
//   - Rivals: claims of two hosts to one service in a common network, of which at least one is Single, or one has a Volume and the
//     other Yields. The older one wins.
//   - Copy: a claim that has lost. It is nobody's rival, and stays a copy until its container starts again. Otherwise an empty database
//     would take over as soon as the real one is removed for an upgrade.
//   - Move: the user has given a single name to another container. The latest move of a name wins.
//   - Former claim: what remains of a removed service while its project runs. It keeps other projects from answering in its place.
//   - Doubt: a host has started, and has not heard yet from the hosts to which a project's names may have been moved.
//   - Statement: all claims of one host and the projects that it has containers of, with a version. Only that host changes it.
//
// Every host saves all statements, and passes on those of absent hosts (gossip.Log.Adopt). So a claim holds while its host is down, even
// for a host that joins meanwhile. A statement without claims stays, to supersede earlier ones.
//
// A host that knows a rival yields at once. Clocks only decide between claims that were made without knowledge of each other.
//
// Core is not safe for concurrent use. A View is immutable.
package single
