package policies

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/cluster/calls/callstest"
	"weave.example/weave/peer"
)

// slowAnswer is how long the third host of a trio takes for a confirmation.
const slowAnswer = 300 * time.Millisecond

// trio is a loop with two other hosts. The second confirms at once, and the third after slowAnswer unless it is stalled.
type trio struct {
	*Enforcer
	t       *testing.T
	mesh    *callstest.Mesh
	stalled atomic.Bool
	asked   atomic.Int64 // questions that the second host has got
}

func newTrio(t *testing.T) *trio {
	r := &trio{t: t, mesh: callstest.New(3)}
	hosts := r.mesh.Hosts
	r.mesh.Drop = func(_ peer.Name, m peer.SendMessage) bool { return m.To == hosts[2].Name && r.stalled.Load() }
	hosts[1].Serve(confirmChange.By(func(context.Context, change) (confirmation, error) {
		r.asked.Add(1)
		return confirmation{}, nil
	}))
	hosts[2].Serve(confirmChange.By(func(context.Context, change) (confirmation, error) {
		<-time.After(slowAnswer)
		return confirmation{}, nil
	}))
	r.mesh.Run(t)
	r.Enforcer = &Enforcer{log: slog.New(slog.DiscardHandler), Config: Config{Name: hosts[0].Name, Hosts: func() map[peer.Name]string {
		return map[peer.Name]string{hosts[0].Name: "", hosts[1].Name: "", hosts[2].Name: ""}
	}}}
	r.UseCalls(hosts[0].Calls)
	t.Cleanup(r.laggards.stop)
	return r
}

// waits checks how long a new container waits for the other hosts, and that the second host is asked.
func (r *trio) waits(want time.Duration, when string) {
	r.t.Helper()
	asked := r.asked.Load()
	began := time.Now()
	r.awaitOthers(r.t.Context(), change{Endpoints: 1})
	if got := time.Since(began); got != want {
		r.t.Errorf("%s: waited %v, want %v", when, got, want)
	}
	if r.asked.Load() == asked {
		r.t.Errorf("%s: the host that answers was not asked", when)
	}
}

func TestStalledHostIsAwaitedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTrio(t)
		for range 2 {
			r.waits(slowAnswer, "while all answer")
			r.stalled.Store(true)
			r.waits(endpointWait, "at the first start of a stall")
			r.waits(0, "at the second start")
			<-time.After(time.Minute)
			r.waits(0, "a minute later")
			r.stalled.Store(false)
			<-time.After(2 * time.Second) // a lost question is repeated
		}
		r.waits(slowAnswer, "after the stalls")
	})
}

func TestLaggardIsAwaitedAfterItsReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTrio(t)
		r.stalled.Store(true)
		r.waits(endpointWait, "at the first start of a stall")
		r.mesh.Show(r.mesh.Hosts[:2]...)
		<-time.After(2 * time.Second)
		r.mesh.Show(r.mesh.Hosts...)
		r.waits(endpointWait, "after the host was unreachable")
	})
}

func TestImpatientCallerMakesNoLaggard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTrio(t)
		ctx, cancel := context.WithTimeout(t.Context(), slowAnswer/2)
		defer cancel()
		r.awaitOthers(ctx, change{Endpoints: 1})
		r.waits(slowAnswer, "after a caller has left")
	})
}
