package podman

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"weave.example/weave/internal/util/fileutil"
)

// A configuration names the directories from which a user's Podman reads its settings.
type configuration struct {
	uid                 int
	vendor, admin, user string // user is "" if it is unknown
}

// currentConfig returns the configuration of the current user.
func currentConfig() configuration {
	c := configuration{uid: os.Geteuid(), vendor: "/usr/share/containers", admin: "/etc/containers"}
	if dir, err := os.UserConfigDir(); err == nil {
		c.user = filepath.Join(dir, "containers")
	}
	return c
}

// files returns the files that a version of Podman reads for NAME.conf, in its order. Some of them may not exist.
//
// Before version 6, each directory overrides the one before. From then on Podman reads one main file, and then the drop-ins of all
// directories in the order of their names. Of drop-ins with one name, only that of the last directory counts (containers-config(5)).
func (c configuration) files(v podmanVersion, name string) (files []string) {
	main, uid := name+".conf", strconv.Itoa(c.uid)
	rootless := name + ".rootless.conf"
	if v.before(podmanWithSortedDropIns) {
		add := func(file string) { files = append(append(files, file), dropIns(file+".d")...) }
		add(filepath.Join(c.vendor, main))
		add(filepath.Join(c.admin, main))
		if c.uid != 0 && !v.before(podmanWithRootlessConf) {
			add(filepath.Join(c.admin, rootless))
			files = append(files, dropIns(filepath.Join(c.admin, rootless+".d", uid))...)
		}
		if c.uid != 0 && c.user != "" {
			add(filepath.Join(c.user, main))
		}
		return files
	}
	byName := map[string]string{}
	for _, base := range []string{c.vendor, c.admin, c.user} {
		if base == "" {
			continue
		}
		if file := filepath.Join(base, main); fileutil.Exists(file) {
			files = []string{file}
		}
		dirs := []string{main + ".d"}
		switch {
		case base == c.user:
		case c.uid == 0:
			dirs = append(dirs, name+".rootful.conf.d")
		default:
			dirs = append(dirs, rootless+".d", filepath.Join(rootless+".d", uid))
		}
		for _, dir := range dirs {
			for _, file := range dropIns(filepath.Join(base, dir)) {
				byName[filepath.Base(file)] = file
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		files = append(files, byName[name])
	}
	return files
}

// dropIns returns the files in a directory of drop-ins, sorted by name.
func dropIns(dir string) []string {
	files, _ := filepath.Glob(filepath.Join(dir, "*.conf")) // fails only for a malformed pattern
	return files
}
