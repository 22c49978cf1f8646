package trace

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/node/cluster/calls"
	"weave.example/weave/peer"
)

const (
	openRate  = 10 // ends that a host opens per second
	openBurst = 20
	openWait  = 3 * time.Second  // for its turn
	endLife   = 20 * time.Second // of an end that is not finished
)

// endID identifies an open end. Only the host that opened it can finish it.
type endID struct {
	caller peer.Name
	token  uint64
}

// A finisher is an open end. Exactly one of its methods is called.
type finisher interface {
	// finish sends the probe if the end is the source, returns what was seen, and releases the end.
	finish(context.Context, *Tracer) (finishReply, error)
	close()
}

// pending is an end between its two calls.
type pending struct {
	end    finisher
	expiry *time.Timer
}

// awaitTurn waits until a limit admits another call.
func awaitTurn(ctx context.Context, limit *rate.Limiter) error {
	ctx, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	if limit.Wait(ctx) != nil {
		return errors.New("the host serves too many traces; try again")
	}
	return nil
}

// keep adds an open end to the table, and returns its token.
func (t *Tracer) keep(caller peer.Name, e finisher) uint64 {
	id := endID{caller, rand.Uint64() | 1}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ends[id] = pending{e, time.AfterFunc(endLife, func() {
		if e := t.take(id); e != nil {
			e.close()
		}
	})}
	return id.token
}

// take removes an open end from the table. It returns nil if the end is not open.
func (t *Tracer) take(id endID) finisher {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, open := t.ends[id]
	if open {
		p.expiry.Stop()
		delete(t.ends, id)
	}
	return p.end
}

// finish serves finishEnd.
func (t *Tracer) finish(ctx context.Context, token uint64) (finishReply, error) {
	e := t.take(endID{calls.Caller(ctx), token})
	if e == nil {
		return finishReply{}, errors.New("the host has waited too long for the probe; try again")
	}
	return e.finish(ctx, t)
}
