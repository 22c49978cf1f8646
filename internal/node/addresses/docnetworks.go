// Package networks runs this host's copy of the catalogue of container engines' networks.
//
// Catalogue owns a networks.Core, and exchanges its messages with other hosts. A new network is saved before it is announced. If it cannot be
// saved, it is removed again. The host's local subnets come from several sources, see SetLocals.
// AnnounceRoutes is one of them. The host's occupants also have several sources, see AddOccupants. Occupy admits a new one.
//
// All methods of Catalogue except Run and AddOccupants may be called concurrently. List and Get never block.
//
// What does not belong here: creating the networks in an engine, and attaching containers. Code that does so uses Watch.
package addresses
