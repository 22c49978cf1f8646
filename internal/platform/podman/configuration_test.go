package podman

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/util/fileutil"
)

func TestConfigurationFiles(t *testing.T) {
	dir := t.TempDir()
	for name := range strings.FieldsSeq(`usr/containers.conf etc/containers.conf home/containers.conf etc/containers.rootless.conf
		usr/containers.rootful.conf.d/9.conf etc/containers.conf.d/5.conf etc/containers.rootful.conf.d/3.conf etc/containers.rootless.conf.d/5.conf
		etc/containers.rootless.conf.d/7/2.conf etc/containers.rootless.conf.d/8/2.conf home/containers.conf.d/1.conf`) {
		if err := (generatedFile{filepath.Join(dir, name), "", 0o644}).write(); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		v    podmanVersion
		uid  int
		want string // with * for containers
	}{
		{podmanVersion{4, 3}, 0, "usr/*.conf etc/*.conf etc/*.conf.d/5.conf"},
		{podmanVersion{4, 3}, 7, "usr/*.conf etc/*.conf etc/*.conf.d/5.conf home/*.conf home/*.conf.d/1.conf"},
		{podmanVersion{5, 8}, 7, "usr/*.conf etc/*.conf etc/*.conf.d/5.conf etc/*.rootless.conf etc/*.rootless.conf.d/5.conf etc/*.rootless.conf.d/7/2.conf home/*.conf home/*.conf.d/1.conf"},
		{podmanVersion{6, 1}, 0, "home/*.conf home/*.conf.d/1.conf etc/*.rootful.conf.d/3.conf etc/*.conf.d/5.conf usr/*.rootful.conf.d/9.conf"},
		{podmanVersion{6, 1}, 7, "home/*.conf home/*.conf.d/1.conf etc/*.rootless.conf.d/7/2.conf etc/*.rootless.conf.d/5.conf"},
	} {
		files := configuration{c.uid, dir + "/usr", dir + "/etc", dir + "/home"}.files(c.v, "containers")
		files = slices.DeleteFunc(files, func(f string) bool { return !fileutil.Exists(f) })
		if got := strings.NewReplacer(dir+"/", "", "containers", "*").Replace(strings.Join(files, " ")); got != c.want {
			t.Errorf("Podman %v reads for user %d\n%s, want\n%s", c.v, c.uid, got, c.want)
		}
	}
}
