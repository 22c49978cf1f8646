package lab

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/thread"
)

const (
	// workDir is where a node with an image sees the lab's working directory.
	workDir     = "/run/work"
	defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// cloneMount returns a detached copy of the mounts at a path.
func cloneMount(path string) (*os.File, error) {
	fd, err := unix.OpenTree(unix.AT_FDCWD, path, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return nil, fmt.Errorf("copy the mount of %s: %w", path, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// attachMount mounts a detached copy at a path, and closes it.
func attachMount(f *os.File, path string) error {
	defer f.Close()
	if err := mountPoint(f, path); err != nil {
		return err
	}
	if err := unix.MoveMount(int(f.Fd()), "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS); err != nil {
		return fmt.Errorf("mount %s: %w", path, err)
	}
	return nil
}

// enterImage makes the node's image the root of the calling thread's mount namespace. It changes the root first, so that the image's symbolic
// links cannot lead to the machine's files.
func (s *server) enterImage(n *node, data string) (err error) {
	sources := map[string]string{"/proc": "/proc", "/sys": "/sys", workDir: "."}
	for _, name := range []string{"null", "zero", "full", "random", "urandom", "tty"} {
		sources["/dev/"+name] = "/dev/" + name
	}
	volumes := map[string]*os.Root{}
	if data != "" {
		sources[dataDir] = data
		for _, path := range n.image.volumePaths() {
			if sources[path] != "" {
				continue
			}
			if volumes[path], err = s.openVolume(n, path); err != nil {
				return err
			}
			defer volumes[path].Close()
			sources[path] = volumes[path].Name()
		}
	}
	mounts := map[string]*os.File{}
	for path, source := range sources {
		if mounts[path], err = cloneMount(source); err != nil {
			return err
		}
	}
	if err := s.changeRoot(n.image); err != nil {
		return err
	}
	unix.Umask(0o022) // of this thread alone
	for _, path := range n.image.volumePaths() {
		if err := os.MkdirAll(path, 0o755); err != nil {
			return fmt.Errorf("create the image's volume: %w", err)
		}
	}
	for path, volume := range volumes {
		if err := fillVolume(volume, path); err != nil {
			return fmt.Errorf("copy the image's files to the volume %s: %w", volume.Name(), err)
		}
	}
	if err := mountDevices(); err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(mounts)) {
		if err := attachMount(mounts[path], path); err != nil {
			return err
		}
	}
	if n.user, err = lookUpUser(n.image.User); err != nil {
		return err
	}
	n.user.Dir = cmp.Or(n.image.WorkingDir, "/")
	errs := []error{os.MkdirAll("/etc", 0o755), os.MkdirAll(n.user.Dir, 0o755), os.MkdirAll(dataDir, 0o755), os.Chown(dataDir, n.user.UID, n.user.GID)}
	for path, text := range map[string]string{"/etc/hosts": hostsFile(s.nodes), "/etc/resolv.conf": resolvConf(), "/etc/hostname": n.Name + "\n"} {
		errs = append(errs, os.RemoveAll(path), os.WriteFile(path, []byte(text), 0o644))
	}
	return errors.Join(errs...)
}

// changeRoot replaces the root by an overlay of an image, which keeps its changes in memory.
func (s *server) changeRoot(img *image) error {
	var lower *os.File
	err := thread.Run(func() (err error) {
		if err := thread.Enter(s.mounts, unix.CLONE_NEWNS); err != nil {
			return fmt.Errorf("enter Podman's mount namespace: %w", err)
		}
		lower, err = cloneMount(img.Path)
		return err
	})
	if err != nil {
		return err
	}
	const scratch = "/dev" // any directory will do, because the old root is dropped
	if err := errors.Join(mountTmpfs(scratch, 0o755), os.Chdir(scratch)); err != nil {
		return err
	}
	if err := errors.Join(attachMount(lower, "lower"), os.Mkdir("upper", 0), os.Chmod("upper", 0o755), os.Mkdir("work", 0o700), os.Mkdir("root", 0o700)); err != nil {
		return err
	}
	options := "lowerdir=lower,upperdir=upper,workdir=work"
	if !s.Privileged {
		options += ",userxattr"
	}
	if err := unix.Mount("overlay", "root", "overlay", 0, options); err != nil {
		return fmt.Errorf("mount an overlay of the image: %w: an ordinary user needs Linux 5.11", err)
	}
	if err := os.Chdir("root"); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return os.NewSyscallError("pivot_root", err)
	}
	return errors.Join(os.NewSyscallError("umount", unix.Unmount(".", unix.MNT_DETACH)), os.Chdir("/"))
}

// mountDevices mounts a /dev that has all but the machine's devices.
func mountDevices() error {
	if err := errors.Join(os.MkdirAll("/dev", 0o755), mountTmpfs("/dev", 0o755)); err != nil {
		return err
	}
	errs := []error{
		os.Mkdir("/dev/shm", 0o755), mountTmpfs("/dev/shm", 0o1777), os.Mkdir("/dev/pts", 0o755),
		os.NewSyscallError("mount devpts", unix.Mount("devpts", "/dev/pts", "devpts", 0, "newinstance,ptmxmode=0666")),
	}
	for name, target := range map[string]string{"ptmx": "pts/ptmx", "fd": "/proc/self/fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"} {
		errs = append(errs, os.Symlink(target, "/dev/"+name))
	}
	return errors.Join(errs...)
}

// An imageUser is who runs the programs of an image, and where.
type imageUser struct {
	UID, GID  int
	Groups    []int
	Home, Dir string
}

// lookUpUser resolves an image's USER, which is a name or a number with an optional group, in the calling thread's /etc.
func lookUpUser(spec string) (u imageUser, err error) {
	name, group, hasGroup := strings.Cut(spec, ":")
	name, u.Home = cmp.Or(name, "0"), "/"
	id, gid := name, "0"
	for _, f := range records("/etc/passwd", 6) {
		if f[0] == name || f[2] == name {
			name, id, gid, u.Home = f[0], f[2], f[3], f[5]
			break
		}
	}
	if hasGroup {
		gid = group
	}
	for _, f := range records("/etc/group", 4) {
		number, _ := strconv.Atoi(f[2]) // 0 is the default
		if hasGroup && f[0] == group {
			gid = f[2]
		} else if !hasGroup && slices.Contains(strings.Split(f[3], ","), name) {
			u.Groups = append(u.Groups, number)
		}
	}
	if _, err := fmt.Sscan(id+" "+gid, &u.UID, &u.GID); err != nil {
		return u, fmt.Errorf("the image's user %q is not in its /etc/passwd and /etc/group", spec)
	}
	u.Groups = append(u.Groups, u.GID)
	return u, nil
}

// records returns the lines of a file such as /etc/passwd that have at least so many fields.
func records(path string, fields int) (all [][]string) {
	text, _ := os.ReadFile(path) // an image need not have it
	for line := range strings.SplitSeq(string(text), "\n") {
		if f := strings.Split(line, ":"); len(f) >= fields {
			all = append(all, f)
		}
	}
	return all
}

// become gives the calling thread the user's IDs. The functions of package unix for this would change all threads.
func (u imageUser) become() error {
	_ = unix.Setgroups(u.Groups) // a user namespace with one ID forbids it
	_, _, errno := unix.RawSyscall(unix.SYS_SETRESGID, uintptr(u.GID), uintptr(u.GID), uintptr(u.GID))
	if errno == 0 {
		_, _, errno = unix.RawSyscall(unix.SYS_SETRESUID, uintptr(u.UID), uintptr(u.UID), uintptr(u.UID))
	}
	if errno != 0 {
		return fmt.Errorf("become the image's user %d:%d: %w: Podman needs a range in /etc/subuid and /etc/subgid", u.UID, u.GID, errno)
	}
	return nil
}
