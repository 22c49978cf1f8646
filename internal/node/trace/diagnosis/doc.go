// Package diagnosis turns the facts of a trace into steps and one verdict.
//
// A step that fails yields a finding: a cause, a remedy, and the stages at which that fault would stop a packet. The probe shows at which
// stage the packet did stop. The verdict is the first finding for that stage. Failing that, the stage itself locates a firewall. A
// finding that the probe has passed is reported as a disagreement, and never decides. Without a probe, the first finding is the verdict.
//
// Explain is a pure function. It accepts any Facts, since parts of them come from other hosts.
package diagnosis
