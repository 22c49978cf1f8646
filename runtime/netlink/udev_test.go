package netlink

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
)

// persistentMAC returns the address that udev gives a device on all hosts with one machine ID.
func persistentMAC(name string) net.HardwareAddr {
	return binary.BigEndian.AppendUint32([]byte{2, 1}, crc32.ChecksumIEEE([]byte(name)))
}

// udev replaces the MAC addresses that the kernel has chosen in a namespace, as MACAddressPolicy=persistent does.
func udev(t *testing.T, s *namespace) {
	t.Helper()
	var sysfs int
	must(t, s.Do(func() error { // sysfs shows the devices of the thread that mounts it
		config, err := unix.Fsopen("sysfs", unix.FSOPEN_CLOEXEC)
		if err != nil {
			return err
		}
		defer unix.Close(config)
		if err = unix.FsconfigCreate(config); err == nil {
			sysfs, err = unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
		}
		return err
	}))
	defer unix.Close(sysfs)
	for _, name := range links(t, s) {
		origin, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/class/net/%s/addr_assign_type", sysfs, name))
		must(t, err)
		if string(origin) == "1\n" && name != "eth0" { // NET_ADDR_RANDOM; eth0 stands for a network card
			setMAC(t, s, name, persistentMAC(name))
		}
	}
}

func setMAC(t *testing.T, s *namespace, name string, mac net.HardwareAddr) {
	t.Helper()
	link, err := s.LinkByName(name)
	must(t, err)
	must(t, s.LinkSetHardwareAddr(link, mac))
}

// Heartbeats and knocks work whatever udev or another program does to the addresses of the VXLAN devices.
func TestFastUnderUdev(t *testing.T) {
	device := fastdp.DeviceNames("weave")[fastdp.TunnelIPv4]
	for name, change := range map[string]func(*testing.T, *side){
		"created": func(*testing.T, *side) {},
		"changed and restored": func(t *testing.T, s *side) {
			setMAC(t, s.ns, device, persistentMAC(device))
			bridge, err := s.ns.LinkByName("weave")
			must(t, err)
			_, err = s.RestoreFast(bridge)
			must(t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := pair(t)
			peer := runtime.MAC{2, 0, 0, 2, 0, 1}
			setMAC(t, s[1].ns, "weave", peer[:])
			for _, at := range s {
				change(t, at)
				udev(t, at.ns)
			}
			addrs := onPath(t, s, false)
			must(t, s[0].fast.Heartbeat([]byte("beat")))
			nextHeartbeat(t, s[1].fast)
			if !answers(t, s[0].fast, addrs[1], peer) {
				t.Error("the peer's kernel does not answer a knock")
			}
		})
	}
}

// answers reports whether the kernel of a peer answers a knock.
func answers(t *testing.T, f *fastdp.Path, at netip.Addr, peer runtime.MAC) bool {
	t.Helper()
	var got []runtime.MAC
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for end := time.Now().Add(timeout); !slices.Contains(got, peer) && time.Now().Before(end); <-look.C {
		must(t, f.Knock(at, peer, []netip.Addr{at}))
		must(t, f.Answers(func(bridge [6]byte) { got = append(got, bridge) }))
	}
	return slices.Contains(got, peer)
}

// udev leaves alone the other addresses that weave relies on: the bridge's, and that of a veth's end that waits on the host for an engine.
func TestAddressesUnderUdev(t *testing.T) {
	h := host(t)
	mac := runtime.MAC{2, 0, 0, 3, 0, 1}
	must(t, h.createVeth(runtime.Step{Link: "port", Peer: "free", MAC: mac, MTU: h.MTU()}, h.ns))
	udev(t, h.ns)
	for name, want := range map[string]net.HardwareAddr{"weave": bridgeMAC, "free": mac[:]} {
		link, err := h.ns.LinkByName(name)
		must(t, err)
		if got := link.Attrs().HardwareAddr; !slices.Equal(got, want) {
			t.Errorf("%s has the address %v; want %v", name, got, want)
		}
	}
}

// A host is outdated with a VXLAN device that caches routes, and not with its own.
func TestOutdatedByDevice(t *testing.T) {
	s := pair(t)[0]
	if s.Outdated() {
		t.Error("a host with its own device is outdated")
	}
	link, err := s.ns.LinkByName(fastdp.DeviceNames("weave")[fastdp.TunnelIPv4])
	must(t, err)
	s.fast.Close()
	must(t, s.ns.LinkDel(link))
	must(t, s.ns.LinkAdd(&vnl.Vxlan{Name: link.Attrs().Name, VxlanId: 1, Port: fastPort}))
	if !s.Outdated() {
		t.Error("a host with a device that caches routes is not outdated")
	}
}
