// Package status answers the questions about a host's state from its description: `weave status`, Weave Net's report and the metrics of
// health. It also asks all hosts for a part of their status.
//
// Everything in it is safe for concurrent use.
package observe
