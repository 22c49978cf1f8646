package rootless

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/rootless"
)

const (
	// childrenAtOnce limits the children that run in parallel.
	childrenAtOnce = 4
	// callsPerChild limits the calls that share a child. Each may return four descriptors, and a reply holds 253.
	callsPerChild = 32
)

// children runs child processes for calls that configure interfaces or intercept queries. Starting a process costs far more than such a
// call. Waiting calls therefore share a child if their containers share a user namespace, as those of one engine mostly do.
type children struct {
	run   runChild
	slots chan struct{} // holds a token for each running child

	mu      sync.Mutex
	waiting []*call
}

// runChild is the type of the function inside.
type runChild func(ctx context.Context, pid int, req insideRequest) (insideReply, []*os.File, error)

// call is a request for the namespaces of one process.
type call struct {
	ctx  context.Context
	pid  int
	user runtime.Identity // the process's user namespace
	req  insideRequest

	done     chan struct{} // closed when the fields below are set
	warnings []string
	files    []*os.File
	err      error
}

func newChildren(run runChild) *children {
	return &children{run: run, slots: make(chan struct{}, childrenAtOnce)}
}

// call serves a request in the namespaces of process pid, and returns its warnings and descriptors. It is safe for concurrent use.
func (cs *children) call(ctx context.Context, pid int, req insideRequest) ([]string, []*os.File, error) {
	dir := fmt.Sprintf("/proc/%d/ns/", pid)
	req.Namespace = dir + "net"
	c := &call{ctx: ctx, pid: pid, user: rootless.Identify(dir + "user"), req: req, done: make(chan struct{})}
	cs.mu.Lock()
	cs.waiting = append(cs.waiting, c)
	cs.mu.Unlock()
	cs.slots <- struct{}{}
	if calls := cs.take(c); len(calls) > 0 {
		cs.serve(calls)
	}
	<-cs.slots
	<-c.done
	return c.warnings, c.files, c.err
}

// take removes and returns first, and the waiting calls that can share its child. It returns nil if first has been taken already.
func (cs *children) take(first *call) []*call {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !slices.Contains(cs.waiting, first) {
		return nil
	}
	calls := []*call{first}
	for _, c := range cs.waiting {
		if c != first && c.user == first.user && len(calls) < callsPerChild {
			calls = append(calls, c)
		}
	}
	cs.waiting = slices.DeleteFunc(cs.waiting, func(c *call) bool { return slices.Contains(calls, c) })
	return calls
}

// serve completes calls with one child in the namespaces of the first. If that child fails, each call gets one of its own, because the
// cause may concern only the first. So does a later call that fails: the child may be unable to open another process's namespace.
func (cs *children) serve(calls []*call) {
	var req insideRequest
	for _, c := range calls {
		req.Each = append(req.Each, c.req)
	}
	req.Each[0].Namespace = "/proc/thread-self/ns/net"
	reply, files, err := cs.run(calls[0].ctx, calls[0].pid, req)
	if err == nil && !reply.answers(len(calls), len(files)) {
		rootless.CloseAll(files)
		err = errors.New("the helper process in the container sent an incomplete reply; the limit of open files may be too low")
	}
	for i, c := range calls {
		switch {
		case err != nil && len(calls) > 1, err == nil && i > 0 && reply.Each[i].Err != "":
			cs.serve([]*call{c})
			continue
		case err != nil:
			c.err = err
		case reply.Each[i].Err != "":
			c.err = childError{reply.Each[i].Err, reply.Each[i].Errno}
		default:
			n := reply.Each[i].Files
			c.warnings, c.files, files = reply.Each[i].Warnings, files[:n:n], files[n:]
		}
		close(c.done)
	}
}

// answers reports whether r has a reply for each call, and accounts for all files.
func (r insideReply) answers(calls, files int) bool {
	for _, one := range r.Each {
		if one.Files < 0 || one.Files > files {
			return false
		}
		files -= one.Files
	}
	return len(r.Each) == calls && files == 0
}
