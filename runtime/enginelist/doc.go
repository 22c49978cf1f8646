// Package enginelist holds what the clients of container engines share: endpoints, timeouts, errors, watching, and inspecting many
// containers at once.
//
// All functions are safe for concurrent use. The requests of an engine's API belong in that engine's package.
package enginelist
