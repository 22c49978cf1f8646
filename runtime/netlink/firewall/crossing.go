package firewall

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"time"

	vnl "github.com/vishvananda/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/inetsum"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

const (
	crossingTries = 10
	crossingWait  = 150 * time.Millisecond // for each; a new port may not forward at once
)

// A trialPort is a TAP device on a bridge.
type trialPort struct {
	*os.File
	station []byte // the MAC address that the bridge sends there
}

// Dropped sends packets across a bridge, as two containers in each of the subnets would. It returns the subnets whose packets do not
// arrive. It uses two ports of its own, which end with the call or the process. No container and no other host sees the packets.
func Dropped(ctx context.Context, ns *netns.NS, bridge string, subnets []netip.Prefix) (dropped []string, err error) {
	master, err := ns.LinkByName(bridge)
	if err != nil {
		return nil, fmt.Errorf("look for %s: %w", bridge, err)
	}
	var ports [2]trialPort
	for i := range ports {
		if ports[i], err = openPort(ns, master); err != nil {
			return nil, fmt.Errorf("add a port to %s: %w", bridge, err)
		}
		defer ports[i].Close()
	}
	for _, subnet := range subnets {
		arrived, err := crosses(ctx, ports[0], ports[1], subnet)
		if err != nil {
			return nil, fmt.Errorf("send across %s: %w", bridge, err)
		}
		if !arrived {
			dropped = append(dropped, subnet.String())
		}
	}
	return dropped, nil
}

func openPort(ns *netns.NS, bridge vnl.Link) (trialPort, error) {
	request, _ := unix.NewIfreq(runtime.HostPrefix + "-try%d") // the name fits
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	port := trialPort{station: []byte{2, 0, 0, 0, 0, 0}} // locally administered
	_, _ = rand.Read(port.station[1:])                   // never fails
	err := ns.Do(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		if err != nil {
			return err
		}
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request) // before the runtime polls it
		port.File = os.NewFile(uintptr(fd), "tap")
		return err
	})
	if err == nil {
		err = plugPort(ns, request.Name(), bridge, port.station)
	}
	if err != nil {
		port.Close() // safe on a nil file
	}
	return port, err
}

func plugPort(ns *netns.NS, name string, bridge vnl.Link, station []byte) error {
	link, err := ns.LinkByName(name)
	if err != nil {
		return err
	}
	_ = ns.SetSysctl("net/ipv6/conf/"+name+"/disable_ipv6", "1") // the kernel may lack IPv6
	entry := &vnl.Neigh{LinkIndex: link.Attrs().Index, Family: unix.AF_BRIDGE, State: vnl.NUD_NOARP, Flags: vnl.NTF_MASTER, HardwareAddr: station}
	return errors.Join(ns.LinkSetMTU(link, bridge.Attrs().MTU), ns.LinkSetMaster(link, bridge), ns.LinkSetUp(link), ns.NeighSet(entry))
}

// crosses reports whether a packet from a subnet gets from one port to the other. It sends a datagram to the ports of DHCP, which every
// policy lets pass. The last tries also send one within the subnet, for a firewall that accepts nothing else.
func crosses(ctx context.Context, in, out trialPort, subnet netip.Prefix) (bool, error) {
	from := netipx.PrefixLastIP(subnet).Prev()
	client := netip.AddrPortFrom(from, 68)
	server := netip.MustParseAddrPort("255.255.255.255:67")
	if from.Is6() {
		client = netip.AddrPortFrom(from, 546)
		server = netip.MustParseAddrPort("[ff02::1:2]:547")
	}
	header := slices.Concat(out.station, in.station, nft.U16(familyOf(from).etherType))
	packets := [][]byte{emptyDatagram(client, server)}
	for try := range crossingTries {
		if try == crossingTries-2 {
			packets = append(packets, emptyDatagram(client, netip.AddrPortFrom(from.Prev(), server.Port())))
		}
		for _, packet := range packets {
			if _, err := in.Write(slices.Concat(header, packet)); err != nil {
				return false, err
			}
		}
		if arrived, err := arrives(out, header); arrived || err != nil || ctx.Err() != nil {
			return arrived, errors.Join(err, ctx.Err())
		}
	}
	return false, nil
}

// arrives waits for a frame with an Ethernet header. It skips the network's floods.
func arrives(port trialPort, header []byte) (bool, error) {
	if err := port.SetReadDeadline(time.Now().Add(crossingWait)); err != nil {
		return false, err
	}
	for frame := make([]byte, len(header)); ; { // the kernel cuts each frame to this length
		n, err := port.Read(frame)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return false, nil
		case err != nil:
			return false, err
		case bytes.Equal(frame[:n], header):
			return true, nil
		}
	}
}

// emptyDatagram returns an IP packet with a UDP header (RFC 768).
func emptyDatagram(from, to netip.AddrPort) []byte {
	const udpLen, hopLimit = 8, 64
	ends := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice())
	udp := slices.Concat(nft.U16(from.Port()), nft.U16(to.Port()), nft.U16(udpLen), nft.U16(0))
	binary.BigEndian.PutUint16(udp[6:], inetsum.NonZero(0, slices.Concat(ends, []byte{0, unix.IPPROTO_UDP, 0, udpLen}, udp)))
	ip := slices.Concat([]byte{0x60, 0, 0, 0, 0, udpLen, unix.IPPROTO_UDP, hopLimit}, ends)
	if from.Addr().Is4() {
		ip = slices.Concat([]byte{0x45, 0, 0, 20 + udpLen, 0, 0, 0, 0, hopLimit, unix.IPPROTO_UDP, 0, 0}, ends)
		binary.BigEndian.PutUint16(ip[10:], inetsum.Checksum(0, ip))
	}
	return append(ip, udp...)
}
