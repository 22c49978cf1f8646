// Package api declares the daemon's operations, with their requests, replies and kinds of errors. It does no I/O.
//
// Each operation is one [Op] value. The part of the daemon that implements it returns a [Handler]. Package server serves handlers over
// HTTP, package client calls them, and internal/node/cluster/calls does both between hosts. Package render turns replies into text.
//
// A [Description] is what a host knows about itself. The status, the [Report], the [Survey] and the metrics of health are derived from it.
//
// Other hosts and users' scripts read the JSON form of these types, so a field never changes its name or meaning.
package api
