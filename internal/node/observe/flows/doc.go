// Package flows lists who talks to whom and what the policy has denied, for `weave flows`, `weave policy suggest` and the page.
//
//	nftables, or the data plane ─► Recorder ─► call ─► Collector ─► API
//	└────────────── each host ────────────┘            └ the host that was asked ┘
//
// Packets are only counted where they pass, by client and service (package tally). The Recorder reads these counts, names both ends and
// finds the rule. A denial is therefore measured, and its rule is computed. The Recorder reads denials every ten seconds, and as soon as
// the policy or an address changes, and keeps them for an hour. All other traffic is counted only while a call asks for it.
// A denial that goes on is a problem of the host that drops its packets. One that the present policy would not repeat stays listed, and
// is marked as outdated.
//
// While a draft is audited beside the enforced policy, all traffic is counted. The flows that pass and that the draft would deny are kept
// like denials.
//
// The hosts of both ends see a connection, and so may others that its frames are flooded to. The Collector takes the highest count of any
// host. A flow is thus complete if one of its hosts reports.
//
// In a cluster, a connection through a Service is a flow to the backend that got it, as network policies see it.
//
// Every table is bounded. A full one drops the flows of the client that has the most, and names that client as sampled.
//
// All exported methods are safe for concurrent use.
package flows
