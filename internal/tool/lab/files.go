package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/sandbox"
)

// dataDir is where a private node sees its data directory.
const dataDir = "/run/data"

// privateDirs lists the directories of which a private node has its own, with their modes.
var privateDirs = map[string]uint32{"/run": 0o755, "/tmp": 0o1777, "/dev/shm": 0o1777}

// lock keeps other labs out of a directory for as long as f is open.
func lock(f *os.File, dir string) error {
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == unix.EWOULDBLOCK {
		return fmt.Errorf("another lab is running in %s: end it, or choose another directory", dir)
	}
	return nil
}

// openDir creates and locks the directory for the nodes' data, and says which nodes find data there.
func (s *server) openDir() (err error) {
	if s.Dir == "" {
		return nil
	}
	if err := os.MkdirAll(s.Dir, 0o777); err != nil {
		return err
	}
	if s.dirLock, err = os.Open(s.Dir); err != nil {
		return err
	}
	if err := lock(s.dirLock, s.Dir); err != nil {
		return err
	}
	for _, kind := range []string{"data", "volumes"} {
		dir := filepath.Join(s.Dir, kind)
		var names []string
		for _, n := range s.nodes {
			if have, _ := os.ReadDir(filepath.Join(dir, n.Name)); len(have) > 0 && (n.image != nil || n.Private && kind == "data") {
				names = append(names, n.Name)
			}
		}
		if len(s.Images) > 0 && !s.Privileged {
			dir += " with 'podman unshare rm -r'"
		}
		if names != nil {
			note("reusing the %s of %s from an earlier lab. To start afresh, remove %s, or use --logs instead of --dir", kind, abridge(names), dir)
		}
	}
	return nil
}

// mountFiles gives the calling thread the node's own files.
func (s *server) mountFiles(n *node) error {
	var data string // the directory that keeps the node's data after the lab's end, or ""
	if n.Private && s.Dir != "" {
		data = filepath.Join(s.Dir, "data", n.Name)
		if err := os.MkdirAll(data, 0o777); err != nil {
			return fmt.Errorf("--dir: %w", err)
		}
	}
	switch {
	case n.image != nil:
		return s.enterImage(n, data)
	case n.Private:
		return mountPrivate(data)
	case n.Host:
		return mountEmpty("/run", 0o755)
	}
	return nil
}

func mountPrivate(data string) error {
	var kept *os.File
	if data != "" {
		var err error
		if kept, err = os.OpenFile(data, unix.O_PATH, 0); err != nil { // before its path is hidden
			return err
		}
		defer kept.Close()
	}
	for dir, mode := range privateDirs {
		if err := mountEmpty(dir, mode); err != nil {
			return err
		}
	}
	if kept == nil {
		return os.Mkdir(dataDir, 0o777)
	}
	return bindOpen(kept, dataDir)
}

// mountEmpty mounts an empty file system over a directory, if that exists. The entries that hold the working directory, programs or
// resolv.conf stay, as /run/user, NixOS and tests in /tmp need. An empty /run also hides the machine's container engines.
func mountEmpty(dir string, mode uint32) error {
	if _, err := os.Stat(dir); err != nil {
		return nil
	}
	cwd, _ := os.Getwd()                                   // place.do reports an error
	resolv, _ := filepath.EvalSymlinks("/etc/resolv.conf") // it need not exist
	kept := map[string]*os.File{}
	for _, path := range append(filepath.SplitList(os.Getenv("PATH")), cwd, sandbox.Executable(), os.Getenv("TMPDIR"), resolv) {
		rest, below := strings.CutPrefix(path, dir+"/")
		name, _, _ := strings.Cut(rest, "/")
		if path == resolv {
			name = rest // without the sockets beside it
		}
		if !below || name == "" || dir == "/run" && (strings.HasPrefix(name, "weave") || dir+"/"+name == dataDir) || kept[name] != nil {
			continue
		}
		if f, err := os.OpenFile(dir+"/"+name, unix.O_PATH, 0); err == nil {
			defer f.Close()
			kept[name] = f
		}
	}
	if err := mountTmpfs(dir, mode); err != nil {
		return err
	}
	for name, f := range kept {
		if err := bindOpen(f, dir+"/"+name); err != nil {
			return err
		}
	}
	return nil
}

func mountTmpfs(dir string, mode uint32) error {
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("mode=%o", mode)); err != nil {
		return fmt.Errorf("mount %s: %w", dir, err)
	}
	return nil
}

// bindOpen shows an open file or directory at a path.
func bindOpen(f *os.File, path string) error {
	if err := mountPoint(f, path); err != nil {
		return err
	}
	if err := unix.Mount(fmt.Sprintf("/proc/self/fd/%d", f.Fd()), path, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return fmt.Errorf("mount %s: %w", path, err)
	}
	return nil
}

// mountPoint creates a directory if f is one, and otherwise a file, unless the path exists.
func mountPoint(f *os.File, path string) error {
	info, err := f.Stat()
	if _, missing := os.Stat(path); err != nil || missing == nil {
		return err
	}
	if info.IsDir() {
		return os.MkdirAll(path, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, nil, 0o644)
}
