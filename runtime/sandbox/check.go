package sandbox

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Check reports what keeps this process from creating namespaces with a TAP device in them. It names every cause with its remedy, one per
// paragraph.
func Check() error { return errors.Join(CheckNamespaces(), CheckTun()) }

// CheckNamespaces is the part of Check that tries to create namespaces and to use its capabilities there.
func CheckNamespaces() error {
	attr := attributes(unix.CLONE_NEWNET|unix.CLONE_NEWPID, true)
	// The child unshares and mounts before it executes, which takes a capability. It then fails to execute the empty path.
	attr.Unshareflags = unix.CLONE_NEWNS
	_, err := syscall.ForkExec("", nil, &syscall.ProcAttr{Sys: attr})
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return explainNamespaces(err, os.DirFS("/proc"), Executable())
}

// errAppArmor is wrapped by the error of CheckNamespaces if AppArmor's restriction of user namespaces is the cause.
var errAppArmor = errors.New("AppArmor keeps weave from using user namespaces")

// Restricted returns the error of CheckNamespaces if AppArmor's restriction is its cause, and otherwise nil.
func Restricted() error {
	if setting(os.DirFS("/proc"), appArmorSwitch) != "1" {
		return nil
	}
	if err := CheckNamespaces(); errors.Is(err, errAppArmor) {
		return err
	}
	return nil
}

const appArmorSwitch = "sys/kernel/apparmor_restrict_unprivileged_userns"

// dockerOptions are the options of docker run that let a container's processes create namespaces.
const dockerOptions = "--security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined"

// explainNamespaces finds the cause of err in the settings below proc. The kernel reports most causes alike, as EPERM.
func explainNamespaces(err error, proc fs.FS, program string) error {
	for _, kind := range []string{"user", "net", "mnt", "pid"} {
		if name := "max_" + kind + "_namespaces"; setting(proc, "sys/user/"+name) == "0" {
			return fmt.Errorf("%s namespaces are switched off. An administrator allows them with:\n  sysctl -w user.%s=15000", kind, name)
		}
	}
	switch {
	case errors.Is(err, unix.ENOSPC):
		return errLimit
	case errors.Is(err, unix.EINVAL):
		return fmt.Errorf("create namespaces: %w: the kernel needs CONFIG_USER_NS and CONFIG_NET_NS, and / must be a mount point", err)
	case !errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("create namespaces: %w", err)
	case setting(proc, "sys/kernel/unprivileged_userns_clone") == "0":
		return errors.New("user namespaces are switched off. An administrator allows them with:\n  sysctl -w kernel.unprivileged_userns_clone=1")
	case strings.HasPrefix(setting(proc, "self/attr/current"), "docker-default"):
		return errors.New("the seccomp and AppArmor profiles of Docker forbid namespaces in this container. Start it with:\n  " + dockerOptions)
	case setting(proc, appArmorSwitch) == "1" && !filtered(proc):
		name := localProfile(program)
		line := strings.NewReplacer("\n  ", " ", "\n\n", " ", "\n", " ").Replace(profile(name, program))
		return fmt.Errorf("%w. The packages of weave bring a profile that allows it. For this copy, an administrator runs:\n"+
			"  echo '%s' >/etc/apparmor.d/%s && apparmor_parser -r /etc/apparmor.d/%[3]s\n"+
			"On a disposable machine, such as a CI runner, this is enough:\n  sysctl -w kernel.apparmor_restrict_unprivileged_userns=0",
			errAppArmor, strings.ReplaceAll(line, "'", `'\''`), name)
	case filtered(proc):
		return errors.New("a seccomp profile, such as Docker's, forbids namespaces here. Start the container with:\n  " + dockerOptions)
	}
	return fmt.Errorf("create namespaces: %w: a chroot or a security module forbids them; run weave outside of it, or as root", err)
}

// localProfile returns the name of the profile for one copy of weave, and of its file. AppArmor replaces a profile by any other of that name.
func localProfile(program string) string {
	sum := sha256.Sum256([]byte(program))
	return fmt.Sprintf("weave-local-%x", sum[:6])
}

// filtered reports whether a seccomp filter applies to this process.
func filtered(proc fs.FS) bool {
	return strings.Contains(setting(proc, "self/status"), "\nSeccomp:\t2")
}

// setting returns the text of a file, or "" if it cannot be read.
func setting(proc fs.FS, name string) string {
	text, _ := fs.ReadFile(proc, name)
	return strings.TrimSpace(string(text))
}

// Profile returns an AppArmor profile that allows user namespaces to the program at path, and restricts nothing. The path may be one of
// AppArmor's patterns.
func Profile(path string) string { return profile("weave", path) }

func profile(name, path string) string {
	return fmt.Sprintf("abi <abi/4.0>,\ninclude <tunables/global>\n\nprofile %s %q flags=(unconfined) {\n  userns,\n}\n", name, path)
}

const tunDevice = "/dev/net/tun"

// CheckTun is the part of Check that opens /dev/net/tun.
func CheckTun() error {
	f, err := os.OpenFile(tunDevice, os.O_RDWR, 0)
	switch {
	case err == nil:
		return f.Close()
	case errors.Is(err, unix.EACCES):
		return errors.New("users may not open " + tunDevice + ". An administrator allows it with:\n  chmod 0666 " + tunDevice)
	}
	// EPERM comes from a container's device filter, so mknod does not help.
	return fmt.Errorf("%w. Start a container with:\n  --device %s\nElsewhere, an administrator runs:\n  modprobe tun", err, tunDevice)
}
