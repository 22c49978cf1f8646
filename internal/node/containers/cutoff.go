package containers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// checkPause is the least time between two checks of all interfaces, for each attached container. A check enters their namespaces.
const checkPause = 50 * time.Millisecond

// cutOff tracks the running containers that could not be attached, or whose interface does not work.
type cutOff struct {
	unattached sync.Map // a *fault by the ID of a container whose last attach has failed
	withdrawn  sync.Map // a *withdrawal by its key
	faults     atomic.Pointer[[]fault]

	// CleanUp owns the following.
	next     time.Time               // when all interfaces are checked again
	suspects map[runtime.Target]bool // the interfaces that were broken in the last round
}

// A fault is the problem of a container. It ends with the container's namespace at the latest.
type fault struct {
	namespace runtime.Target
	text      string
}

// cutOffProblems describes the containers without a working interface.
func (cs *Containers) cutOffProblems() (texts []string) {
	for _, f := range *cmp.Or(cs.cutOff.faults.Load(), new([]fault)) {
		if cs.Ports.OwnerIn(f.namespace) != "" || cs.stillRunning(f.namespace) {
			texts = append(texts, f.text)
		}
	}
	for _, w := range cs.withdrawals(cs.lasts) {
		texts = append(texts, cs.describeWithdrawn(w))
	}
	slices.Sort(texts)
	return texts
}

// noteJoin records the result of attaching a running container.
func (cs *Containers) noteJoin(ctx context.Context, c runtime.Container, result error) {
	if result == nil || ctx.Err() != nil || cs.isCopy(c.ID) { // a copy has its own problem
		cs.cutOff.unattached.Delete(c.ID)
		return
	}
	if t, err := cs.ResolvePID(c.PID); err == nil {
		text := fmt.Sprintf("the container %s runs without the default network: %v; correct that, and run %s", c.Name, result, cs.restartCommand(c.Engine, c.Name))
		cs.cutOff.unattached.Store(c.ID, &fault{t, text})
	}
}

// findCutOff updates the problems of containers without a working interface.
func (cs *Containers) findCutOff() {
	cs.endWithdrawals(func(w *withdrawal) bool { return !cs.lasts(w) })
	problems := cs.brokenInterfaces()
	for id, value := range cs.cutOff.unattached.Range {
		u := value.(*fault)
		if _, attached := cs.defaultPort(cs.Ports.OwnerIn(u.namespace)); attached || !cs.stillRunning(u.namespace) {
			cs.cutOff.unattached.CompareAndDelete(id, value)
			continue
		}
		problems = append(problems, *u)
	}
	cs.cutOff.faults.Store(&problems)
}

// brokenInterfaces describes the interfaces that are broken in two rounds. One round may meet a container that is stopping. Plain
// namespaces and pods are left out, because their users and further plugins rearrange interfaces.
func (cs *Containers) brokenInterfaces() (problems []fault) {
	all := time.Now().After(cs.cutOff.next)
	if all {
		cs.cutOff.next = time.Now().Add(time.Duration(cs.Ports.Count()) * checkPause)
	}
	was := cs.cutOff.suspects
	cs.cutOff.suspects = map[runtime.Target]bool{}
	for _, p := range cs.Ports.All() {
		if !all && !was[p.Target] {
			continue
		}
		r, recorded := cs.recordOf(p.ID)
		if _, pod := api.PodOf(r.Labels, nil); pod || !recorded || !cs.Ports.Broken(p) {
			continue
		}
		cs.cutOff.suspects[p.Target] = true
		if was[p.Target] {
			problems = append(problems, fault{p.Target, cs.describeBroken(p, r)})
		}
	}
	return problems
}

func (cs *Containers) describeBroken(p ports.Port, r record) string {
	return fmt.Sprintf("the container %s is cut off from the network %s, because %s is gone, down or without addresses; run %s",
		r.Name, cs.networkName(p.Segment), p.Name(), cs.restartCommand(r.Engine, r.Name))
}

// restartCommand tells the user how to restart a container. A network plugin does not reveal its engine.
func (cs *Containers) restartCommand(engine, name string) string {
	for _, e := range cs.engines {
		if e.Name == engine || engine == "" && e.RenamesPlugins {
			return "'" + e.Name + " restart " + name + "'"
		}
	}
	return "its engine's command to restart it"
}
