// Package diagnosis turns the facts of a trace into steps and one verdict.
//
// A step that fails yields a finding: a cause, a remedy, and the stages at which that fault would stop a packet. The probe shows at which
// stage the packet did stop. The verdict is the first finding for that stage. Failing that, the stage itself locates a firewall. A
// finding that the probe has passed is reported as a disagreement, and never decides. Without a probe, the first finding is the verdict.
// If that is the policy and nothing listens either, the verdict says the latter first.
//
// Some faults let the probe pass and still break the programs' connection, such as a wrong name or a paused container. They decide unless
// something stops the packet, since that may be their cause. What was not tested is added to an arrival as a caveat.
//
// Explain and ExplainAll are pure functions. They accept any Facts, since parts of them come from other hosts.
package diagnosis
