package rootless

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/rootless"
	"weave.example/weave/stack"
	"weave.example/weave/stack/filter"
	"weave.example/weave/tun"
)

// Wiring attaches containers without root. A child process creates a TAP device in each namespace, and each device is a port of the switch.
// The devices outlive this process. Without them, packets for the network would follow the container's default route.
type Wiring struct {
	dp      *datapath.Dataplane
	mtu     int
	service netip.Addr   // containers get a route to it
	egress  []netip.Addr // default gateways for containers that have none
	ownerID func(at runtime.Attachment) string
	segment uint16 // of all its interfaces
	log     *slog.Logger

	children *children
	keeper   *keeper.Keeper // has a copy of each TAP

	mu       sync.Mutex // serialises changes; guards the fields below
	taps     map[runtime.Identity]*containerTap
	unopened map[runtime.Identity]bool // namespaces whose interface Resume could not open; Attach tries again
	past     tun.Stats                 // counters of removed interfaces

	shortcutsMu sync.RWMutex // separate from mu, so that a connection never waits for an attach
	shortcuts   map[netip.Addr]*rootless.Pool
}

// containerTap is a namespace's interface.
type containerTap struct {
	at     runtime.Attachment
	device *tun.Device
	port   *datapath.LocalPort
	watch  *rootless.Watch
	pid    atomic.Int64                  // a process in the namespace, as watch last found it
	pools  map[netip.Addr]*rootless.Pool // shortcuts to its addresses

	inherited bool // it is as the previous daemon has left it

	streams map[runtime.SocketKind]*rootless.Pool // plain TCP sockets; the map does not change
}

func newWiring(dp *datapath.Dataplane, cfg Config) (*Wiring, error) {
	return &Wiring{
		dp: dp, mtu: cfg.MTU, ownerID: cfg.OwnerID, log: cfg.Log, children: newChildren(inside), keeper: cfg.Keeper,
		taps: map[runtime.Identity]*containerTap{}, unopened: map[runtime.Identity]bool{}, shortcuts: map[netip.Addr]*rootless.Pool{},
	}, checkUser()
}

// checkUser returns an error if ordinary users cannot create TAP devices or user namespaces here.
func checkUser() error {
	f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("users cannot have network interfaces here: %w; an administrator can allow it with: chmod 0666 /dev/net/tun", err)
	}
	f.Close()
	text, err := os.ReadFile("/proc/sys/user/max_user_namespaces")
	if err == nil && strings.TrimSpace(string(text)) == "0" {
		return errors.New("users cannot have namespaces here: an administrator can allow it with: sysctl user.max_user_namespaces=15000")
	}
	return nil
}

// Resolve implements ports.Wiring.
func (h *Wiring) Resolve(target string) (runtime.Target, error) {
	t, err := netlink.Resolve(target)
	if err != nil {
		return t, err
	}
	own, err := netlink.Resolve("/proc/self/ns/net")
	if err == nil && own.ID == t.ID {
		return t, netlink.ErrHostNamespace
	}
	return t, nil
}

// pidOf returns a process in a target's namespace.
func pidOf(t runtime.Target) (int, error) {
	text, ok := strings.CutPrefix(t.Path, "/proc/")
	if ok {
		text, _, _ = strings.Cut(text, "/")
		if pid, err := strconv.Atoi(text); err == nil {
			return pid, nil
		}
	}
	return 0, fmt.Errorf("%w: without root, weave can enter a namespace only through a process in it: give a pid, or a container", runtime.ErrTarget)
}

// Attach implements ports.Wiring.
func (h *Wiring) Attach(ctx context.Context, a runtime.Attachment) ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	warnings, err := h.attach(ctx, a)
	if err != nil {
		return nil, fmt.Errorf("attach %s: %w", a.Target, err)
	}
	return append(warnings, a.MTUWarnings(h.mtu)...), nil
}

func (h *Wiring) attach(ctx context.Context, a runtime.Attachment) ([]string, error) {
	if len(a.Addresses) == 0 {
		return nil, errors.New("no addresses to attach with")
	}
	a.MTU = a.FitMTU(h.mtu)
	if tap := h.living(a.Target.ID); tap != nil {
		warnings, _, err := h.children.call(ctx, tap.watch.PID(), h.wireRequest(a))
		if err == nil {
			tap.at = a
			h.syncAddresses(tap)
		}
		return warnings, err
	}
	tap, warnings, err := h.makeTap(ctx, a)
	if err != nil {
		return nil, err
	}
	return warnings, h.add(tap)
}

// makeTap runs a child that creates the interface in a namespace. Calls may run in parallel while h.mu is held.
func (h *Wiring) makeTap(ctx context.Context, a runtime.Attachment) (*containerTap, []string, error) {
	tap, err := newTap(a)
	if err != nil {
		return nil, nil, err
	}
	req := h.wireRequest(a)
	req.MakeTap = true
	warnings, files, err := h.children.call(ctx, tap.watch.PID(), req)
	if err == nil {
		tap.device, err = adopt(files)
	}
	if err != nil {
		tap.watch.Close()
		return nil, nil, err
	}
	return tap, warnings, nil
}

