package tun

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const devicePath = "/dev/net/tun"

// Feature bits of TUNSETOFFLOAD (Linux include/uapi/linux/if_tun.h). They name the offloads that the reader of the TAP supports.
const (
	tcpFeatures = unix.TUN_F_CSUM | unix.TUN_F_TSO4 | unix.TUN_F_TSO6 | unix.TUN_F_TSO_ECN
	usoFeatures = unix.TUN_F_USO4 | unix.TUN_F_USO6
)

// openKernel opens cfg.Queues descriptors of one TAP. It must run in the namespace the TAP belongs to: a descriptor's
// namespace is fixed by open(2) on the tun device.
func openKernel(cfg Config) (*Device, error) {
	var files []*os.File
	fail := func(err error) (*Device, error) {
		for _, f := range files {
			f.Close()
		}
		return nil, err
	}
	var features uint
	name := cfg.Name
	for i := range cfg.Queues {
		fd, err := openTun()
		if err != nil {
			return fail(err)
		}
		var flags uint16
		if cfg.Queues > 1 {
			flags = unix.IFF_MULTI_QUEUE
			if i == 0 { // or the queues would join a TAP that another process holds
				flags |= unix.IFF_TUN_EXCL
			}
		}
		got, err := attach(fd, name, flags)
		if err == nil {
			features, err = enableOffloads(fd)
		}
		if err != nil {
			unix.Close(fd)
			return fail(err)
		}
		name = got
		f, err := newFile(fd)
		if err != nil {
			return fail(err)
		}
		files = append(files, f)
	}
	return newDevice(name, Kernel, features, files)
}

func openTun() (int, error) {
	fd, err := unix.Open(devicePath, unix.O_RDWR|unix.O_CLOEXEC, 0)
	switch {
	case err == nil:
		return fd, nil
	case errors.Is(err, fs.ErrNotExist):
		return -1, fmt.Errorf("open %s: %w (load the kernel's tun module, or in a container pass the device in)", devicePath, err)
	case errors.Is(err, fs.ErrPermission):
		return -1, fmt.Errorf("open %s: %w (run as root, or let users open it: chmod 0666 %s)", devicePath, err, devicePath)
	}
	return -1, fmt.Errorf("open %s: %w", devicePath, err)
}

// newFile takes ownership of fd and makes it non-blocking. It does so only after os.NewFile, which would add a non-blocking descriptor to
// the runtime's poller.
func newFile(fd int) (*os.File, error) {
	if err := unix.SetNonblock(fd, false); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("set blocking: %w", err)
	}
	f := os.NewFile(uintptr(fd), devicePath)
	if err := unix.SetNonblock(fd, true); err != nil {
		f.Close()
		return nil, fmt.Errorf("set non-blocking: %w", err)
	}
	return f, nil
}

// attach binds fd to the named interface, and creates the interface unless a persistent one exists.
func attach(fd int, name string, more uint16) (string, error) {
	req, err := unix.NewIfreq(name)
	if err != nil {
		return "", fmt.Errorf("interface name %q: %w", name, err)
	}
	req.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR | more)
	err = unix.IoctlIfreq(fd, unix.TUNSETIFF, req)
	switch {
	case err == nil:
		return req.Name(), nil
	case errors.Is(err, unix.EBUSY):
		return "", fmt.Errorf("TUNSETIFF: %w (another process holds the interface)", err)
	case errors.Is(err, unix.EPERM):
		return "", fmt.Errorf("TUNSETIFF: %w (CAP_NET_ADMIN is needed in the user namespace that owns the network namespace)", err)
	case errors.Is(err, unix.EINVAL) && exists(name):
		return "", fmt.Errorf("TUNSETIFF: %w (an interface %s exists and is not a TAP of this kind; remove it first)", err, name)
	case errors.Is(err, unix.EINVAL):
		return "", fmt.Errorf("TUNSETIFF with IFF_VNET_HDR: %w: %w", ErrRefused, err)
	}
	return "", fmt.Errorf("TUNSETIFF: %w", err)
}

// enableOffloads requests TCP and UDP offloads, or failing that TCP's alone. It returns the granted features.
func enableOffloads(fd int) (uint, error) {
	if err := unix.IoctlSetPointerInt(fd, unix.TUNSETVNETHDRSZ, HeaderLen); err != nil {
		return 0, fmt.Errorf("TUNSETVNETHDRSZ: %w: %w", ErrRefused, err)
	}
	var err error
	for _, features := range []uint{tcpFeatures | usoFeatures, tcpFeatures} {
		if err = unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, int(features)); err == nil {
			return features, nil
		}
	}
	return 0, fmt.Errorf("TUNSETOFFLOAD: %w: %w", ErrRefused, err)
}

// Persist sets whether the interface outlives its descriptors. It then keeps its addresses and routes without a carrier, until Open
// attaches to it again.
func (d *Device) Persist(on bool) (err error) {
	value := 0
	if on {
		value = 1
	}
	closed := d.queues[0].Control(func(fd uintptr) { err = unix.IoctlSetInt(int(fd), unix.TUNSETPERSIST, value) })
	return errors.Join(closed, os.NewSyscallError("TUNSETPERSIST", err))
}

// adopt wraps a descriptor that already has its interface.
func adopt(fd int) (*Device, error) {
	fail := func(err error) (*Device, error) {
		unix.Close(fd)
		return nil, err
	}
	req, _ := unix.NewIfreq("")
	if err := unix.IoctlIfreq(fd, unix.TUNGETIFF, req); err != nil {
		return fail(fmt.Errorf("TUNGETIFF: %w", err))
	}
	const need = unix.IFF_TAP | unix.IFF_NO_PI | unix.IFF_VNET_HDR
	if flags := req.Uint16(); flags&need != need {
		return fail(fmt.Errorf("interface %s has flags %#x, TAP, NO_PI and VNET_HDR are needed", req.Name(), flags))
	}
	features, err := enableOffloads(fd)
	if err != nil {
		return fail(err)
	}
	unix.CloseOnExec(fd)
	f, err := newFile(fd)
	if err != nil {
		return nil, err
	}
	return newDevice(req.Name(), Kernel, features, []*os.File{f})
}

func exists(name string) bool {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return false
	}
	defer h.Close()
	_, err = h.LinkByName(name)
	return err == nil
}

// configure applies the interface's settings. It must run in the interface's namespace.
func (d *Device) configure(cfg Config) error {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("open netlink: %w", err)
	}
	defer h.Close()
	link, err := h.LinkByName(d.name)
	if err != nil {
		return fmt.Errorf("find the new interface: %w", err)
	}
	d.mtu = link.Attrs().MTU
	if cfg.MTU != 0 {
		if err := h.LinkSetMTU(link, cfg.MTU); err != nil {
			return fmt.Errorf("set mtu %d: %w", cfg.MTU, err)
		}
		d.mtu = cfg.MTU
	}
	if cfg.MAC != nil && !slices.Equal(cfg.MAC, link.Attrs().HardwareAddr) { // setting it flushes the neighbours of a persistent device
		if err := h.LinkSetHardwareAddr(link, cfg.MAC); err != nil {
			return fmt.Errorf("set mac %v: %w", cfg.MAC, err)
		}
	}
	if err := h.LinkSetTxQLen(link, cfg.TxQueueLen); err != nil {
		return fmt.Errorf("set transmit queue length %d: %w", cfg.TxQueueLen, err)
	}
	if cfg.LeaveDown {
		return nil
	}
	if err := h.LinkSetUp(link); err != nil {
		return fmt.Errorf("set up: %w", err)
	}
	return nil
}
