package netlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

var (
	// ErrHostNamespace reports a target that is the host's own network namespace.
	//
	//lint:ignore ST1005 scripts look for these two lines, as Weave Net wrote them
	ErrHostNamespace = errors.New("Container is running in the host network namespace, and therefore cannot be\n" +
		"connected to weave - perhaps the container was started with --net=host")
	// ErrNoBridge reports that the bridge is not there; the error's text says which.
	ErrNoBridge = errors.New("did you launch weave?")
	// ErrNoTarget reports a target that does not exist, or does not any more.
	ErrNoTarget = errors.New("cannot find the container")
	// ErrTorn reports that an interface with open sockets has been removed. The daemon must restart.
	ErrTorn = netns.ErrTorn
	// ErrForeign reports an interface in our place that we did not make.
	ErrForeign = errors.New("interface exists and is not ours")
)

// Config says what the host's side looks like.
type Config struct {
	Bridge      string           // name of the bridge; "" is "weave"
	MAC         net.HardwareAddr // the bridge's: the peer's name; nil leaves it to the kernel
	MTU         int              // bytes, of the bridge and of attachments that do not say; 0 is runtime.DefaultMTU
	Uplink      string           // name of the uplink TAP, joined by Reconcile and removed by Reset; "" until AddUplink
	PolicyFlows uint32           // how many flows of a family a policy's table remembers; 0: 262,144
	Namespace   string           // path of the network namespace that is the host; "" is the process's
	Tunnels     string           // path of a file that keeps WireGuard's network namespace, see WireGuard; "": there is none
	Segments    string           // path of files that keep those of segments, see OpenSegment, with a * for the number; "": there are none
}

// Host is the daemon's network namespace, or that of a segment. The embedded parts have their own locks, which are taken after mu.
type Host struct {
	*firewall.Firewall // the packet filter
	*fastdp.Devices    // the kernel path and its encryption

	cfg Config
	log *slog.Logger
	ns  *namespace
	mtu atomic.Int64 // bytes; Config.MTU until SetMTU

	segment uint16 // 0 for the host itself
	parent  *Host  // of a segment

	mu       sync.Mutex // serializes changes of interfaces and guards the fields below
	uplink   string
	service  netip.Addr   // invalid until EnsureService
	services []netip.Addr // service addresses that the bridge should have
	bound    bool         // see EnsureService
	direct   bool         // attachments have no bridge, see Inside
	exposed  []runtime.Exposure
	segments map[uint16]*Host
}

// Open opens the host's namespace. It changes nothing. log may be nil.
func Open(cfg Config, log *slog.Logger) (*Host, error) {
	cfg.Bridge = cmp.Or(cfg.Bridge, "weave")
	cfg.MTU = cmp.Or(cfg.MTU, runtime.DefaultMTU)
	cfg.Namespace = cmp.Or(cfg.Namespace, "/proc/self/ns/net")
	if cfg.MAC != nil && len(cfg.MAC) != 6 {
		return nil, fmt.Errorf("open host: mac %v has not six bytes", cfg.MAC)
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s, err := openNamespace(cfg.Namespace)
	if err != nil {
		return nil, fmt.Errorf("open host's network namespace: %w (CAP_SYS_ADMIN and CAP_NET_ADMIN are needed)", err)
	}
	h := &Host{cfg: cfg, log: log, ns: s, uplink: cfg.Uplink, segments: map[uint16]*Host{}}
	h.Firewall = firewall.New(s.NS, cfg.Bridge, cfg.PolicyFlows, log)
	h.Devices = fastdp.New(s.NS, cfg.Bridge, cfg.Tunnels, h.MTU, log)
	h.mtu.Store(int64(cfg.MTU))
	return h, nil
}

// Close gives up the namespace's descriptors. No interface is touched.
func (h *Host) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ns.Close()
}