// newTap returns an interface without its device. It watches the namespace.
func newTap(a runtime.Attachment) (*containerTap, error) {
	pid, err := pidOf(a.Target)
	if err != nil {
		return nil, err
	}
	watch, err := rootless.NewWatch(a.Target.ID, pid)
	if err != nil {
		return nil, err
	}
	tap := &containerTap{at: a, port: &datapath.LocalPort{ReadAhead: true}, watch: watch, pools: map[netip.Addr]*rootless.Pool{}}
	tap.pid.Store(int64(pid))
	tap.openStreams()
	return tap, nil
}

// keyOf returns the keeper's key for an attachment's TAP.
func keyOf(a runtime.Attachment) keeper.Key {
	return keeper.Key{Namespace: a.Target.ID, Kind: keeper.Tap, Interface: a.Name()}
}

// add makes an interface a port of the switch, or closes it on failure. h.mu must be held.
func (h *Wiring) add(tap *containerTap) (err error) {
	for _, q := range tap.device.Queues() {
		tap.port.Queues = append(tap.port.Queues, q)
	}
	h.syncAddresses(tap)
	tap.port.Segment = stack.SegmentID(h.segment)
	if !h.dp.AddNext(tap.port) {
		err = fmt.Errorf("this daemon has %d interfaces already, which is the limit", datapath.LastLocalPort)
		h.setShortcuts(tap, nil)
		return errors.Join(err, tap.close(false))
	}
	h.taps[tap.at.Target.ID] = tap
	delete(h.unopened, tap.at.Target.ID)
	if err := tap.device.Persist(true); err != nil {
		h.log.Warn("cannot make a container's interface persistent; it will disappear when the daemon stops", "target", tap.at.Target, "err", err)
	}
	return tap.device.Queues()[0].Control(func(fd uintptr) { h.keeper.Put(keeper.Item{Key: keyOf(tap.at), FDs: []int{int(fd)}}) })
}

// syncAddresses updates the interface's anti-spoofing guard and shortcuts to match its addresses.
func (h *Wiring) syncAddresses(t *containerTap) {
	addrs := make([]netip.Addr, len(t.at.Addresses))
	for i, p := range t.at.Addresses {
		addrs[i] = p.Addr()
	}
	if h.segment == 0 {
		h.setShortcuts(t, addrs)
	}
	if !t.at.Guarded || t.at.MAC.IsZero() {
		t.port.Guard.Store(nil)
		return
	}
	t.port.Guard.Store(filter.NewGuard(t.at.MAC, addrs).Allowing(t.at.Allowed))
}

// adopt creates a device from the descriptor that a child sent, and closes files.
func adopt(files []*os.File) (*tun.Device, error) {
	defer rootless.CloseAll(files)
	if len(files) == 0 {
		return nil, errors.New("no interface came back from the container")
	}
	fd, err := unix.FcntlInt(files[0].Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return tun.FromFile(fd)
}

// Detach implements ports.Wiring.
func (h *Wiring) Detach(ctx context.Context, t runtime.Target, addresses []netip.Prefix) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	tap := h.living(t.ID)
	if tap == nil {
		return nil
	}
	left := tap.at
	left.Addresses = nil
	if addresses != nil {
		left.Addresses = runtime.Remove(tap.at.Addresses, addresses)
	}
	if len(left.Addresses) == len(tap.at.Addresses) {
		return nil
	}
	if len(left.Addresses) == 0 {
		h.setShortcuts(tap, nil) // first, or a refill would install the shortcut rules again
	}
	req := h.wireRequest(left)
	req.Gateways = nil
	_, _, err := h.children.call(ctx, tap.watch.PID(), req)
	if len(left.Addresses) == 0 {
		h.drop(t.ID)
	}
	if err != nil {
		return fmt.Errorf("detach %s: %w", t, err)
	}
	tap.at = left
	h.syncAddresses(tap)
	return nil
}

// close closes the descriptors of an interface, and removes the interface unless it stays.
func (t *containerTap) close(stays bool) error {
	for _, pool := range t.streams {
		pool.Close()
	}
	if !stays {
		_ = t.device.Persist(false) // fails if the interface is gone
	}
	return errors.Join(t.device.Close(), t.watch.Close())
}

// drop removes an interface. h.mu must be held.
func (h *Wiring) drop(id runtime.Identity) { h.release(id, false) }

// release takes an interface off the switch and closes it. h.mu must be held.
func (h *Wiring) release(id runtime.Identity, stays bool) {
	tap := h.taps[id]
	delete(h.taps, id)
	h.setShortcuts(tap, nil)
	h.dp.RemoveLocal(tap.port.Port)
	h.past = h.past.Add(tap.device.Stats())
	h.keeper.Drop(keyOf(tap.at))
	if err := tap.close(stays); err != nil {
		h.log.Debug("an interface was closed twice", "err", err)
	}
}

