package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"
)

// borrow mounts a new file system, calls use with its path and unmounts it. Bind mounts from it stay. It covers /dev meanwhile, because a
// directory of its own would be left behind by a crash.
func borrow(kind string, flags uintptr, use func(dir string) error) error {
	const dir = "/dev"
	if err := unix.Mount(kind, dir, kind, flags, ""); err != nil {
		return fmt.Errorf("mount %s: %w", kind, err)
	}
	return errors.Join(use(dir), os.NewSyscallError("umount", unix.Unmount(dir, unix.MNT_DETACH)))
}

func bind(source, target string) error {
	if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount over %s: %w", target, err)
	}
	return nil
}

// Cover replaces the text of a file. It fails with fs.ErrNotExist if there is no such file.
func Cover(path, text string) error { return cover(path, text, 0o644) }

func cover(path, text string, mode fs.FileMode) error {
	return borrow("tmpfs", 0, func(dir string) error {
		source := filepath.Join(dir, filepath.Base(path))
		if err := errors.Join(os.WriteFile(source, []byte(text), mode), os.Chmod(source, mode)); err != nil { // whatever the umask
			return err
		}
		return bind(source, path)
	})
}

// CoverPodman replaces the program podman by one that fails with a message. An ordinary user's Podman cannot reach its own user namespace
// from another one. It takes that for damage, deletes its record of the namespace, and so cuts the user off from running containers. A
// Podman that its variables make a remote client stays.
func CoverPodman(message string) error {
	path, err := lookPath("podman", os.Environ())
	if err != nil || os.Getenv("CONTAINER_HOST") != "" || os.Getenv("CONTAINER_CONNECTION") != "" {
		return nil
	}
	message += "\nTo use Podman's service from here, set CONTAINER_HOST before you start weave."
	return cover(path, "#!/bin/sh\necho '"+strings.ReplaceAll(message, "'", `'\''`)+"' >&2\nexit 125\n", 0o755)
}

// ResolveWith replaces /etc/resolv.conf, and keeps the C library from asking nscd or systemd-resolved. Both would answer for the host's
// network.
func ResolveWith(resolvConf string) error {
	const nsswitch = "/etc/nsswitch.conf"
	old, _ := os.ReadFile(nsswitch) // Cover reports a missing file
	others := regexp.MustCompile(`(?m)^\s*hosts:.*$`).ReplaceAllString(string(old), "")
	for _, err := range []error{
		Cover("/etc/resolv.conf", resolvConf), Cover(nsswitch, others+"\nhosts: files dns\n"), hideNameCache(),
	} {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func hideNameCache() error {
	const socket = "/var/run/nscd/socket"
	if _, err := os.Stat(socket); err != nil {
		return nil
	}
	return Cover(socket, "")
}

// ShowInterfaces makes /sys list the interfaces of the calling thread's network namespace. The rest of /sys, such as the cgroups, stays.
// The kernel refuses in a container that hides parts of /sys.
func ShowInterfaces() error {
	show := func(dir string) error {
		return errors.Join(bind(dir+"/class/net", "/sys/class/net"), bind(dir+"/devices/virtual/net", "/sys/devices/virtual/net"))
	}
	const flags = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if borrow("sysfs", flags, show) == nil {
		return nil
	}
	return borrow("sysfs", flags|unix.MS_RDONLY, show) // a user namespace must keep the restrictions of the existing mount
}
