package policies

import (
	"context"
	"errors"
	"time"

	"weave.example/weave/runtime"
)

// writingTurn is how long the loop writes the tables of segments, or fences, before it takes its next input.
const writingTurn = 250 * time.Millisecond

// writing is the loop's progress in giving the policy to the segments and the fences.
type writing struct {
	turn time.Duration // 0 before the loop runs, so that the segments do not delay the first frames
	done chan struct{} // closed when the last has the policy; nil while all have it
}

// beginWriting gives the kernel a policy, in as many segments as one turn allows.
func (l *Enforcer) beginWriting(p *runtime.Policy) error {
	if l.writing.done == nil {
		l.writing.done = make(chan struct{})
	}
	err := l.Bridge.SetPolicy(p)
	return errors.Join(err, l.writeTurn())
}

// beginFences writes the scheduled fences, as many as one turn allows, unless the loop is taking turns already.
func (l *Enforcer) beginFences() {
	if l.writing.done != nil || l.opening {
		return
	}
	l.writeFences(time.Now().Add(l.writing.turn))
	if len(l.fences.stale) > 0 {
		l.writing.done = make(chan struct{})
	}
}

// writeTurn writes the next segments.
func (l *Enforcer) writeTurn() (err error) {
	done := true
	if l.Bridge != nil {
		done, err = l.Bridge.ContinuePolicy(time.Now().Add(l.writing.turn))
	}
	if done && len(l.fences.stale) == 0 {
		close(l.writing.done)
		l.writing.done = nil
	}
	return err
}

// continueWriting takes a turn if any segment or fence is left, and reports whether none is left then.
func (l *Enforcer) continueWriting() (done bool) {
	if l.writing.done == nil {
		return true
	}
	l.writeFences(time.Now().Add(l.writing.turn))
	if err := l.writeTurn(); err != nil {
		l.noteResult(err)
	}
	if l.writing.done != nil {
		return false
	}
	l.Show()
	return true
}

// finishWriting writes all that is left.
func (l *Enforcer) finishWriting() {
	for !l.continueWriting() {
	}
}

// inForce waits until all segments and fences have the policy and the members that the loop had when it replied.
func (r *policyReply) inForce(ctx context.Context) error {
	if r.written == nil {
		return nil
	}
	select {
	case <-r.written:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
