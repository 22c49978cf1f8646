package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"
	"unsafe"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/netlink/netns"
)

const (
	oldUplink     = "vethwe-bridge" // the bridge's port for Weave Net
	oldCapture    = "vethwe-pcap"   // its other end, if the router reads frames from a packet socket
	hostNamespace = "/proc/self/ns/net"
)

// A station is an interface with addresses on the bridge: a container's, or the bridge itself.
type station struct {
	port      vnl.Link // the host's end; nil for the bridge
	link      vnl.Link
	ns        *netns.NS
	path      string         // of ns
	addresses []netip.Prefix // IPv4
	multicast bool           // it has the route for multicast
}

// stations keep their namespaces alive until close.
type stations []station

// findStations returns the stations whose namespace has a name or a process. The bridge is the first. Without a bridge there are none.
func findStations() (all stations, err error) {
	bridge, err := vnl.LinkByName(config.BridgeName)
	if netns.IsGone(err) {
		return nil, nil
	}
	links, listErr := netns.Retry(vnl.LinkList)
	if err = errors.Join(err, listErr); err != nil {
		return nil, fmt.Errorf("list interfaces: %w", err)
	}
	host, err := openStation(hostNamespace, bridge.Attrs().Index)
	if err != nil {
		return nil, fmt.Errorf("inspect the bridge: %w", err)
	}
	all = stations{host}
	ports := map[int][]vnl.Link{} // by the namespace of their other end
	for _, l := range links {
		if a := l.Attrs(); a.MasterIndex == bridge.Attrs().Index && l.Type() == "veth" && a.NetNsID >= 0 {
			ports[a.NetNsID] = append(ports[a.NetNsID], l)
		}
	}
	for _, pattern := range []string{"/run/netns/*", "/run/docker/netns/*", "/proc/[0-9]*/ns/net"} {
		paths, _ := filepath.Glob(pattern) // Glob fails only for a bad pattern
		for i := 0; i < len(paths) && len(ports) > 0; i++ {
			id := namespaceID(paths[i])
			for _, port := range ports[id] {
				if s, err := openStation(paths[i], port.Attrs().ParentIndex); err == nil { // else the process has ended
					s.port = port
					all = append(all, s)
					delete(ports, id)
				}
			}
		}
	}
	return all, nil
}

// namespaceID returns the number by which the host's interfaces refer to a namespace, or -1.
func namespaceID(path string) int {
	f, err := os.Open(path)
	if err != nil {
		return -1
	}
	defer f.Close()
	if id, err := vnl.GetNetNsIdByFd(int(f.Fd())); err == nil {
		return id
	}
	return -1
}

func openStation(path string, index int) (s station, err error) {
	if s.ns, err = netns.Open(path); err != nil {
		return s, err
	}
	defer func() {
		if err != nil {
			s.ns.Close()
		}
	}()
	if s.link, err = s.ns.LinkByIndex(index); err != nil {
		return s, err
	}
	addrs, err := netns.Retry(func() ([]vnl.Addr, error) { return s.ns.AddrList(s.link, vnl.FAMILY_V4) })
	for _, a := range addrs {
		if p, ok := netns.Prefix(a.IPNet); ok && !runtime.ServiceRange().Contains(p.Addr()) {
			s.addresses = append(s.addresses, p)
		}
	}
	routes, routesErr := netns.Retry(func() ([]vnl.Route, error) { return s.ns.RouteList(s.link, vnl.FAMILY_V4) })
	s.path, s.multicast = path, slices.ContainsFunc(routes, func(r vnl.Route) bool { p, _ := netns.Prefix(r.Dst); return p == runtime.Multicast() })
	return s, errors.Join(err, routesErr)
}

func (all stations) close() {
	for _, s := range all {
		s.ns.Close()
	}
}

// of returns the stations in the namespace that a container has to itself.
func (all stations) of(c runtime.Container) stations {
	id, err := netns.Stat(fmt.Sprintf("/proc/%d/ns/net", c.PID))
	return slices.DeleteFunc(slices.Clone(all), func(s station) bool { return err != nil || c.Shares() || s.port == nil || s.ns.ID != id })
}

// exposed returns the addresses of the bridge.
func (all stations) exposed() []netip.Prefix {
	if len(all) == 0 {
		return nil
	}
	return all[0].addresses
}

func (s station) mac() runtime.MAC { return runtime.MAC(s.link.Attrs().HardwareAddr) }

// endpoint returns the container's membership in a network of Docker for which the station exists, whichever driver has named its port.
func (s station) endpoint(c runtime.Container) (runtime.Endpoint, bool) {
	for _, e := range c.Endpoints {
		if name := s.port.Attrs().Name; name == oldLeasedPort(e) || name == leasedPort(e) {
			return e, true
		}
	}
	return runtime.Endpoint{}, false
}

