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
	"syscall"

	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/flowcache"
	"weave.example/weave/runtime/netlink/netns"
)

var (
	// ErrHostNamespace reports a target that is the host's own network namespace.
	//
	//lint:ignore ST1005 scripts look for these two lines, as Weave Net wrote them
	ErrHostNamespace = errors.New("Container is running in the host network namespace, and therefore cannot be\n" +
		"connected to weave - perhaps the container was started with --net=host")
	// ErrNoBridge reports that the bridge is missing. The wrapping error names it.
	ErrNoBridge = errors.New("did you launch weave?")
	// ErrNoTarget reports a target that does not exist.
	ErrNoTarget = errors.New("cannot find the container")
	// ErrTorn reports that an interface with open sockets has been removed. The daemon must restart.
	ErrTorn = netns.ErrTorn
	// ErrForeign reports an interface that has one of weave's names but was not created by weave.
	ErrForeign = errors.New("interface exists and is not ours")
)

// Config configures a Host.
type Config struct {
	Bridge      string           // name of the bridge; "" is "weave"
	MAC         net.HardwareAddr // of the bridge, equal to the peer's name; nil lets the kernel choose
	MTU         int              // of the bridge, and the default for attachments; 0 is runtime.DefaultMTU
	Uplink      string           // name of the uplink TAP, joined by Reconcile and removed by Reset; "" until AddUplink
	PolicyFlows uint32           // flows of each IP version that a policy remembers; 0 is 262,144
	Namespace   string           // path of the host's network namespace; "" is the process's
	Tunnels     string           // mount point for WireGuard's network namespace, or ""
	Segments    string           // mount point for the namespaces of segments, with * for the number, or ""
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

	// mu serializes changes of interfaces and guards the fields below. Only Reconcile shares it, among repairs of different namespaces.
	mu          sync.RWMutex
	uplink      string
	service     netip.Addr   // invalid until EnsureService
	services    []netip.Addr // service addresses that the bridge should have
	bound       bool         // see EnsureService
	direct      bool         // attachments have no bridge, see UpdateInside
	exposed     []runtime.Exposure
	sites       []hostSite
	sitesFail   bool                // a route to a site is not as wanted
	underlay    func() []netip.Addr // see RouteSites
	segments    map[uint16]*Host
	flows       flows
	observation observation
}

// Open opens the host's namespace. It changes nothing. log may be nil.
func Open(cfg Config, log *slog.Logger) (*Host, error) {
	cfg.Bridge = cmp.Or(cfg.Bridge, "weave")
	cfg.MTU = cmp.Or(cfg.MTU, runtime.DefaultMTU)
	cfg.Namespace = cmp.Or(cfg.Namespace, "/proc/self/ns/net")
	if cfg.MAC != nil && len(cfg.MAC) != 6 {
		return nil, fmt.Errorf("open host: MAC address %v must have six bytes", cfg.MAC)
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

// Outdated reports whether the namespace has objects of a daemon that this program cannot take over from. That daemon's other objects,
// such as the rules in its containers, would stay in force.
func (h *Host) Outdated() bool {
	return fastdp.CachesRoutes(h.ns.NS, h.cfg.Bridge) || flowcache.HasFilter(h.ns.NS)
}

// Close closes the namespace's descriptors. It touches no interface. All other calls, including the watches, must have returned.
func (h *Host) Close() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.observation.stop()
	h.flows.close()
	h.Retrack()
	h.ForgetGuards()
	h.ns.Close()
}

// Resolve is like the function Resolve, but returns ErrHostNamespace for the host's own namespace.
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

// Checkpoint returns a function that gives the bridge its present MAC address, MTU, state and service addresses again, or removes it if
// there is none now. That function also removes the kernel path and the rules, unless containers or the bridge's addresses may need them.
func (h *Host) Checkpoint() (undo func() error, err error) {
	was, err := h.bridge()
	if err != nil {
		return nil, err
	}
	var services []netip.Addr
	if was.Present {
		if services, err = h.ServiceAddresses(); err != nil {
			return nil, err
		}
	}
	return func() error {
		err := h.revert(was, services)
		if was.Present && was.MTU != h.MTU() {
			err = errors.Join(err, h.SetMTU(was.MTU))
		}
		return err
	}, nil
}

func (h *Host) revert(was runtime.Bridge, services []netip.Addr) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if netns.IsGone(err) {
		return nil
	} else if err != nil {
		return err
	}
	var errs []error
	for _, a := range h.services {
		if !slices.Contains(services, a) {
			errs = append(errs, h.ns.AddrDel(bridge, &vnl.Addr{IPNet: netns.IPNet(netns.Single(a))}))
		}
	}
	if len(services) == 0 {
		errs = append(errs, h.setServiceRules(bridge, true))
	}
	if h.unused(bridge) {
		h.RemoveFast()
		h.ResetRules()
	}
	if !was.Present {
		return errors.Join(append(errs, h.ns.LinkDel(bridge))...)
	}
	if macOf(bridge) != was.MAC {
		errs = append(errs, h.ns.LinkSetHardwareAddr(bridge, was.MAC[:]))
		for _, a := range services { // containers have been told the other address
			_ = h.ns.Send(bridge.Attrs().Index, runtime.Announcement(was.MAC, a))
		}
	}
	if !was.Up {
		errs = append(errs, h.ns.LinkSetDown(bridge))
	}
	return errors.Join(errs...)
}

