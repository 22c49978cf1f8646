package weavenet

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/inetsum"
)

const (
	sleeveMTU    = 1414 // of an encrypted connection over Ethernet
	etherHeader  = 14
	longestFrame = etherHeader + 65535
	frameMark    = "FRAME" // begins each datagram
)

// carryFrames copies frames between vethwe-pcap and the live peers. Like pcap it sees only bytes: an unfinished checksum stays wrong.
func (d *daemon) carryFrames() {
	udp := must(net.ListenUDP("udp4", &net.UDPAddr{Port: d.port}))
	check(udp.SetReadBuffer(4 << 20))
	pcap := must(unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0))
	check(unix.SetsockoptInt(pcap, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1))
	check(unix.SetsockoptInt(pcap, unix.SOL_SOCKET, unix.SO_RCVBUF, 4<<20))
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	check(unix.Bind(pcap, &unix.SockaddrLinklayer{Protocol: all, Ifindex: must(net.InterfaceByName(pcapName)).Index}))
	go d.capture(pcap, udp)
	go d.inject(pcap, udp)
}

func (d *daemon) capture(pcap int, udp *net.UDPConn) {
	buf := append([]byte(frameMark), make([]byte, longestFrame)...)
	for {
		n, err := unix.Read(pcap, buf[len(frameMark):])
		if err == unix.EINTR || err == unix.ENETDOWN {
			continue
		}
		check(err)
		frame := buf[len(frameMark):][:n]
		if reply := tooBig(frame); reply != nil {
			_, _ = unix.Write(pcap, reply)
			continue
		}
		for _, to := range d.route(frame) {
			_, _ = udp.WriteToUDPAddrPort(buf[:len(frameMark)+n], netip.AddrPortFrom(to, uint16(d.port)))
		}
	}
}

// route returns the hosts that get a captured frame.
func (d *daemon) route(frame []byte) (hosts []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.macs, [6]byte(frame[6:]))
	if to := d.macs[[6]byte(frame)]; d.connected(to) {
		return []netip.Addr{to}
	}
	for _, l := range d.live() {
		hosts = append(hosts, l.remote.Addr())
	}
	return hosts
}

func (d *daemon) inject(pcap int, udp *net.UDPConn) {
	for buf := make([]byte, longestFrame); ; {
		n, from, err := udp.ReadFromUDPAddrPort(buf)
		check(err)
		if n < len(frameMark)+etherHeader || string(buf[:len(frameMark)]) != frameMark {
			continue
		}
		frame := buf[len(frameMark):n]
		d.mu.Lock()
		known := d.connected(from.Addr())
		if known {
			d.macs[[6]byte(frame[6:])] = from.Addr()
		}
		d.mu.Unlock()
		if known {
			_, _ = unix.Write(pcap, frame)
		}
	}
}

// tooBig returns the ICMP error for an IPv4 packet that exceeds sleeveMTU and must not be fragmented, or nil.
func tooBig(frame []byte) []byte {
	packet := frame[etherHeader:]
	if len(packet) <= sleeveMTU || binary.BigEndian.Uint16(frame[12:]) != unix.ETH_P_IP || packet[6]&0x40 == 0 {
		return nil
	}
	icmp := slices.Concat([]byte{3, 4, 0, 0, 0, 0, sleeveMTU >> 8, sleeveMTU & 0xff}, packet[:packet[0]&0xf*4+8])
	ip := slices.Concat([]byte{0x45, 0, 0, byte(20 + len(icmp)), 0, 0, 0, 0, 64, unix.IPPROTO_ICMP, 0, 0}, packet[16:20], packet[12:16])
	binary.BigEndian.PutUint16(icmp[2:], inetsum.Checksum(0, icmp))
	binary.BigEndian.PutUint16(ip[10:], inetsum.Checksum(0, ip))
	return slices.Concat(frame[6:12], frame[:6], frame[12:14], ip, icmp)
}
