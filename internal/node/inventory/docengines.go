// Package engines keeps the connections to the container engines in config.Engines. It names none of them.
//
// An Engine passes its events to a EngineHandler, and answers questions about its containers. All methods are safe for concurrent use.
package inventory
