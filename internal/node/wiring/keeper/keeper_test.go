package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == Verb {
		if err := Keep(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// newDaemon returns a Keeper whose keeper is this program.
func newDaemon(t *testing.T, run string) *Keeper {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	k := New(func() string { return program }, run)
	t.Cleanup(k.Dismiss)
	return k
}

// runDir returns a directory whose name is short enough for a socket's address.
func runDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "keeper")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// A pipe stands for a kept file. Its reading end shows when the last copy of the other is closed.
type pipe struct {
	Item
	r, w *os.File
}

func newPipe(t *testing.T, kind Kind, name string) pipe {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.Close()
		w.Close()
	})
	key := Key{Kind: kind, Interface: name}
	return pipe{Item{Key: key, FDs: []int{int(w.Fd())}}, r, w}
}

// closes reports whether all copies of the writing end are closed within a time.
func (p pipe) closes(within time.Duration) bool {
	_ = p.r.SetReadDeadline(time.Now().Add(within))
	_, err := p.r.Read(make([]byte, 1))
	return errors.Is(err, io.EOF)
}

const glance, long = 50 * time.Millisecond, time.Minute

func TestNextDaemonTakesItems(t *testing.T) {
	t.Parallel()
	run := runDir(t)
	first := newDaemon(t, run)
	taken := newPipe(t, Tap, "taken")
	unwanted := newPipe(t, Tap, "unwanted")
	disposable := newPipe(t, Disposable, "")
	all := []pipe{taken, unwanted, disposable}
	for _, p := range all {
		first.Put(p.Item)
	}
	if err := first.Leave(); err != nil {
		t.Fatal(err)
	}
	for _, p := range all {
		p.w.Close()
	}
	next := newDaemon(t, run)
	done := next.Inherit(Tap)
	got, found := next.Take(taken.Key)
	if !found {
		t.Fatal("the item is not inherited")
	}
	if _, again := next.Take(taken.Key); again {
		t.Error("the item is taken twice")
	}
	done()
	next.Inherit(Queries)()
	if taken.closes(glance) {
		t.Error("the taken item is closed")
	}
	got.close()
	for _, p := range all {
		if !p.closes(long) {
			t.Errorf("%+v stays open", p.Key)
		}
	}
}

// The keeper gets no file that the daemon has inherited, such as a lock of the script that launched it.
func TestKeeperInheritsNothing(t *testing.T) {
	k := newDaemon(t, runDir(t))
	p := newPipe(t, Tap, "")
	inherited, err := syscall.Dup(p.FDs[0])
	if err != nil {
		t.Fatal(err)
	}
	k.mu.Lock()
	err = k.ensure()
	k.mu.Unlock()
	if err := errors.Join(err, syscall.Close(inherited), p.w.Close()); err != nil {
		t.Fatal(err)
	}
	if !p.closes(keepTime) {
		t.Error("the keeper has a copy of the file")
	}
}

func TestKeeperClosesWhatIsDroppedOrReplaced(t *testing.T) {
	t.Parallel()
	k := newDaemon(t, runDir(t))
	old := newPipe(t, Tap, "eth0")
	k.Put(old.Item)
	k.mu.Lock()
	err := k.ensure()
	k.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	old.w.Close()
	if old.closes(glance) {
		t.Fatal("the keeper has no copy")
	}
	replacement := newPipe(t, Tap, "eth0")
	k.Put(replacement.Item)
	if !old.closes(long) {
		t.Error("the replaced item stays open")
	}
	k.Drop(replacement.Key)
	replacement.w.Close()
	if !replacement.closes(long) {
		t.Error("the dropped item stays open")
	}
}

func TestKeeperEndsWithoutNextDaemon(t *testing.T) {
	t.Parallel()
	run := runDir(t)
	k := newDaemon(t, run)
	p := newPipe(t, Tap, "eth0")
	k.Put(p.Item)
	began := time.Now()
	if err := k.Leave(); err != nil {
		t.Fatal(err)
	}
	p.w.Close()
	if !p.closes(long) || time.Since(began) < keepTime {
		t.Errorf("the item is open, or was closed after %v", time.Since(began))
	}
}

func TestRunReportsAKeeperThatCannotStart(t *testing.T) {
	t.Parallel()
	k := New(func() string { return "/nonexistent" }, runDir(t))
	p := newPipe(t, Disposable, "")
	k.Put(p.Item)
	if err := k.Run(context.Background()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Run: %v", err)
	}
	k.Drop(p.Key) // must not block
}
