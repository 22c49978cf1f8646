package shim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

const (
	// RoutesFile, in the shim's directory, lists IPv4 prefixes, one per line. The shim also waits for their routes.
	RoutesFile = "routes"
	// noWaitFile, in the shim's directory, tells the shim not to wait. The shims of existing containers read it too.
	noWaitFile = "nowait"
)

// Dirs are the directories that are mounted at /w in containers.
type Dirs struct {
	Wait   string
	NoWait string // its shim does not wait
}

// Install copies program, usually /proc/self/exe, into directories below dir, with the routes to wait for. It undoes Release.
//
// The directory must survive reboots, because engines start containers before weave runs. A new version replaces the old one atomically,
// also in existing containers; shims that are already waiting keep running the old one.
func Install(dir, program string, routes []netip.Prefix) (Dirs, error) {
	d := Dirs{filepath.Join(dir, waitDir), filepath.Join(dir, "w-noop")}
	var list strings.Builder
	for _, r := range routes {
		fmt.Fprintln(&list, r)
	}
	shared := filepath.Join(d.Wait, shimName)
	err := populate(d.Wait, RoutesFile, list.String(), func() error {
		if same, err := sameFile(shared, program); same || err != nil {
			return err
		}
		return Replace(shared, func(temp string) error { return Copy(temp, program) })
	})
	if err == nil {
		err = remove(filepath.Join(d.Wait, noWaitFile))
	}
	if err == nil {
		err = populate(d.NoWait, noWaitFile, "", func() error {
			return Replace(filepath.Join(d.NoWait, shimName), func(temp string) error {
				if os.Link(shared, temp) == nil {
					return nil
				}
				return Copy(temp, program) // a file system without hard links
			})
		})
	}
	if err != nil {
		return d, fmt.Errorf("install the wait shim: %w", err)
	}
	return d, nil
}

// Installed reports whether Install was called for dir, so that containers may use its shim.
func Installed(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, waitDir))
	return err == nil
}

// Release lets containers start without the network, including those that are waiting. It is for hosts where nothing will attach them. The
// shim stays, because the engine cannot start these containers without it.
func Release(dir string) error {
	if !Installed(dir) {
		return nil
	}
	if err := writeFile(filepath.Join(dir, waitDir, noWaitFile), ""); err != nil {
		return fmt.Errorf("let containers start without the network: %w", err)
	}
	return nil
}

// waitDir is the base name of Dirs.Wait.
const waitDir = "w"

// shimName is the name of the binary in its directories.
var shimName = filepath.Base(runtime.ShimPath)

// populate creates a directory with one text file and a shim. It overrides the umask, because containers run as other users.
func populate(dir, name, text string, program func() error) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return errors.Join(os.Chmod(dir, 0o755), writeFile(filepath.Join(dir, name), text), program())
}

// writeFile replaces a file and makes it readable by all users.
func writeFile(file, text string) error {
	return Replace(file, func(temp string) error {
		return errors.Join(os.WriteFile(temp, []byte(text), 0o644), os.Chmod(temp, 0o644))
	})
}

func remove(file string) error {
	if err := os.Remove(file); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

// Replace replaces a file atomically with the temporary file that create writes.
func Replace(file string, create func(temp string) error) error {
	temp := file + ".new"
	if err := remove(temp); err != nil {
		return err
	}
	err := create(temp)
	if err == nil {
		err = os.Rename(temp, file)
	}
	_ = os.Remove(temp) // a partial file; rename also keeps temp if both are hard links to one inode
	return err
}

// Copy copies an executable to a new file and syncs it.
func Copy(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chmod(0o755), out.Sync(), out.Close())
}

// sameFile reports whether two files have the same content. It returns false if a does not exist.
func sameFile(a, b string) (bool, error) {
	fa, err := os.Open(a)
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer fa.Close()
	fb, err := os.Open(b)
	if err != nil {
		return false, err
	}
	defer fb.Close()
	bufA, bufB := make([]byte, 1<<20), make([]byte, 1<<20)
	for {
		na, errA := io.ReadFull(fa, bufA)
		nb, errB := io.ReadFull(fb, bufB)
		if na != nb || !bytes.Equal(bufA[:na], bufB[:nb]) {
			return false, nil
		}
		if errA != nil || errB != nil {
			return (errA == io.EOF || errA == io.ErrUnexpectedEOF) && (errB == io.EOF || errB == io.ErrUnexpectedEOF), nil
		}
	}
}

// pendingFile is in the shim's directory. The daemon locks one byte of it for each container that it is attaching. The offset is the inode
// number of the container's network namespace. The kernel drops the locks however the daemon exits. Containers mount the file read-only, so
// they can only test the locks.
const pendingFile = "pending"

// Pending tells shims that weave is attaching their containers, which may have to wait for an address.
type Pending struct{ file *os.File }

// OpenPending opens the file in the directory that Install filled. The caller keeps it open as long as it attaches containers.
func OpenPending(d Dirs) (*Pending, error) {
	name := filepath.Join(d.Wait, pendingFile)
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		if err = f.Chmod(0o644); err != nil {
			_ = f.Close()
		}
	}
	if err != nil {
		return nil, fmt.Errorf("open the wait shim's lock file: %w", err)
	}
	return &Pending{f}, nil
}

// Close drops all locks.
func (p *Pending) Close() error { return p.file.Close() }

// Begin marks the container with this network namespace as being attached.
func (p *Pending) Begin(inode uint64) error { return p.lock(inode, unix.F_WRLCK) }

// End removes the mark that Begin set.
func (p *Pending) End(inode uint64) error { return p.lock(inode, unix.F_UNLCK) }

func (p *Pending) lock(inode uint64, kind int16) error {
	return unix.FcntlFlock(p.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: int64(inode), Len: 1})
}

// isPending reports whether the daemon is attaching the calling process's container. dir is the shim's directory.
func isPending(dir string) bool {
	var ns unix.Stat_t
	if err := unix.Stat("/proc/self/ns/net", &ns); err != nil {
		return false
	}
	f, err := os.Open(filepath.Join(dir, pendingFile))
	if err != nil {
		return false
	}
	defer f.Close()
	probe := unix.Flock_t{Type: unix.F_RDLCK, Start: int64(ns.Ino), Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &probe) == nil && probe.Type != unix.F_UNLCK
}
