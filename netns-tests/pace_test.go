package netnstests

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"weave.example/weave/internal/testing/area"
)

const (
	// leastRunning is how many tests with engines may run however busy the processors are.
	leastRunning = 2
	// spareShare is the share of processor time that must be spare during paceInterval before a further one begins.
	spareShare   = 0.1
	paceInterval = time.Second
)

// A pacer lets tests begin while the machine has time for them. A fixed number cannot do that, because several areas run at once: too few
// tests leave processors idle, and too many miss their deadlines and spend their time polling.
type pacer struct {
	spare func() bool // waits a while, and reports whether the processors had spare time meanwhile
	turn  sync.Mutex  // held by the next test, so that each one sees the load of those before it

	mu      sync.Mutex
	running []string // names of tests
}

// enginePacer paces the tests that boot machines.
var enginePacer = &pacer{spare: hasSpareTime}

// admit waits until a test may begin. A test that has begun, or whose parent has, never waits: the others may be waiting for it.
func (p *pacer) admit(t *testing.T) {
	name := t.Name()
	if slices.ContainsFunc(p.names(), func(begun string) bool { return strings.HasPrefix(name+"/", begun+"/") }) {
		return
	}
	p.turn.Lock()
	defer p.turn.Unlock()
	for len(p.names()) >= leastRunning {
		if p.spare() {
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running = append(p.running, name)
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.running = slices.DeleteFunc(p.running, func(begun string) bool { return begun == name })
	})
}

func (p *pacer) names() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.running)
}

// hasSpareTime waits for paceInterval, and reports whether the processors were idle or served niced programs for spareShare of it.
func hasSpareTime() bool {
	spareBefore, allBefore := processorTime()
	<-time.After(paceInterval)
	spare, all := processorTime()
	return spare-spareBefore >= spareShare*(all-allBefore)
}

// processorTime returns the seconds of all processors since the boot. Both are zero if the kernel does not tell, which paces nothing.
func processorTime() (spare, all float64) {
	fs, _ := procfs.NewDefaultFS()
	stat, _ := fs.Stat()
	c := stat.CPUTotal
	spare = c.Idle + c.Iowait + c.Nice
	return spare, spare + c.User + c.System + c.IRQ + c.SoftIRQ + c.Steal
}

func TestPacer(t *testing.T) {
	area.In(t, area.Hosts)
	var asked int
	p := &pacer{spare: func() bool {
		asked++
		return asked%3 == 0
	}}
	admit := func(t *testing.T, want int) {
		t.Helper()
		asked = 0
		p.admit(t)
		if asked != want {
			t.Errorf("%s has waited %d times, want %d", t.Name(), asked, want)
		}
	}
	p.running = []string{"TestOther"}
	t.Run("second", func(t *testing.T) { admit(t, 0) })
	p.running = append(p.running, "TestAnother")
	t.Run("third", func(t *testing.T) {
		admit(t, 3)
		admit(t, 0)
		t.Run("its subtest", func(t *testing.T) { admit(t, 0) })
	})
	if got := p.names(); len(got) != 2 {
		t.Errorf("%q still run, want the first two", got)
	}
}
