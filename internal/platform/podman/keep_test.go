package podman

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
)

// watchDir notices changes without its interval, also in a directory that appears later.
func TestWatchDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "storage", "networks")
	file, seen := generatedFile{filepath.Join(dir, "weave.json"), "{}", 0o644}, make(chan bool, 100)
	defer wait.Alongside(t.Context(), func(ctx context.Context) {
		watchDir(ctx, dir, time.Hour, func() { seen <- fileutil.Exists(file.path) })
	})()
	sees := func(want bool, err error) {
		t.Helper()
		for limit := time.After(time.Minute); err == nil; {
			select {
			case got := <-seen:
				if got == want {
					return
				}
			case <-limit:
				err = os.ErrDeadlineExceeded
			}
		}
		t.Fatalf("waiting for a check at which the file exists (%v): %v", want, err)
	}
	sees(false, nil)
	sees(true, file.write())
	sees(false, os.Remove(file.path))
}

func TestNetworkDir(t *testing.T) {
	system, own := t.TempDir(), t.TempDir()
	env := map[string]string{"HOME": "/home/u", "USER": "u"}
	for _, c := range []struct {
		file, text string
		uid        int
		want       string
	}{
		{system + "/storage.conf", `graphroot = "/var/lib/roots"`, 0, "/etc/containers/networks"},
		{own + "/storage.conf", `# graphroot = "/no"`, 7, "/home/u/.local/share/containers/storage/networks"},
		{system + "/storage.conf", `rootless_storage_path = "/scratch/$USER/$UID"`, 7, "/scratch/u/7/networks"},
		{own + "/storage.conf", "[storage]\n  graphroot='/local/u'", 7, "/local/u/networks"},
		{system + "/containers.conf", `network_config_dir = "/a"`, 0, "/a"},
		{own + "/containers.conf.d/b.conf", `network_config_dir = "/b"`, 7, "/b"},
	} {
		if err := (generatedFile{c.file, c.text, 0o644}).write(); err != nil {
			t.Fatal(err)
		}
		if got := (configuration{c.uid, t.TempDir(), system, own}).networkDir(podmanWithDrivers, func(name string) string { return env[name] }); got != c.want {
			t.Errorf("after %q: %s, want %s", c.text, got, c.want)
		}
	}
}
