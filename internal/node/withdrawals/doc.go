// Package withdrawals takes interfaces from running containers, and reports that until they have one again.
//
// That happens when this host joins a network in which their addresses are taken, when it leaves its network, and at a reset. remedy.go tells the
// user what to do. All methods are safe for concurrent use.
package withdrawals
