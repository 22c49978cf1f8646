package rootless

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/rootless"
)

// Calls that wait share children, and each gets its own reply and files. A call that fails, or that makes its child fail, affects no other.
func TestCallsShareChildren(t *testing.T) {
	const calls, refused, fatal, hidden = 100, "7", "8", "9"
	for _, withFatal := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var started, running atomic.Int32
			begin := make(chan struct{})
			cs := newChildren(func(_ context.Context, _ int, req insideRequest) (reply insideReply, files []*os.File, _ error) {
				started.Add(1)
				defer running.Add(-1)
				if n := running.Add(1); n > childrenAtOnce || len(req.Each) > callsPerChild {
					t.Errorf("%d children run, and one has %d calls", n, len(req.Each))
				}
				<-begin
				for _, one := range req.Each {
					switch id := one.Attachment.ID; {
					case id == fatal && withFatal:
						rootless.CloseAll(files)
						return insideReply{}, nil, errors.New(id)
					case id == refused, id == hidden && one.Namespace != "/proc/thread-self/ns/net": // as for a process that is not dumpable
						reply.Each = append(reply.Each, insideReply{Err: id, Errno: unix.ENOENT})
					default:
						reply.Each, files = append(reply.Each, insideReply{Warnings: []string{id}, Files: 1}), append(files, named(t, id))
					}
				}
				return reply, files, nil
			})
			var all sync.WaitGroup
			for i := range calls {
				all.Go(func() {
					var req insideRequest
					id := strconv.Itoa(i)
					req.Attachment.ID = id
					warnings, files, err := cs.call(t.Context(), os.Getpid(), req)
					defer rootless.CloseAll(files)
					if id == refused || id == fatal && withFatal {
						if err == nil || err.Error() != id || errors.Is(err, unix.ENOENT) != (id == refused) {
							t.Errorf("call %s has the error %v", id, err)
						}
					} else if err != nil || len(warnings) != 1 || warnings[0] != id || len(files) != 1 || files[0].Name() != id {
						t.Errorf("call %s got %v, %v, %v", id, warnings, files, err)
					}
				})
			}
			synctest.Wait()
			close(begin)
			all.Wait()
			if most := int32(childrenAtOnce + calls/callsPerChild + 2); !withFatal && started.Load() > most { // refused and hidden try again alone
				t.Errorf("%d children for %d calls; want at most %d", started.Load(), calls, most)
			}
		})
	}
}

// named returns an open file with a name.
func named(t *testing.T, name string) *os.File {
	fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Error(err)
	}
	return os.NewFile(uintptr(fd), name)
}

// A child serves only the calls of its own user namespace.
func TestUserNamespacesShareNoChild(t *testing.T) {
	a, b, c := &call{}, &call{}, &call{}
	b.user.Inode = 1
	cs := &children{waiting: []*call{a, b, c}}
	if got := cs.take(c); !slices.Equal(got, []*call{c, a}) || !slices.Equal(cs.waiting, []*call{b}) {
		t.Errorf("took %v and left %v", got, cs.waiting)
	}
}