// isGone reports whether a target's namespace has ended.
func isGone(target runtime.Target) bool {
	t, err := netlink.Resolve(target.Path)
	reused, known := target.Reused(t)
	return errors.Is(err, netlink.ErrNoTarget) || err == nil && (t.ID != target.ID || reused && known)
}

// Interface implements ports.Wiring. It answers from memory, since only this process configures its TAP devices.
func (h *Wiring) Interface(t runtime.Target) (runtime.MAC, []netip.Prefix, bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	tap := h.living(t.ID)
	if tap == nil {
		return runtime.MAC{}, nil, false, nil
	}
	return tap.at.MAC, slices.Clone(tap.at.Addresses), true, nil
}

// Broken implements ports.Wiring. It looks for the route to the interface's IPv4 subnet, because entering the namespace would need a process.
func (h *Wiring) Broken(t runtime.Target) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	tap := h.living(t.ID)
	if tap == nil {
		return false
	}
	routes, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/route", tap.watch.PID()))
	return err == nil && runtime.Unrouted(tap.at.Addresses, func(subnet netip.Prefix) bool {
		return strings.Contains(string(routes), fmt.Sprintf("\n%s\t%08X\t", tap.at.Name(), binary.NativeEndian.Uint32(subnet.Addr().AsSlice())))
	})
}

// Lives implements ports.Wiring.
func (h *Wiring) Lives(t runtime.Target) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.living(t.ID) != nil || h.unopened[t.ID] && !isGone(t)
}

// living returns the interface of a namespace, or nil. It drops the interface if the namespace is gone. Otherwise the interface's watch
// names a process that is in the namespace now; an earlier PID may have been reused. h.mu must be held.
func (h *Wiring) living(id runtime.Identity) *containerTap {
	tap := h.taps[id]
	if tap == nil {
		return nil
	}
	if tap.watch.Lives() {
		tap.pid.Store(int64(tap.watch.PID()))
		return tap
	}
	h.drop(id)
	return nil
}

// Resize implements ports.Wiring. It does nothing: without a bridge the MTU is fixed at launch.
func (h *Wiring) Resize(context.Context, runtime.Attachment, int) error { return nil }

var errNoLease = errors.New("without root, an interface is created in the container's namespace and cannot be leased")

// Lease implements ports.Wiring.
func (h *Wiring) Lease(context.Context, runtime.Lease) (string, error) { return "", errNoLease }

// Moved implements ports.Wiring.
func (h *Wiring) Moved(context.Context, runtime.Target, string, bool) (string, error) {
	return "", errNoLease
}

// RemovePort implements ports.Wiring. It does nothing: a TAP device has no other end.
func (h *Wiring) RemovePort(string) error { return nil }

// Stats returns the sum of all interfaces' counters, including removed ones.
func (h *Wiring) Stats() tun.Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	sum := h.past
	for _, tap := range h.taps {
		sum = sum.Add(tap.device.Stats())
	}
	return sum
}

// Traffic implements ports.Observer.
func (h *Wiring) Traffic(targets []runtime.Target) ([]runtime.Traffic, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make([]runtime.Traffic, len(targets))
	for i, t := range targets {
		if tap := h.taps[t.ID]; tap != nil {
			s := tap.device.Stats()
			out[i] = runtime.Traffic{Sent: s.ReadBytes, Received: s.WrittenBytes}
		}
	}
	return out, nil
}

// owner returns the owner ID of the container with this address and MAC, for the egress.
func (h *Wiring) owner(addr netip.Addr, mac net.HardwareAddr) (string, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, tap := range h.taps {
		has := func(p netip.Prefix) bool { return p.Addr() == addr }
		if string(tap.at.MAC[:]) == string(mac) && slices.ContainsFunc(tap.at.Addresses, has) {
			return h.ownerID(tap.at), true
		}
	}
	return "", false
}

// Has reports whether a container on this host has the address.
func (h *Wiring) Has(addr netip.Addr) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, tap := range h.taps {
		if slices.ContainsFunc(tap.at.Addresses, func(p netip.Prefix) bool { return p.Addr() == addr }) {
			return true
		}
	}
	return false
}

// Reset removes all interfaces.
func (h *Wiring) Reset() error {
	h.releaseAll(false)
	return nil
}

// Close closes all interfaces. They stay in their containers for the next daemon, which may run in this process.
func (h *Wiring) Close() { h.releaseAll(true) }

func (h *Wiring) releaseAll(stay bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range h.taps {
		h.release(id, stay)
	}
}

// Remove removes the interfaces that a daemon has left when it ended.
func Remove(ctx context.Context, left []runtime.Attachment) (err error) {
	h := &Wiring{children: newChildren(inside)}
	for _, a := range left {
		if a.Addresses = nil; isGone(a.Target) {
			continue
		}
		tap, _, failed := h.makeTap(ctx, a)
		if failed == nil {
			failed = tap.close(false)
		}
		if failed != nil {
			err = errors.Join(err, fmt.Errorf("remove the interface of %s: %w", a.Target, failed))
		}
	}
	return err
}
