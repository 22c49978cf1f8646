package lab

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/inetsum"
)

// Ping sends one ICMP (or ICMPv6) echo request with `size` bytes of payload
// and the don't-fragment bit set, and waits for the answer. The address may
// carry a zone ("fe80::1%eth0").
func (n *NS) Ping(addr string, size int, limit time.Duration) (time.Duration, error) {
	return n.ping(addr, size, limit, dontFragment)
}

// PingFragments is Ping without the don't-fragment bit.
func (n *NS) PingFragments(addr string, size int, limit time.Duration) error {
	_, err := n.ping(addr, size, limit, nil)
	return err
}

func (n *NS) ping(addr string, size int, limit time.Duration, control func(string, string, syscall.RawConn) error) (time.Duration, error) {
	dst, err := net.ResolveIPAddr("ip", addr)
	if err != nil {
		return 0, err
	}
	network, request, reply := "ip4:icmp", byte(8), byte(0)
	if dst.IP.To4() == nil {
		network, request, reply = "ip6:ipv6-icmp", 128, 129
	}
	var pc net.PacketConn
	err = n.Do(func() (err error) {
		lc := net.ListenConfig{Control: control}
		pc, err = lc.ListenPacket(noContext(), network, "")
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("ping %s: %w", addr, err)
	}
	defer pc.Close()
	msg := echoRequest(request, size)
	began := time.Now()
	_ = pc.SetWriteDeadline(began.Add(max(limit, time.Second))) // on a busy machine a short limit can pass before the request is sent
	if _, err := pc.WriteTo(msg, dst); err != nil {
		return 0, fmt.Errorf("ping %s: %w", addr, err)
	}
	_ = pc.SetReadDeadline(time.Now().Add(limit))
	buf := make([]byte, 65536)
	for {
		got, from, err := pc.ReadFrom(buf)
		if err != nil {
			return 0, fmt.Errorf("ping %s, %d bytes: %w", addr, size, err)
		}
		src, _ := from.(*net.IPAddr)
		if got == len(msg) && buf[0] == reply && string(buf[4:got]) == string(msg[4:]) && src.IP.Equal(dst.IP) {
			return time.Since(began), nil
		}
	}
}

// echoRequest builds an ICMP echo request: type, code, checksum, identifier, sequence number, payload (RFC 792, RFC 4443). For ICMPv6 the
// kernel fills in the checksum.
func echoRequest(kind byte, size int) []byte {
	msg := make([]byte, 8+size)
	msg[0] = kind
	binary.BigEndian.PutUint32(msg[4:], uint32(time.Now().UnixNano())^uint32(os.Getpid()))
	for i := range size {
		msg[8+i] = byte(i)
	}
	binary.BigEndian.PutUint16(msg[2:], inetsum.Checksum(0, msg))
	return msg
}

// dontFragment forbids fragmentation on an IPv4 or IPv6 socket.
func dontFragment(_, _ string, c syscall.RawConn) error {
	var err error
	ctl := c.Control(func(fd uintptr) {
		e4 := unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO)
		e6 := unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_DO)
		if e4 != nil && e6 != nil {
			err = e4
		}
	})
	return errors.Join(ctl, err)
}
