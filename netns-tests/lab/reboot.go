package lab

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// PowerOff ends the host's daemons and containers at once, and unplugs the host. Only its state directory remains. The lab must have a
// bridge.
func (h *Host) PowerOff() error {
	errs := []error{h.lab.Under.WithLink(h.port(), (*netlink.Handle).LinkDel), h.KillAll()}
	for _, c := range h.lab.conts {
		if c.Host == h {
			errs = append(errs, c.Close())
		}
	}
	return errors.Join(append(errs, h.unmountKept(), os.RemoveAll(h.RunDir))...)
}

// PowerOn gives the host a new network namespace after PowerOff, at its earlier address.
func (h *Host) PowerOn() (err error) {
	if err := errors.Join(h.NS.Close(), os.Mkdir(h.RunDir, 0o755)); err != nil {
		return err
	}
	if h.NS, err = NewNS(h.Name, fmt.Sprintf("host%d", h.Index)); err != nil {
		return err
	}
	return h.lab.plug(h)
}

// unmountKept releases the namespaces that a killed daemon has left mounted.
func (h *Host) unmountKept() error {
	var errs []error
	kept, _ := filepath.Glob(filepath.Join(h.RunDir, "*.netns"))
	for _, path := range kept {
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil && !errors.Is(err, unix.EINVAL) {
			errs = append(errs, fmt.Errorf("unmount %s: %w", path, err))
		}
	}
	return errors.Join(errs...)
}
