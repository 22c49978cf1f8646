package ports

import (
	"context"
	"errors"
	"fmt"
	"time"

	"weave.example/weave/runtime"
)

// Open loads the saved ports, forgets those that have gone, and restores forwarding for the others.
func Open(ctx context.Context, cfg Config) (*Ports, error) {
	ps := &Ports{Config: cfg, table: newTable(), segments: map[uint16]*segment{}}
	ps.load()
	ps.loadSites()
	ps.warnTakeOver(ps.releaseReturned(ctx))
	ps.resume(ctx)
	return ps, nil
}

// TakeOver repairs the interfaces that Open found. It reports those that it cannot repair, and keeps trying. It enters every namespace,
// which takes milliseconds for each. It must be called before the first change.
func (ps *Ports) TakeOver(ctx context.Context) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	began := time.Now()
	err := ps.reconcile(ctx)
	if ctx.Err() != nil {
		return
	}
	ps.warnTakeOver(err)
	if n := ps.Count(); n > 0 {
		ps.Log.Info("containers taken over", "count", n, "took", time.Since(began).Round(time.Millisecond))
	}
}

func (ps *Ports) warnTakeOver(err error) {
	if err != nil {
		ps.Log.Warn("cannot take over every container interface from the previous daemon", "err", err)
	}
}

// releaseReturned releases the leased ports that Docker moved back to the host because their containers left while no daemon ran. It keeps
// those that have been in no container, because Docker may be about to move them.
func (ps *Ports) releaseReturned(ctx context.Context) error {
	var errs []error
	for _, p := range ps.All() {
		if used := !p.Unplaced() || p.ID != p.Endpoint.ID; used && p.FreeEnd() != "" {
			_, err := ps.openSegment(p.Segment)
			if err == nil {
				_, err = ps.Release(ctx, p.Endpoint.ID)
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// A resumer is a Wiring whose interfaces carry no frames until this process has opened them.
type resumer interface {
	// Resume opens the interfaces of an earlier daemon. It leaves their repair, and the report of a failure, to Reconcile.
	Resume(ctx context.Context, wanted []runtime.Attachment)
}

// resume opens the segments that have ports and their interfaces, and forgets the ports whose interface has gone.
func (ps *Ports) resume(ctx context.Context) {
	for number, list := range ps.bySegment() {
		w, err := ps.openSegment(number)
		if err != nil {
			continue // reconcile tries again, and reports it
		}
		if r, needed := w.(resumer); needed {
			r.Resume(ctx, list)
		}
		for _, a := range list {
			if !w.Lives(a.Target) {
				ps.gone(a)
			}
		}
	}
}

// reconcile applies the desired state of all ports to the kernel.
func (ps *Ports) reconcile(ctx context.Context) error {
	var errs []error
	wanted := ps.bySegment()
	for number, list := range wanted {
		w, err := ps.openSegment(number)
		var lost []runtime.Attachment
		if err == nil {
			lost, err = w.Reconcile(ctx, list)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("segment %d: %w", number, err))
		}
		for _, a := range lost {
			ps.gone(a)
		}
		if err != nil {
			for _, a := range list { // finds those that have failed
				_ = ps.mend(ctx, Port{Attachment: a}.key())
			}
		}
	}
	return errors.Join(append(errs, ps.dropOthers(wanted))...)
}

// bySegment returns the desired interfaces of each segment. The default network and open segments are listed even if they have none.
func (ps *Ports) bySegment() map[uint16][]runtime.Attachment {
	wanted := map[uint16][]runtime.Attachment{0: nil}
	for number := range ps.segments {
		wanted[number] = nil
	}
	for _, p := range ps.All() {
		wanted[p.Segment] = append(wanted[p.Segment], ps.desired(p))
	}
	return wanted
}

func (ps *Ports) gone(a runtime.Attachment) {
	ps.Log.Info("a container is gone", "target", a.Target.Text, "segment", a.Segment)
	ps.forget(ps.list[Port{Attachment: a}.key()])
}
