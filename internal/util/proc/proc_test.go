package proc

import (
	"os"
	"slices"
	"testing"
	"testing/fstest"
)

func TestOwnProcess(t *testing.T) {
	self := Of(os.Getpid())
	if !slices.Contains(All(), self) || self.PID() != os.Getpid() {
		t.Errorf("%s, with the ID %d, is not among %v", self, self.PID(), All())
	}
	if got := self.Args(); !slices.Equal(got, os.Args) {
		t.Errorf("arguments %q, want %q", got, os.Args)
	}
	if got := self.Stat(); got.Parent != os.Getppid() || got.StartCode == 0 {
		t.Errorf("got %+v, want the parent %d and an address", got, os.Getppid())
	}
	if threads := self.Threads(); !slices.ContainsFunc(threads, func(d Dir) bool { return d.PID() == os.Getpid() }) {
		t.Errorf("the first thread is not among %v", threads)
	}
}

func TestFiles(t *testing.T) {
	root := t.TempDir()
	err := os.CopyFS(root, fstest.MapFS{
		"7/stat":    {Data: []byte("7 (a) R 9 (b) T 5 7 7 0 -1 4194368 90 0 0 0 0 0 0 0 20 0 1 0 800 2600960 220 18446744073709551615 4096 8192 0\n")},
		"7/comm":    {Data: []byte("a) R 9 (b\n")},
		"7/cmdline": {Data: []byte("sh\x00\x00a b\x00")},
		"7/environ": {Data: []byte("A=1\x00B=\x00")},
		"self/comm": {},
	})
	if err != nil {
		t.Fatal(err)
	}
	all, err := List(root)
	if err != nil || len(all) != 1 {
		t.Fatalf("got %v, %v; want one process", all, err)
	}
	d := all[0]
	want := Stat{State: "T", Parent: 5, Flags: 4194368, StartCode: 4096}
	if got := d.Stat(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if d.Name() != "a) R 9 (b" || !slices.Equal(d.Args(), []string{"sh", "", "a b"}) || !slices.Equal(d.Environ(), []string{"A=1", "B="}) {
		t.Errorf("name %q, arguments %q, environment %q", d.Name(), d.Args(), d.Environ())
	}
}

func TestEndedProcess(t *testing.T) {
	d := Dir(t.TempDir() + "/7")
	if d.Name() != "" || d.Args() != nil || d.Threads() != nil || d.Stat() != (Stat{}) {
		t.Errorf("name %q, arguments %q, threads %v, state %+v", d.Name(), d.Args(), d.Threads(), d.Stat())
	}
	if _, err := List(string(d)); err == nil {
		t.Error("a missing file system is listed without an error")
	}
}
