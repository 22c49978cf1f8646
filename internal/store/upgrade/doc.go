// Package upgrade converts the values of a state file from format 1, which releases 0.1.0 to 0.6.0 wrote, to format 2. No other package
// knows a key or field that only format 1 has.
//
// A step is a pure function that changes a map from keys to values. FromFormat1 runs every step on the host's state, and again on each
// copy of the network's state that the file holds. A step sees the keys of a copy without their prefix, and never sees one state inside
// another. A copy lacks the records of the host and its containers, so a step must add nothing to a state that lacks its input.
//
// An error keeps the file from opening. A step therefore treats an unreadable record as its reader would: it drops or leaves the record,
// unless the daemon cannot run without it.
package upgrade
