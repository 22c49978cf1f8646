package server

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/testing/nstest"
)

// The control socket is recreated after its directory is removed, uses the spare path while that fails, and leaves no file behind.
func TestSocketLasts(t *testing.T) {
	base := t.TempDir()
	session := filepath.Join(base, "session")
	path, spare := filepath.Join(session, "weave", api.SocketName), filepath.Join(base, "spare", api.SocketName)
	real := filepath.Join(base, "real") // the initial target of the socket directory's symlink
	if err := errors.Join(os.Mkdir(real, 0o700), os.Chmod(real, 0o711), os.Mkdir(session, 0o700), os.Symlink(real, filepath.Dir(path))); err != nil {
		t.Fatal(err)
	}
	l, err := listenLasting(path, spare)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			c.Close()
		}
	}()
	await := func(path string) {
		t.Helper()
		for end := time.Now().Add(20 * time.Second); ; <-time.After(20 * time.Millisecond) {
			if info, err := os.Stat(path); err == nil && info.Mode().Perm() == 0o600 {
				return
			}
			if time.Now().After(end) {
				t.Fatalf("no socket at %s", path)
			}
		}
	}
	remove := func(path string) {
		t.Helper()
		if err := os.RemoveAll(path); err != nil {
			t.Fatal(err)
		}
	}
	<-time.After(2 * lastingInterval) // let it record the directory's mode
	remove(filepath.Dir(path))
	await(path)
	if info, err := os.Stat(filepath.Dir(path)); err != nil || info.Mode().Perm() != 0o711 {
		t.Errorf("the directory is %v, %v", info.Mode(), err)
	}
	remove(session)
	if err := os.WriteFile(session, nil, 0o600); err != nil { // blocks the directory's creation
		t.Fatal(err)
	}
	await(spare)
	remove(session)
	await(path)
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	<-done
	for _, left := range []string{path, spare} {
		if _, err := os.Lstat(left); err == nil {
			t.Errorf("%s stayed", left)
		}
	}
}

func TestBusySocketIsNotStale(t *testing.T) {
	path := nstest.BusySocket(t)
	if _, err := listenUnix(path); err == nil {
		t.Error("a socket with a full backlog was taken for stale")
	}
}
