package process

import (
	"errors"
	"os"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

func dirWith(t *testing.T, texts map[string]string) string {
	t.Helper()
	dir, files := t.TempDir(), fstest.MapFS{}
	for name, text := range texts {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestFrozen(t *testing.T) {
	cgroups := dirWith(t, map[string]string{
		"a/cgroup.events": "populated 1\nfrozen 1\n", "b/cgroup.events": "populated 1\nfrozen 0\n",
		"freezer/a/freezer.state": "FROZEN\n", "freezer/b/freezer.state": "THAWED\n",
	})
	for text, want := range map[string]bool{"0::/a\n": true, "0::/b\n": false, "6:freezer:/a\n0::/\n": true, "6:freezer:/b\n1:cpu:/a\n": false} {
		if got := Process(dirWith(t, map[string]string{"cgroup": text})).Frozen(cgroups); got != want {
			t.Errorf("%q: frozen = %t, want %t", text, got, want)
		}
	}
}

func TestReadInRoot(t *testing.T) {
	root := dirWith(t, map[string]string{"file": "outside", "root/file": "inside"}) + "/root"
	if err := errors.Join(os.Symlink("/file", root+"/absolute"), os.Symlink("../file", root+"/up"), unix.Mkfifo(root+"/pipe", 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"/absolute": "inside", "/up": "inside", "/pipe": ""} {
		if got, _, err := ReadInRoot(root, name, 100); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, want)
		}
	}
}
