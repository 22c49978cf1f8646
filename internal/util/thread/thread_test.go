package thread

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/internal/util/wait"
)

func init() { runtime.LockOSThread() }

// create returns a new namespace and the name that /proc has for it.
func create(t *testing.T, kind int, file string) (ns *os.File, name string) {
	t.Helper()
	err := Run(func() (err error) {
		if err = unix.Unshare(kind); err == nil {
			name = namespaceOf(unix.Gettid(), file)
			ns, err = os.Open("/proc/thread-self/ns/" + file)
		}
		return err
	})
	if err != nil {
		skip.Because(t, "namespaces need root:", err)
	}
	t.Cleanup(func() { ns.Close() })
	return ns, name
}

// namespaceOf returns the name of a thread's namespace, or "" if the thread has ended.
func namespaceOf(tid int, file string) string {
	name, _ := os.Readlink(fmt.Sprintf("/proc/self/task/%d/ns/%s", tid, file))
	return name
}

func awaitEnd(t *testing.T, tid int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if !wait.Until(ctx, time.Millisecond, func() bool { return namespaceOf(tid, "net") == "" }) {
		t.Errorf("thread %d still runs", tid)
	}
}

func TestEnter(t *testing.T) {
	for _, c := range []struct {
		file          string
		created, kind int
	}{{"net", unix.CLONE_NEWNET, unix.CLONE_NEWNET}, {"mnt", unix.CLONE_NEWNS, unix.CLONE_NEWNS}, {"mnt", unix.CLONE_NEWNS, 0}} {
		ns, want := create(t, c.created, c.file)
		var tid int
		var got string
		err := Run(func() error {
			err := Enter(ns, c.kind)
			tid = unix.Gettid()
			got = namespaceOf(tid, c.file)
			return err
		})
		if err != nil || got != want {
			t.Errorf("%+v: got %s, %v, want %s", c, got, err, want)
		}
		awaitEnd(t, tid)
	}
}

func TestInNetworkReturns(t *testing.T) {
	ns, want := create(t, unix.CLONE_NEWNET, "net")
	var tid int
	var got string
	err := InNetwork(ns, func() error {
		tid = unix.Gettid()
		got = namespaceOf(tid, "net")
		return os.ErrExist
	})
	if err != os.ErrExist || got != want {
		t.Errorf("got %s, %v, want %s and the function's error", got, err, want)
	}
	if got, want := namespaceOf(tid, "net"), namespaceOf(os.Getpid(), "net"); got != want {
		t.Errorf("the thread is left in %q, want %s", got, want)
	}
}

func TestInNetworkDiscardsAThreadThatCannotReturn(t *testing.T) {
	ns, _ := create(t, unix.CLONE_NEWNET, "net")
	var tid int
	err := InNetwork(ns, func() error {
		tid = unix.Gettid()
		var none [2]unix.CapUserData
		return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0])
	})
	if err != nil {
		t.Fatal(err)
	}
	awaitEnd(t, tid)
}

func TestInNetworkRefusesAnotherKind(t *testing.T) {
	ns, _ := create(t, unix.CLONE_NEWUTS, "uts")
	if err := InNetwork(ns, func() error { return nil }); !errors.Is(err, unix.EINVAL) {
		t.Errorf("got %v, want EINVAL", err)
	}
}