// unused reports whether the bridge is known to have no containers, segments or addresses.
func (h *Host) unused(bridge vnl.Link) bool {
	links, errLinks := netns.Retry(h.ns.LinkList)
	addrs, errAddrs := netns.Retry(func() ([]vnl.Addr, error) { return h.ns.AddrList(bridge, vnl.FAMILY_ALL) })
	segments, errSegments := h.SegmentsLeft()
	return errors.Join(errLinks, errAddrs, errSegments) == nil && len(segments) == 0 &&
		!slices.ContainsFunc(addrs, func(a vnl.Addr) bool { return a.IP.To4() != nil || !a.IP.IsLinkLocalUnicast() }) &&
		!slices.ContainsFunc(links, func(l vnl.Link) bool { return l.Type() == "veth" && h.owns(l) })
}

// EnsureBridge creates or adopts the bridge, sets its MAC address, MTU and sysctls, and sets it up. It is idempotent.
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

// AddUplink makes an interface a port of the bridge and sets it up. It is idempotent.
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

// UnlessUnfiltered returns the error of a watch of rules, or nil if the kernel has no packet filter and so no rules to watch.
func UnlessUnfiltered(err error) error {
	if errors.Is(err, syscall.EPROTONOSUPPORT) {
		return nil
	}
	return err
}

func (h *Host) repairAllRules() error {
	err := errors.Join(h.RepairRules(), h.RepairFastRules())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.updateFlows()
	return err
}

// Reset removes the bridge, the uplink, the containers' veths, the segments, the kernel path and all rules. It continues after errors and
// joins them. It removes the multicast filter from the namespaces that have a process or a name under /run/netns. Elsewhere the filter
// stays, and has no effect without its interface.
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
	h.exposed, h.services, h.sites = nil, nil, nil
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

// owns reports whether an interface belongs to this Host: the bridge, the uplink, or a veth with weave's prefix. A veth on another bridge
// belongs to another daemon.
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

// bridge returns the state of the bridge. It returns ErrForeign if the interface of that name is not a bridge.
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
	return runtime.Bridge{Present: true, Name: h.cfg.Bridge, Up: netns.IsUp(link.Attrs()), MTU: link.Attrs().MTU, MAC: macOf(link)}, nil
}

func (h *Host) needBridge() error {
	b, err := h.bridge()
	if err == nil && !b.Present {
		err = fmt.Errorf("bridge %q not present; %w", h.cfg.Bridge, ErrNoBridge)
	}
	return err
}

// master returns the name of the interface that link is a port of, or "".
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

// resetFilters removes the filters from the namespaces that the links lead to. A port's name contains the namespace's inode but no path, so
// it has to search for them.
func (h *Host) resetFilters(links []vnl.Link) {
	left := map[string]bool{}
	for _, l := range links {
		if name := l.Attrs().Name; l.Type() == "veth" && strings.HasPrefix(name, runtime.HostPrefix) {
			left[name] = true
		}
	}
	for _, pattern := range []string{"/run/netns/*", "/var/run/netns/*", "/proc/[0-9]*/ns/net"} {
		paths, _ := filepath.Glob(pattern) // Glob fails only for a bad pattern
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

// resetFilter removes the multicast filter and the rules for DNS from a namespace that has weave's interface.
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
	if seen.QueryRoute {
		err = inside.routeQueries(false)
	}
	if seen.Filter.On {
		err = errors.Join(err, firewall.SetFilter(inside.NS, inside.inner, inside.mtu, runtime.Filter{}))
	}
	return err
}