// Resolve finds the namespace that target names: a path, a name under /run/netns, or a pid. The host's own is refused with
// ErrHostNamespace, one that does not exist with ErrNoTarget.
func (h *Host) Resolve(target string) (runtime.Target, error) {
	t, err := Resolve(target)
	if err != nil {
		return t, err
	}
	return t, h.refuseHost(t)
}

func (h *Host) refuseHost(t runtime.Target) error {
	if t.ID == h.ns.ID || h.parent != nil && t.ID == h.parent.ns.ID {
		return ErrHostNamespace
	}
	return nil
}

// EnsureBridge makes the bridge, or adopts one of its name, and sets its MAC, MTU, sysctls and state. Idempotent.
func (h *Host) EnsureBridge() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ensureBridge(context.Background())
}

func (h *Host) ensureBridge(ctx context.Context) error {
	seen, err := h.bridge()
	if err != nil {
		return fmt.Errorf("ensure bridge: %w", err)
	}
	want := runtime.Bridge{Name: h.cfg.Bridge, MTU: h.MTU()}
	copy(want.MAC[:], h.cfg.MAC)
	steps := runtime.Diff(runtime.Want{Bridge: want}, runtime.State{Bridge: seen})
	if _, err := h.perform(ctx, steps, nil, nil); err != nil {
		return fmt.Errorf("ensure bridge %s: %w", h.cfg.Bridge, err)
	}
	return nil
}

// AddUplink makes the interface a port of the bridge and sets it up. Idempotent.
func (h *Host) AddUplink(name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.uplink = name
	return h.addUplink(context.Background())
}

func (h *Host) addUplink(ctx context.Context) error {
	if err := h.needBridge(); err != nil {
		return fmt.Errorf("add uplink: %w", err)
	}
	link, err := h.ns.LinkByName(h.uplink)
	if err != nil {
		return fmt.Errorf("add uplink %s: %w", h.uplink, err)
	}
	master, err := h.master(link)
	if err != nil {
		return fmt.Errorf("add uplink %s: %w", h.uplink, err)
	}
	a := link.Attrs()
	want := runtime.Want{Uplink: runtime.Uplink{Name: h.uplink}}
	want.Bridge.Name = h.cfg.Bridge
	state := runtime.State{Uplink: runtime.Uplink{Present: true, Name: h.uplink, Up: netns.IsUp(a), Master: master, MTU: a.MTU}}
	if state.Bridge, err = h.bridge(); err != nil {
		return err
	}
	want.Bridge.MTU = state.Bridge.MTU
	if _, err := h.perform(ctx, runtime.Diff(want, state), nil, nil); err != nil {
		return fmt.Errorf("add uplink %s: %w", h.uplink, err)
	}
	return nil
}

// WatchRules repairs the rules of the packet filter and of the kernel path whenever another program changes them, see Firewall.Watch.
func (h *Host) WatchRules(ctx context.Context) error { return h.Watch(ctx, h.repairAllRules) }

func (h *Host) repairAllRules() error { return errors.Join(h.RepairRules(), h.RepairFastRules()) }

// Reset removes the bridge, the uplink, and every interface of ours with its other end in the containers, and nothing
// else. It goes on after an error and returns all of them. The multicast filter goes from the namespaces that a process is
// in or that have a name under /run/netns; in others it stays, and does nothing without its interface.
func (h *Host) Reset() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	links, err := netns.Retry(h.ns.LinkList)
	if err != nil {
		return fmt.Errorf("reset: list interfaces: %w", err)
	}
	links = slices.DeleteFunc(links, func(l vnl.Link) bool { return !h.owns(l) })
	h.resetFilters(links)
	h.RemoveFast()
	h.ResetRules()
	h.exposed, h.services = nil, nil
	errs := []error{h.resetSegments()}
	for _, l := range links {
		if l.Type() == "bridge" {
			errs = append(errs, h.setServiceRules(l, true))
		}
	}
	for _, l := range links {
		if err := h.ns.LinkDel(l); err != nil && !netns.IsGone(err) {
			errs = append(errs, fmt.Errorf("reset: remove %s: %w", l.Attrs().Name, err))
		}
	}
	return errors.Join(errs...)
}