func oldLeasedPort(e runtime.Endpoint) string { return fmt.Sprintf("vethwl%.9s", e.ID) }

func leasedPort(e runtime.Endpoint) string {
	_, port := runtime.Lease{ID: e.ID}.Names()
	return port
}

// rename renames the station's port. Before Linux 6.2 the port must be down for that moment.
func (s station) rename(name string) error {
	if s.port.Attrs().Name == name {
		return vnl.LinkSetUp(s.port)
	}
	err := vnl.LinkSetName(s.port, name)
	if errors.Is(err, unix.EBUSY) {
		err = errors.Join(vnl.LinkSetDown(s.port), vnl.LinkSetName(s.port, name))
	}
	return errors.Join(err, vnl.LinkSetUp(s.port))
}

// fit lowers the MTU of all stations to weave's, without which TCP would stall. It also turns on the offloads that Weave Net has turned off.
func (all stations) fit(mtu int) error {
	var errs []error
	for _, s := range all {
		err := s.ns.Do(func() error { return offloadChecksums(s.link.Attrs().Name, true) })
		if s.port != nil && s.link.Attrs().MTU > mtu {
			err = errors.Join(err, vnl.LinkSetMTU(s.port, mtu), s.ns.LinkSetMTU(s.link, mtu))
		}
		if err != nil && !netns.IsGone(err) {
			errs = append(errs, fmt.Errorf("adjust the interface with %v: %w", s.addresses, err))
		}
	}
	return errors.Join(errs...)
}

// announce tells the switches of both networks where the stations are now. It repeats that for some seconds, because Weave Net
// ignores a station at a new place until it has noticed the change of its peers.
func (all stations) announce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	wait.Until(ctx, time.Duration(50+len(all))*time.Millisecond, func() bool {
		for _, s := range all {
			for _, p := range s.addresses {
				_ = s.ns.Send(s.link.Attrs().Index, runtime.Announcement(s.mac(), p.Addr())) // the container may have ended
			}
		}
		return false
	})
}

// strip removes the addresses that only weave maintains: those of its name server, and those in its IPv6 range.
func (all stations) strip(v6 netip.Prefix) (err error) {
	for _, s := range all {
		addrs, _ := netns.Retry(func() ([]vnl.Addr, error) { return s.ns.AddrList(s.link, vnl.FAMILY_ALL) }) // the container may have ended
		for _, a := range addrs {
			if p, _ := netns.Prefix(a.IPNet); v6.Contains(p.Addr()) || runtime.ServiceRange().Contains(p.Addr()) {
				err = errors.Join(err, s.ns.AddrDel(s.link, &a))
			}
		}
	}
	return err
}

// uplinked reports whether Weave Net's uplink is a port of a bridge.
func uplinked() bool {
	l, err := vnl.LinkByName(oldUplink)
	return err == nil && l.Attrs().MasterIndex != 0
}

// unplug takes the uplink of a router that has ended off the bridge, and frees the port of its kernel path. The router undoes both when it
// starts.
func unplug() error {
	l, err := vnl.LinkByName(oldUplink)
	if err == nil {
		err = vnl.LinkSetNoMaster(l)
	}
	if err != nil && !netns.IsGone(err) {
		return fmt.Errorf("take %s off the bridge: %w", oldUplink, err)
	}
	return freeTunnel()
}

// removeDevices removes Weave Net's uplink and what is behind it.
func removeDevices() error {
	return errors.Join(freeTunnel(), removeDatapath(), netlink.RemoveLink(hostNamespace, oldUplink))
}

// captures reports whether the router reads frames from a packet socket, and so has no fastdp.
func captures() bool { return netlink.HasLink(oldCapture) }

// finishFrames makes the kernel segment and checksum the frames for a router that captures them. Containers can then keep their offloads.
func finishFrames() error {
	if !captures() {
		return nil
	}
	return offloadChecksums(oldUplink, false)
}

// offloadChecksums is `ethtool -K NAME tx on` or off, in the calling thread's namespace.
func offloadChecksums(name string, on bool) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	request := struct { // struct ifreq
		name  [unix.IFNAMSIZ]byte
		value *[2]uint32 // struct ethtool_value
		_     [16]byte
	}{value: &[2]uint32{unix.ETHTOOL_STXCSUM}}
	if copy(request.name[:], name); on {
		request.value[1] = 1
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCETHTOOL, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return fmt.Errorf("set the offloads of %s: %w", name, errno)
	}
	return nil
}
