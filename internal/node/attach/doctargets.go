// Package targets finds the container or namespace of this host that a user's word or an engine means.
//
// It collects the candidates from the engines, the records, the namespaces and the registered names. Package directory chooses among them.
// All methods are safe for concurrent use.
package attach
