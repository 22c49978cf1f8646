package sandbox

import (
	"os"

	"golang.org/x/sys/unix"
)

// capabilities holds a thread's capability sets, in the layout of capget(2).
type capabilities struct {
	header unix.CapUserHeader
	data   [2]unix.CapUserData
}

func threadCapabilities() (capabilities, error) {
	c := capabilities{header: unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}}
	err := unix.Capget(&c.header, &c.data[0])
	return c, os.NewSyscallError("capget", err)
}

// Privileged reports whether this process is root and can configure namespaces without a new user namespace. Root in a container
// usually cannot.
func Privileged() bool {
	const needed = 1<<unix.CAP_SYS_ADMIN | 1<<unix.CAP_NET_ADMIN
	c, err := threadCapabilities()
	return err == nil && os.Geteuid() == 0 && c.data[0].Effective&needed == needed
}

// allCapabilities returns the capabilities that the kernel knows.
func allCapabilities() []uintptr {
	var all []uintptr
	for c := uintptr(0); unix.Prctl(unix.PR_CAPBSET_READ, c, 0, 0, 0) == nil; c++ {
		all = append(all, c)
	}
	return all
}

// PassOn limits the capabilities that programs inherit from the calling thread to keep. It has no effect on the programs of root, which
// get all. The goroutine must be locked to its thread.
func PassOn(keep ...int) error {
	c, err := threadCapabilities()
	if err != nil {
		return err
	}
	var mask [2]uint32
	for _, k := range keep {
		mask[k/32] |= 1 << (k % 32)
	}
	for i := range mask {
		c.data[i].Inheritable &= mask[i] // the kernel then trims the ambient set
	}
	return os.NewSyscallError("capset", unix.Capset(&c.header, &c.data[0]))
}
