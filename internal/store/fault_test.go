package store

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// badDisk is a fake disk that can be full or slow.
type badDisk struct {
	mu      sync.Mutex
	content map[string]string
	fault   error
	late    bool          // fail after applying the changes
	hold    chan struct{} // not nil: writes wait until it is closed
	writes  int
}

func (d *badDisk) set(fault error, late bool, hold chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fault, d.late, d.hold = fault, late, hold
}

func (d *badDisk) write(saves []Save) error {
	d.mu.Lock()
	hold := d.hold
	d.writes++
	d.mu.Unlock()
	if hold != nil {
		<-hold
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fault != nil && !d.late {
		return d.fault
	}
	for _, s := range saves {
		if s.Value == nil {
			delete(d.content, s.Key)
		} else {
			d.content[s.Key] = string(s.Value)
		}
	}
	return d.fault
}

func (d *badDisk) verify() {}

func (d *badDisk) replace(map[string][]byte) error { return errors.ErrUnsupported }

func (d *badDisk) close() error { return nil }

func (d *badDisk) now() map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.content)
}

func onDisk(p timeouts) (*Store, *badDisk) {
	d := &badDisk{content: map[string]string{}}
	s := &Store{path: "/var/lib/weave/weave.db", timeouts: p, values: map[string][]byte{}}
	s.start(d)
	return s, d
}

func shown(s *Store) map[string]string {
	out := map[string]string{}
	all := s.List("")
	for _, one := range all {
		out[one.Key] = string(one.Value)
	}
	return out
}

// Whether the disk fails before or after writing, an Update is durable or has no effect, a Keep takes effect at once, and the file
// eventually matches memory.
func TestDiskFaults(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, d := onDisk(timeouts{update: time.Minute, keep: time.Minute})
		want := map[string]string{}
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			var fault error
			if rapid.Bool().Draw(t, "full") {
				fault = syscall.ENOSPC
			}
			d.set(fault, rapid.Bool().Draw(t, "late"), nil)
			key := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "key")
			save := Save{Key: key, Value: []byte{byte(rapid.IntRange(0, 3).Draw(t, "value"))}}
			if rapid.Bool().Draw(t, "delete") {
				save.Value = nil
			}
			counts := true
			if rapid.Bool().Draw(t, "keep") {
				s.Keep(save)
			} else {
				err := s.Update([]Save{save})
				counts = err == nil
				if now := d.now(); counts && (now[key] != string(save.Value) || !errors.Is(err, nil)) {
					t.Fatalf("%v is not on the disk: %v", save, now)
				}
				if !counts && (!errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "make room")) {
					t.Fatal(err)
				}
			}
			if counts && save.Value == nil {
				delete(want, key)
			} else if counts {
				want[key] = string(save.Value)
			}
			if diff := cmp.Diff(want, shown(s)); diff != "" {
				t.Fatal(diff)
			}
		}
		d.set(nil, false, nil)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, d.now()); diff != "" {
			t.Fatal(diff)
		}
	})
}

// A hanging disk makes callers time out, and later callers fail at once. A timed-out change has no effect even if it was written.
func TestSlowDisk(t *testing.T) {
	s, d := onDisk(timeouts{update: 20 * time.Millisecond, keep: time.Millisecond})
	hold := make(chan struct{})
	d.set(nil, false, hold)
	if err := s.Put("a", []byte("1")); !errors.Is(err, ErrSlow) {
		t.Fatalf("a disk that hangs: %v", err)
	}
	if _, ok := s.Get("a"); ok {
		t.Error("a failed change counts")
	}
	s.Keep(Save{Key: "b", Value: []byte("2")})
	if v, _ := s.Get("b"); !bytes.Equal(v, []byte("2")) {
		t.Errorf("b is %q", v)
	}
	soon(t, func() bool { return errors.Is(s.Fault(), ErrSlow) })
	d.set(nil, false, nil)
	close(hold)
	soon(t, func() bool { return s.Update(nil) == nil }) // all Keep changes are on disk
	if diff := cmp.Diff(map[string]string{"b": "2"}, d.now()); diff != "" || s.Fault() != nil {
		t.Errorf("fault %v\n%s", s.Fault(), diff)
	}
}

// A failed write is retried in the background.
func TestDiskRecovers(t *testing.T) {
	s, d := onDisk(timeouts{update: time.Minute, keep: time.Minute})
	d.set(syscall.EROFS, false, nil)
	s.Keep(Save{Key: "a", Value: []byte("1")})
	if s.Fault() == nil {
		t.Fatal("no fault")
	}
	d.set(nil, false, nil)
	soon(t, func() bool { return s.Fault() == nil && d.now()["a"] == "1" })
}

// soon waits until check holds.
func soon(t *testing.T, check func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !check(); {
		if time.Now().After(end) {
			t.Fatal("not within 20 s")
		}
		<-time.After(time.Millisecond)
	}
}

// A backup needs no disk.
func TestBackupWhileDiskHangs(t *testing.T) {
	s, d := onDisk(timeouts{update: time.Minute, keep: time.Millisecond})
	defer s.Close()
	hold := make(chan struct{})
	defer close(hold)
	d.set(nil, false, hold)
	s.Keep(Save{Key: "a", Value: []byte("1")})
	values, err := ReadBackup(bytes.NewReader(backupOf(t, s)))
	if err != nil || string(values["a"]) != "1" {
		t.Errorf("the backup has %q (%v), want a=1", values, err)
	}
}

// Load deletes all obsolete records in one write. After a reboot, each container has left several.
func TestLoadWritesOnce(t *testing.T) {
	s, d := onDisk(timeouts{update: time.Minute, keep: time.Minute})
	defer s.Close()
	if err := s.Update([]Save{{"n/a", []byte("1")}, {"n/b", []byte("2")}, {"n/c", []byte("3")}, {"n/d", []byte("?")}}); err != nil {
		t.Fatal(err)
	}
	Load(s, "n/", func(_ string, n int) bool { return n == 2 })
	if left := d.now(); len(left) != 1 || left["n/b"] != "2" || d.writes != 2 {
		t.Errorf("the disk has %v after %d writes; want only n/b after 2", left, d.writes)
	}
}
