package fastdp

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// HeartbeatType is the EtherType of the frames that prove a path: the first local experimental one (IEEE 802, clause 9.2.3).
const HeartbeatType = 0x88b5

// HeartbeatMAC is a link-local group address (IEEE 802.1Q, table 8-1). No bridge forwards it, so heartbeats never reach a container, and
// the socket on the device receives them without seeing every frame.
var HeartbeatMAC = net.HardwareAddr{0x01, 0x80, 0xc2, 0, 0, 0x0f}

const (
	heartbeatsAtOnce = 1024    // more than can arrive between two reads
	heartbeatsBuffer = 4 << 20 // receive buffer in bytes
)

// SetHeartbeat adds an address to the receivers of heartbeats, or removes it.
func (p *Path) SetHeartbeat(to netip.Addr, on bool) error {
	p.beating.Lock()
	if t := p.of(to); t != nil && on {
		t.targets[to] = true
	} else if t != nil {
		delete(t.targets, to)
	}
	p.beating.Unlock()
	return p.member(HeartbeatMAC, to, on)
}

// Heartbeats calls take for each heartbeat that has arrived since the last call. take must not keep the frame. Heartbeats never blocks, and
// an arriving heartbeat wakes no goroutine, so that idle hosts with many peers can sleep.
func (p *Path) Heartbeats(take func(frame []byte)) error {
	var errs []error
	for _, t := range p.tunnels {
		if t != nil {
			errs = append(errs, receive(t.heartbeats, p.buf, take))
		}
	}
	return errors.Join(errs...)
}

// receive reads with raw system calls. They never block, and bypassing the Go scheduler keeps an idle process asleep.
func receive(socket *os.File, buf []byte, take func([]byte)) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	for range heartbeatsAtOnce {
		var n uintptr
		var errno unix.Errno
		err := raw.Control(func(fd uintptr) {
			n, _, errno = unix.RawSyscall6(unix.SYS_RECVFROM, fd, uintptr(unsafe.Pointer(&buf[0])), uintptr(len(buf)), unix.MSG_DONTWAIT, 0, 0)
		})
		switch {
		case err != nil || errno == unix.EAGAIN: // closed, or empty
			return nil
		case errno == unix.EINTR || errno == unix.ENETDOWN: // if the device is down, heartbeats stop and the peers leave the path
			continue
		case errno != 0:
			return os.NewSyscallError("recvfrom", errno)
		}
		take(buf[:n])
	}
	return nil
}

// Heartbeat sends a heartbeat to all addresses given to SetHeartbeat. payload follows the Ethernet header and is padded to the MTU.
func (p *Path) Heartbeat(payload []byte) error {
	p.beating.Lock()
	defer p.beating.Unlock()
	var errs []error
	for _, t := range p.tunnels {
		if t == nil || len(t.targets) == 0 {
			continue
		}
		frame := append(append(t.out[:0], HeartbeatMAC...), t.mac[:]...)
		frame = append(frame, HeartbeatType>>8, HeartbeatType&0xff)
		frame = append(frame, payload...)
		frame = append(frame, make([]byte, max(0, 14+p.d.mtu()-len(frame)))...)
		t.out = frame
		if err := t.send(frame); err != nil && !errors.Is(err, unix.ENETDOWN) { // a device is down while it has no peers
			errs = append(errs, fmt.Errorf("heartbeat on %s: %w", t.name, err))
		}
	}
	return errors.Join(errs...)
}

// send sends a heartbeat with a raw system call, like receive.
func (t *tunnel) send(frame []byte) error {
	for again := true; ; again = false { // retry once: the socket may hold an error from when the device was down
		var errno unix.Errno
		err := t.raw.Control(func(fd uintptr) {
			_, _, errno = unix.RawSyscall6(unix.SYS_SENDTO, fd, uintptr(unsafe.Pointer(&frame[0])), uintptr(len(frame)), unix.MSG_DONTWAIT, 0, 0)
		})
		switch {
		case err != nil:
			return err
		case errno == 0:
			return nil
		case errno != unix.ENETDOWN && errno != unix.EINTR || !again:
			return errno
		}
	}
}
