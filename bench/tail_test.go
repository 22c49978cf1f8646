package main

import (
	"strings"
	"testing"
	"time"
)

// One round trip through one daemon, with a heartbeat of another process in between. Task 10 is the client and 20 the daemon.
const sampleTrace = `
# tracer: nop
  my client-10  [000] b..1.  7.000002: net_dev_queue: dev=ethwe skbaddr=1 len=130
  my client-10  [000] d.s2.  7.000005: sched_waking: comm=weave pid=20 prio=120 target_cpu=001
  my client-10  [000] d..2.  7.000006: sched_switch: prev_comm=my client prev_pid=10 prev_prio=120 prev_state=S ==> next_comm=swapper/0 next_pid=0
     <idle>-0   [001] d..2.  7.000045: sched_switch: prev_comm=swapper/1 prev_pid=0 prev_prio=120 prev_state=R ==> next_comm=weave next_pid=20
      weave-20  [001] d..2.  7.000050: sched_switch: prev_comm=weave prev_pid=20 prev_prio=120 prev_state=R+ ==> next_comm=other next_pid=30
      other-30  [001] b..1.  7.000100: net_dev_queue: dev=eth0 skbaddr=2 len=90
      other-30  [001] d..2.  7.000350: sched_switch: prev_comm=other prev_pid=30 prev_prio=120 prev_state=S ==> next_comm=weave next_pid=20
      weave-20  [001] b..1.  7.000360: net_dev_queue: dev=veth skbaddr=3 len=130
      weave-20  [001] d.s2.  7.000362: sched_waking: comm=my client pid=10 prio=120 target_cpu=000
      weave-20  [001] d..2.  7.000363: sched_migrate_task: comm=my client pid=10 prio=120 orig_cpu=0 dest_cpu=1
      weave-20  [001] d..2.  7.000383: sched_switch: prev_comm=weave prev_pid=20 prev_prio=120 prev_state=R ==> next_comm=my client next_pid=10
  my client-10  [001] b..1.  7.000402: net_dev_queue: dev=ethwe skbaddr=1 len=130
      weave-20  [000] b..1.  7.000410: net_dev_queue: dev=veth skbaddr=3 len=130
`

func TestExplainRoundTrip(t *testing.T) {
	var events []event
	for line := range strings.Lines(sampleTrace) {
		if e, ok := parseEvent(strings.TrimSpace(line)); ok {
			events = append(events, e)
		}
	}
	const zero, µs = 7 * time.Second, time.Microsecond
	got := explain([]trip{{zero + 2*µs, zero + 400*µs}, {zero + 400*µs, zero + 420*µs}}, events, "ethwe")
	want := spent{inApplication: 20 * µs, inDaemon: 17 * µs, behindDaemon: 20 * µs, behindOther: 300 * µs, wakingProcessor: 41 * µs}
	if got[0] != want || got[1].total() != 20*µs {
		t.Errorf("got %v and %v, want %v and 20 µs in all", got[0], got[1], want)
	}
}
