package lab

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// volumePaths returns the paths of an image's volumes. It omits those within another, which keeps them too.
func (img *image) volumePaths() (paths []string) {
	var all []string
	for path := range img.Volumes {
		all = append(all, filepath.Join("/", path))
	}
	slices.Sort(all)
	for _, path := range slices.Compact(all) {
		if path != "/" && !slices.ContainsFunc(paths, func(outer string) bool { return strings.HasPrefix(path, outer+"/") }) {
			paths = append(paths, path)
		}
	}
	return paths
}

// openVolume opens the directory that keeps a volume of a node after the lab's end. It creates it if necessary.
func (s *server) openVolume(n *node, path string) (*os.Root, error) {
	dir := filepath.Join(s.Dir, "volumes", n.Name, path)
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return nil, fmt.Errorf("--dir: %w", err)
	}
	return os.OpenRoot(dir)
}

// fillVolume copies the files at a path into a volume that is empty, with their owners and modes, as container engines do.
func fillVolume(volume *os.Root, path string) error {
	if have, err := fs.ReadDir(volume.FS(), "."); err != nil || len(have) > 0 {
		return err
	}
	files := os.DirFS(path)
	return fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		owner := info.Sys().(*syscall.Stat_t)
		own := func() error { return volume.Lchown(name, int(owner.Uid), int(owner.Gid)) }
		switch info.Mode().Type() {
		case fs.ModeSymlink:
			target, err := fs.ReadLink(files, name)
			return errors.Join(err, volume.Symlink(target, name), own())
		case fs.ModeDir:
			err = volume.MkdirAll(name, 0o700)
		case 0:
			err = copyFile(volume, files, name)
		default: // a socket, pipe or device has no content
			return nil
		}
		return errors.Join(err, own(), volume.Chmod(name, info.Mode()))
	})
}

func copyFile(to *os.Root, from fs.FS, name string) error {
	source, err := from.Open(name)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}
