package names

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// repairTimeout limits one attempt of Repair, which may find its container in use.
const repairTimeout = time.Second

// repairs holds what has failed without keeping a container off the network.
type repairs struct {
	pending  sync.Map // a *repair by its task
	problems atomic.Pointer[[]string]
}

// A task names a repair.
type task struct {
	id   string // of the container
	text string // what the container lacks; it follows its name
}

// A repair repeats a task. Its caller holds the container.
type repair struct {
	do  func(context.Context) error
	err error // of the last attempt
}

// repairLater hands a failed task to Repair.
func (g *Registrar) repairLater(t task, do func(context.Context) error) {
	g.repairs.pending.Store(t, &repair{do: do})
}

// Repair repeats the failed tasks of the containers that are still attached. Calls must not overlap.
func (g *Registrar) Repair(ctx context.Context) {
	var problems []string
	for key, value := range g.repairs.pending.Range {
		t := key.(task)
		r := value.(*repair)
		if g.attempt(ctx, t.id, r) {
			g.repairs.pending.CompareAndDelete(key, value)
		} else if record, _ := g.Records.Get(t.id); r.err != nil {
			problems = append(problems, fmt.Sprintf("the container %s %s: %v", record.Name, t.text, r.err))
		}
	}
	slices.Sort(problems)
	g.repairs.problems.Store(&problems)
}

// attempt makes a repair, and reports whether it is no longer needed.
func (g *Registrar) attempt(ctx context.Context, id string, r *repair) bool {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	release, err := g.Records.Hold(ctx, id)
	if err != nil {
		return false
	}
	defer release()
	if record, known := g.Records.Get(id); !known || !g.Ports.Has(cmp.Or(record.Owner, id)) {
		return true
	}
	r.err = r.do(ctx)
	return r.err == nil
}

// Problems describes the tasks that have failed in the last Repair. The caller must not change the list.
func (g *Registrar) Problems() []string { return *cmp.Or(g.repairs.problems.Load(), new([]string)) }
