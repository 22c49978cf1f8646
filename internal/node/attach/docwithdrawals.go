// Package withdrawals takes interfaces from running containers, and reports that until they have one again.
//
// That happens when this host joins a network in which their addresses are taken, when it leaves its network, and at a reset. remedy.go tells the
// user what to do. The interfaces of a network that gets another segment move there instead, and are withdrawn only if that fails.
//
// All methods are safe for concurrent use.
package attach
