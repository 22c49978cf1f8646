package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Unshare moves the calling thread into new namespaces, given as CLONE_NEW flags.
func Unshare(namespaces int) error {
	err := unix.Unshare(namespaces)
	if errors.Is(err, unix.ENOSPC) {
		return errLimit
	}
	return os.NewSyscallError("unshare", err)
}

var errLimit = errors.New("this user has reached a limit of namespaces. An administrator raises them with:\n" +
	"  sysctl -w user.max_{user,net,mnt,uts,pid}_namespaces=15000")

// NewNetwork moves the calling thread into a new network namespace. There lo is up, nothing is forwarded, and programs need no capabilities
// to ping or to listen on low ports.
func NewNetwork() error {
	if err := Unshare(unix.CLONE_NEWNET); err != nil {
		return err
	}
	for _, s := range [][2]string{
		{"ipv4/ip_forward", "0"}, // inherited from the machine
		{"ipv4/ip_unprivileged_port_start", "0"},
		{"ipv4/ping_group_range", fmt.Sprintf("%d %[1]d", os.Getegid())},
		{"ipv6/conf/default/accept_dad", "0"},
		{"ipv6/conf/default/router_solicitations", "0"},
	} {
		// A kernel may lack IPv6, and a container's /proc/sys may be read-only. The defaults work too.
		if err := SetSysctl(s[0], s[1]); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.EROFS) {
			return err
		}
	}
	const loopback = 1
	return netlink.LinkSetUp(&netlink.Device{Index: loopback})
}

// SetSysctl sets a file below /proc/sys/net for the calling thread's network namespace.
func SetSysctl(key, value string) error { return os.WriteFile("/proc/sys/net/"+key, []byte(value), 0) }