// ours tells whether an interface is this host's: the bridge, the uplink, or one with our prefix that is no port of
// another bridge, which would be another daemon's.
func (h *Host) owns(l vnl.Link) bool {
	name := l.Attrs().Name
	switch l.Type() {
	case "bridge":
		return name == h.cfg.Bridge
	case "tuntap":
		return name == h.uplink
	case "veth":
		master, err := h.master(l)
		return err == nil && strings.HasPrefix(name, runtime.HostPrefix) && (master == "" || master == h.cfg.Bridge)
	}
	return false
}

// bridge shows the bridge; an interface of its name that is none is an error.
func (h *Host) bridge() (runtime.Bridge, error) {
	link, err := h.ns.LinkByName(h.cfg.Bridge)
	if netns.IsGone(err) {
		return runtime.Bridge{}, nil
	}
	if err != nil {
		return runtime.Bridge{}, fmt.Errorf("look for bridge %s: %w", h.cfg.Bridge, err)
	}
	if link.Type() != "bridge" {
		return runtime.Bridge{}, fmt.Errorf("%w: %s is a %s and no bridge; remove it (ip link delete %[2]s) or choose another name for the bridge",
			ErrForeign, h.cfg.Bridge, link.Type())
	}
	a := link.Attrs()
	b := runtime.Bridge{Present: true, Name: h.cfg.Bridge, Up: netns.IsUp(a), MTU: a.MTU}
	copy(b.MAC[:], a.HardwareAddr)
	return b, nil
}

func (h *Host) needBridge() error {
	b, err := h.bridge()
	if err == nil && !b.Present {
		err = fmt.Errorf("bridge %q not present; %w", h.cfg.Bridge, ErrNoBridge)
	}
	return err
}

// master is the name of the interface that link is a port of, "" if none.
func (h *Host) master(link vnl.Link) (string, error) {
	index := link.Attrs().MasterIndex
	if index == 0 {
		return "", nil
	}
	m, err := h.ns.LinkByIndex(index)
	if netns.IsGone(err) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("look for the bridge of %s: %w", link.Attrs().Name, err)
	}
	return m.Attrs().Name, nil
}

// resetFilters takes the filter from every namespace that one of the host's links leads to, as far as it can be found. The
// host's end has the namespace's inode in its name, but no way to it.
func (h *Host) resetFilters(links []vnl.Link) {
	left := map[string]bool{}
	for _, l := range links {
		if name := l.Attrs().Name; l.Type() == "veth" && strings.HasPrefix(name, runtime.HostPrefix) {
			left[name] = true
		}
	}
	for _, pattern := range []string{"/run/netns/*", "/var/run/netns/*", "/proc/[0-9]*/ns/net"} {
		paths, _ := filepath.Glob(pattern) // the pattern is right: there is no other error
		for _, path := range paths {
			if len(left) == 0 {
				return
			}
			id, err := netns.Stat(path)
			name := runtime.HostVeth(id)
			if err != nil || !left[name] {
				continue
			}
			delete(left, name)
			if err := h.resetFilter(path); err != nil {
				h.log.Warn("cannot remove the multicast filter", "in", path, "err", err)
			}
		}
	}
}

// resetFilter takes the filter from one namespace, if the interface in it is ours.
func (h *Host) resetFilter(path string) error {
	inside, err := h.enter(runtime.Target{Text: path, Path: path})
	if err != nil {
		return err
	}
	defer inside.Close()
	seen, err := h.observe(inside)
	if err != nil || !seen.Present {
		return err
	}
	if len(seen.Resolvers) > 0 {
		err = firewall.RedirectDNS(inside.NS, nil, nil)
	}
	if seen.Filter.On {
		err = errors.Join(err, firewall.SetFilter(inside.NS, inside.inner, inside.mtu, runtime.Filter{}))
	}
	return err
}
