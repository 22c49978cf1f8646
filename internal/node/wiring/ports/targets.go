package ports

import (
	"errors"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// ErrAmbiguous is the cause of the error for a word that stands for several containers.
var ErrAmbiguous = errors.New("ambiguous name")

// Resolve finds the network namespace that a target names.
func (ps *Ports) Resolve(target string) (runtime.Target, error) { return ps.Default.Resolve(target) }

// ResolvePID returns the network namespace of a process.
func (ps *Ports) ResolvePID(pid int) (runtime.Target, error) {
	return ps.Resolve(strconv.Itoa(pid))
}

// StillRunning reports whether the process of was is still in the same namespace. Its pid may have been reused.
func (ps *Ports) StillRunning(was runtime.Target) bool {
	now, err := ps.Resolve(was.Text)
	if err != nil || now.ID != was.ID {
		return false
	}
	reused, _ := was.Reused(now)
	return !reused
}

// UserError turns errors that the user caused into api.Invalid. It returns other errors unchanged.
func UserError(err error) error {
	for _, known := range []error{netlink.ErrHostNamespace, runtime.ErrTarget} {
		if errors.Is(err, known) {
			return api.Invalid(known.Error())
		}
	}
	if errors.Is(err, unix.EXFULL) {
		return api.Invalid("the bridge is full: Linux allows 1,024 ports, so a host can attach about 1,020 containers")
	}
	for _, known := range []error{netlink.ErrNoTarget, netlink.ErrForeign, netlink.ErrNoBridge, netlink.ErrConflict, ErrAmbiguous} {
		if errors.Is(err, known) {
			return api.Invalid(err.Error())
		}
	}
	return err
}

// BootID returns the ID of the current kernel boot, or "" if it cannot be read.
func BootID() string {
	b, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b))
}
