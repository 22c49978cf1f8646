package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"weave.example/weave/netns-tests/lab"
)

// tools returns the paths of the programs that the hosts need, by name.
func tools() (map[string]string, error) {
	weave, err := lab.Binary()
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(weave); err != nil {
		return nil, fmt.Errorf("%w; run 'make build'", err)
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	paths := map[string]string{"weave": weave, "sh": "/bin/sh"}
	for name := range programs {
		paths[name] = self
	}
	packages := map[string]string{"tail": "coreutils"}
	if lab.Ordinary() {
		packages["nsenter"] = "util-linux"
	}
	for name, pkg := range packages {
		path, err := exec.LookPath(name)
		if err != nil {
			return nil, fmt.Errorf("%w; install the package %s", err, pkg)
		}
		paths[name] = path
	}
	return paths, nil
}

// environment links the tools into dir, and returns the variables that all hosts share. None is inherited: with the caller's DOCKER_HOST,
// HOME or PATH, the daemons would find the machine's engines.
func environment(dir string) ([]string, error) {
	paths, err := tools()
	if err != nil {
		return nil, err
	}
	for name, path := range paths {
		err = errors.Join(err, os.Symlink(path, filepath.Join(dir, name)))
	}
	return []string{"PATH=" + dir, "HOME=" + dir, "TMPDIR=" + dir, "TERM=dumb"}, err
}
