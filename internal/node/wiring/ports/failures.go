package ports

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// A siteChecker is a Wiring that can tell whether an interface has its routes to sites. Attach only warns about those.
type siteChecker interface {
	CheckSites(runtime.Attachment) error
}

// mend applies a port's desired state for a caller that no user waits for. It reports a failure, and tries again until that works or the
// port has gone.
func (ps *Ports) mend(ctx context.Context, k key) error {
	err := ps.complete(ctx, k)
	if p, known := ps.list[k]; known && ctx.Err() == nil {
		ps.noteWiring(p, err)
	}
	return err
}

// complete is one attempt of mend.
func (ps *Ports) complete(ctx context.Context, k key) error {
	p, known := ps.list[k]
	if !known || p.Unplaced() || !ps.lives(p) {
		return nil
	}
	err := ps.rewire(ctx, p)
	want := ps.desired(p)
	if w, checks := ps.wiring(p.Segment).(siteChecker); err == nil && checks && len(want.Sites) > 0 {
		err = w.CheckSites(want)
	}
	if errors.Is(err, netlink.ErrNoTarget) {
		return nil
	}
	return err
}

// noteWiring records the result of complete, and repeats that after a failure.
func (ps *Ports) noteWiring(p Port, err error) {
	ctx := context.Background()
	failure.Resume(ctx, ps.Log, err, func() error {
		ps.mu.Lock()
		defer ps.mu.Unlock()
		return ps.complete(ctx, p.key())
	}, "cannot complete a container's interface; it may not reach all of its network", "target", p.Target.Text, "segment", p.Segment)
}

// noteQueries records why a namespace's queries are not intercepted, or nil, and tries again after a failure. It only logs the refusal of a
// kernel that lacks a module, because containers then get a name server instead.
func (ps *Ports) noteQueries(t runtime.Target, err error) {
	const text = "cannot intercept a container's DNS queries; it may not resolve the network's names"
	switch {
	case errors.Is(err, netlink.ErrNoTarget):
		err = nil
	case unsupported(err):
		ps.Log.Warn(text, "target", t.Text, "err", err)
		return
	}
	failure.Resume(context.Background(), ps.Log, err, func() error {
		ps.mu.Lock()
		defer ps.mu.Unlock()
		ps.syncQueries(t)
		if err := ps.intercepted[t.ID].err; !errors.Is(err, netlink.ErrNoTarget) {
			return err
		}
		return nil
	}, text, "target", t.Text)
}

// unsupported reports whether err is how the kernel refuses a feature of nf_tables that it lacks.
func unsupported(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{syscall.ENOENT, syscall.EOPNOTSUPP, syscall.EPROTONOSUPPORT, syscall.EAFNOSUPPORT, syscall.EINVAL}, errno)
}
