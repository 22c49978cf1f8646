package containers

import (
	"errors"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// UserError turns errors that the user caused into api.BadRequest. It returns other errors unchanged.
func UserError(err error) error {
	for _, known := range []error{netlink.ErrHostNamespace, runtime.ErrTarget} {
		if errors.Is(err, known) {
			return api.BadRequest(known.Error())
		}
	}
	if errors.Is(err, unix.EXFULL) {
		return api.BadRequest("the bridge is full: Linux lets it have 1,024 ports, so that a host can have some 1,020 containers on the network")
	}
	for _, known := range []error{netlink.ErrNoTarget, netlink.ErrForeign, netlink.ErrNoBridge, netlink.ErrConflict} {
		if errors.Is(err, known) {
			return api.BadRequest(err.Error())
		}
	}
	return err
}

// BootID returns the ID of the current kernel boot, or "" if it cannot be read.
func BootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}
