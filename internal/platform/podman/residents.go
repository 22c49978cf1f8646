package podman

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/platform/podman/hook"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

var errUnannounced = errors.New("the container has a label that restricts it, or would share the addresses of one under a policy, but weave " +
	"is not running or does not answer: start it with 'weave launch --resume'")

// announce tells the daemon of a container that asks for no interface, because its namespace may have one, now or later. The reply has the
// name settings of that namespace. announce fails if the container must not start.
func (r *hookRunner) announce(ctx context.Context, h *hookContainer) (reply api.HookReply, err error) {
	limit := labelsTimeout
	if hook.Joins(h.request) {
		limit = busyTimeout
	}
	self, known := residentOf(h)
	policed := known && (runtime.Restricted(self.Labels) || r.policed(self.Namespace))
	if policed {
		r.Dirs.AwaitStart(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	reply, err = client.Call(limited, r.Client(), api.Hook, h.request)
	switch {
	case err == nil, !known:
		return reply, nil
	case self.Joins && api.KindOf(err) == api.KindInvalid:
		return reply, err
	case policed && (errors.Is(err, client.ErrNotRunning) || limited.Err() != nil):
		return reply, errUnannounced
	case policed:
		return reply, err
	case self.Joins && !errors.Is(err, client.ErrNotRunning):
		r.reportTrouble(h, "its resolv.conf lacks weave's domain: "+err.Error())
	}
	r.leaveNote(h)
	return reply, nil
}

// leaveNote records a container that the daemon has not heard of.
func (r *hookRunner) leaveNote(h *hookContainer) {
	if self, known := residentOf(h); known {
		_ = self.Save(r.Dirs.Run) // a user of root's hook may have no such directory, and no daemon
	}
}

// residentOf describes a starting container. It returns false if its process has ended.
func residentOf(h *hookContainer) (left.Resident, bool) {
	parsed, err := hook.Parse(h.request)
	if err != nil {
		return left.Resident{}, false
	}
	namespace, err := netlink.Resolve(strconv.Itoa(h.PID))
	return left.ResidentOf(parsed.Container, namespace), err == nil
}

// policed reports whether a daemon has noted that a policy holds in a namespace.
func (r *hookRunner) policed(namespace runtime.Target) bool {
	return slices.ContainsFunc(left.Residents(r.Dirs.Run, func(string) bool { return true }), func(other left.Resident) bool {
		if !other.Policed || other.Namespace.ID != namespace.ID {
			return false
		}
		now, err := netlink.Resolve(strconv.Itoa(other.PID)) // the kernel reuses the numbers of namespaces
		return err == nil && now.ID == namespace.ID
	})
}
