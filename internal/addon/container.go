package addon

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// sysctls is mounted read-only in unprivileged containers.
const sysctls = "/proc/sys"

// WritableSysctls makes /proc/sys writable for this process and its children. The daemon sets sysctls of the node and of pods.
func WritableSysctls() error {
	var fs unix.Statfs_t
	if err := unix.Statfs(sysctls, &fs); err != nil {
		return fmt.Errorf("%s: %w", sysctls, err)
	}
	if fs.Flags&unix.ST_RDONLY == 0 {
		return nil
	}
	const flags = unix.MS_REMOUNT | unix.MS_BIND | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC
	if err := unix.Mount("", sysctls, "", flags, ""); err != nil {
		return fmt.Errorf("%s is read-only, and cannot be made writable (%w): the container needs CAP_SYS_ADMIN, and no AppArmor profile that forbids it", sysctls, err)
	}
	return nil
}
