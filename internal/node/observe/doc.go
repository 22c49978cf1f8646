// Package observe shows the host and the network. Packages flows, capture and trace implement the verbs of those names.
//
// `weave status`, Weave Net's report and the metrics of health come from the host's description, to which each part adds. AllHosts asks all
// hosts for a part of their status. Everything is safe for concurrent use.
//
// # The survey
//
// A Survey collects what all hosts say about themselves, for the page, `weave top` and the commands that span hosts.
//
// Each host answers one method of package calls with a stream of api.Host values. It sends one at once, one whenever its containers or
// names change, and one with new rates at intervals. It computes the rates from its own counters and its own clock, so delays
// between the hosts do not distort them.
//
// All watchers on a host share one stream from each host. The streams exist only while somebody watches; otherwise nothing is sampled or
// sent. The interval grows with the hosts and their containers, so watching costs about the same in any network.
//
// A host notes when it loses another, and which containers that had, even while nobody watches. It keeps these notes in memory only.
package observe
