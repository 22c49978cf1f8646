package podman

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestHelperDirs(t *testing.T) {
	for _, c := range []struct{ lists, want []string }{
		{nil, defaultHelperDirs},
		{[]string{`["/a"]`, `["/b", "/c"]`}, []string{"/b", "/c"}},
		{[]string{`["/a", {append=true}]`}, append(slices.Clone(defaultHelperDirs), "/a")},
		{[]string{`["/a"]`, `["/b", {append=true}]`, `["/c"]`}, []string{"/a", "/b", "/c"}},
		{[]string{`["/a", {append=true}]`, `["/b", {append=false}]`}, []string{"/b"}},
	} {
		dir := t.TempDir()
		files := []string{filepath.Join(dir, "missing")}
		for i, list := range c.lists {
			f := generatedFile{filepath.Join(dir, fmt.Sprint(i)), "[engine]\nhelper_binaries_dir = " + list + "\n", 0o644}
			if err := f.write(); err != nil {
				t.Fatal(err)
			}
			files = append(files, f.path)
		}
		if got := helperDirs(files); !slices.Equal(got, c.want) {
			t.Errorf("%q: got %q, want %q", c.lists, got, c.want)
		}
	}
}

// The script runs weave only for a plugin that netavark cannot run, and finds netavark again after it has moved.
func TestAdapterScript(t *testing.T) {
	base := filepath.Join(t.TempDir(), "o'x $y")
	write := func(f generatedFile) {
		if err := f.write(); err != nil {
			t.Fatal(err)
		}
	}
	script := adapterScript(base+"/weave", base, byLaunch, []string{base + "/new", base + "/old"})
	write(script)
	write(generatedFile{base + "/weave", "#!/bin/sh\necho weave \"$@\"\n", 0o755})
	write(generatedFile{base + "/old/netavark", "#!/bin/sh\n[ \"$1\" != --plugin-directory ] && echo old \"$@\"\n", 0o755})
	want := func(args, want string) {
		t.Helper()
		got, err := exec.Command("sh", append([]string{script.path}, strings.Fields(args)...)...).Output()
		if err != nil || string(got) != want+"\n" {
			t.Errorf("netavark %s: got %q, %v, want %q", args, got, err, want)
		}
	}
	const withPlugin = "--plugin-directory /d setup /ns"
	want(withPlugin, "weave netavark -- adapt "+base+"/old/netavark "+withPlugin)
	if err := os.Remove(base + "/weave"); err != nil {
		t.Fatal(err)
	}
	want("setup /ns", "old setup /ns")
	write(generatedFile{base + "/new/netavark", "#!/bin/sh\necho new \"$@\"\n", 0o755})
	want(withPlugin, "new "+withPlugin)
}
