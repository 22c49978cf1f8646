package trace

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net/netip"
	"os"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const (
	probeTimeout = 2500 * time.Millisecond // the kernel repeats ARP after one and two seconds
	echoInterval = 500 * time.Millisecond
	udpTimeout   = 1200 * time.Millisecond // shorter, since many programs ignore the probe
	sizeAttempts = 4
	smallEcho    = 64 // bytes of an IP packet

	probeText = "weave trace\n"
)

// bind ties the source's sockets to weave's interface and address, and chooses the probe's mark.
func (e *end) bind() error {
	e.Mark = uint16(1 + rand.N(0xfffe))
	for _, f := range []*os.File{e.echo, e.probe} {
		if f == nil {
			continue
		}
		err := control(f, func(fd int) error {
			if err := cmp.Or(unix.BindToDevice(fd, e.link.name), unix.Bind(fd, sockaddr(e.Own, 0))); err != nil || f == e.echo {
				return err
			}
			name, err := unix.Getsockname(fd)
			switch a := name.(type) {
			case *unix.SockaddrInet4:
				e.Mark = uint16(a.Port)
			case *unix.SockaddrInet6:
				e.Mark = uint16(a.Port)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return control(e.echo, func(fd int) error {
		if e.Other.Is4() {
			return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO)
		}
		return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_DO)
	})
}

func sockaddr(a netip.Addr, port uint16) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4(), Port: int(port)}
	}
	return &unix.SockaddrInet6{Addr: a.As16(), Port: int(port)}
}

func (e *end) connect(f *os.File, port uint16) error {
	return control(f, func(fd int) error { return unix.Connect(fd, sockaddr(e.Other, port)) })
}

// send sends the probe and waits for its answer.
func (e *end) send() *diagnosis.Probe {
	began := time.Now()
	var err error
	switch e.Service.Protocol {
	case diagnosis.TCP:
		err = e.handshake()
	case diagnosis.UDP:
		err = e.sendDatagram()
	default:
		if err = e.connect(e.echo, 0); err == nil {
			err = ping(e, e.Mark, probeTimeout)
		}
	}
	return probeResult(began, err)
}

// probeResult describes a probe that has just ended with a socket's error.
func probeResult(began time.Time, err error) *diagnosis.Probe {
	p := &diagnosis.Probe{Outcome: diagnosis.Failed, Took: time.Since(began)}
	var errno unix.Errno
	switch {
	case err == nil:
		p.Outcome = diagnosis.Answered
	case errors.Is(err, unix.ECONNREFUSED):
		p.Outcome = diagnosis.Refused
	case errors.As(err, &errno):
		p.Error = errno.Error()
	default:
		p.Outcome = diagnosis.Silent
	}
	return p
}

// handshake opens a TCP connection. It sends no data.
func (e *end) handshake() error {
	raw, err := e.probe.SyscallConn()
	if err != nil {
		return err
	}
	_ = e.probe.SetDeadline(time.Now().Add(probeTimeout)) // a closed socket fails below
	var result error
	err = raw.Write(func(fd uintptr) bool { // a repeated connect returns the result of the first
		result = unix.Connect(int(fd), sockaddr(e.Other, e.Service.Port))
		return result != unix.EINPROGRESS && result != unix.EALREADY
	})
	return cmp.Or(err, result)
}

func (e *end) sendDatagram() error {
	_ = e.probe.SetDeadline(time.Now().Add(udpTimeout)) // a closed socket fails below
	if err := e.connect(e.probe, e.Service.Port); err != nil {
		return err
	}
	if _, err := e.probe.WriteString(probeText); err != nil {
		return err
	}
	_, err := e.probe.Read(make([]byte, 1))
	if _, failed := errors.AsType[*os.PathError](err); !failed { // an empty answer reads as the end of a file
		return nil
	}
	return err
}

// An echoer exchanges echoes with the destination. The methods of end state the contract.
type echoer interface {
	sendEcho(id uint16, size int) error
	awaitEcho(id uint16, size int) (largest int, err error)
	fullSize() int
}

// ping repeats a small echo request until it is answered or the time is up.
func ping(e echoer, id uint16, limit time.Duration) (err error) {
	for range limit / echoInterval {
		if err := e.sendEcho(id, smallEcho); err != nil {
			return err
		}
		if _, err = e.awaitEcho(id, smallEcho); !errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
	}
	return err
}

// sendEcho sends an echo request in an IP packet of size bytes, which must not be fragmented. The size is also its sequence number.
func (e *end) sendEcho(id uint16, size int) error {
	_ = e.echo.SetDeadline(time.Now().Add(echoInterval)) // a closed socket fails below
	_, err := e.echo.Write(flow{from: e.Own, to: e.Other, mark: id}.echoMessage(size))
	return err
}

// awaitEcho waits for the reply to a request of size bytes. It returns the largest size that was answered meanwhile.
func (e *end) awaitEcho(id uint16, size int) (largest int, err error) {
	for buf := make([]byte, 128); largest < size; {
		n, err := e.echo.Read(buf)
		if err != nil {
			return largest, err
		}
		m, reply := buf[:n], byte(ipv6.ICMPTypeEchoReply)
		if e.Other.Is4() {
			m, reply = m[min(n, int(buf[0]&15)*4):], byte(ipv4.ICMPTypeEchoReply)
		}
		if len(m) >= 8 && m[0] == reply && binary.BigEndian.Uint16(m[4:]) == id {
			largest = max(largest, int(binary.BigEndian.Uint16(m[6:])))
		}
	}
	return largest, nil
}

// sizeMark returns the identifier of the echoes that measure the MTU after a probe. The watchers ignore it.
func sizeMark(mark uint16) uint16 { return mark + 1 }

// measureSize finds out whether the largest packets that the connection would send get through, and records it in p. It records nothing
// if small echo requests get no reply either.
func measureSize(e echoer, mark uint16, p *diagnosis.Probe) {
	id := sizeMark(mark)
	if ping(e, id, 2*echoInterval) != nil {
		return
	}
	for attempt := range sizeAttempts {
		size := e.fullSize()     // shrinks when a hop reports its MTU
		_ = e.sendEcho(id, size) // an error counts as a loss
		for _, smaller := range []int{1500, 1376, 1280, 1200, 1000, 576, smallEcho} {
			if attempt > 0 && smaller < size {
				_ = e.sendEcho(id, smaller)
			}
		}
		if largest, _ := e.awaitEcho(id, size); largest >= size {
			p.Size, p.Passed = size, size
			return
		} else if largest > 0 {
			p.Size, p.Passed = size, max(p.Passed, largest)
		}
	}
}

// fullSize returns the size of the largest IP packet that the probe's connection would send.
func (e *end) fullSize() int {
	level, option, headers := unix.IPPROTO_IP, unix.IP_MTU, ipv4.HeaderLen+20
	if e.Other.Is6() {
		level, option, headers = unix.IPPROTO_IPV6, unix.IPV6_MTU, ipv6.HeaderLen+20
	}
	size := min(e.link.mtu, 0xffff)
	_ = e.connect(e.echo, 0) // looks the route up again
	_ = control(e.echo, func(fd int) error {
		mtu, err := unix.GetsockoptInt(fd, level, option)
		if err == nil {
			size = min(size, mtu)
		}
		return err
	})
	if e.Service.Protocol != diagnosis.TCP {
		return size
	}
	_ = control(e.probe, func(fd int) error {
		const timestamps, timestampsLen = 1, 12 // TCPI_OPT_TIMESTAMPS, and the bytes of that option
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			size = min(size, headers+int(info.Options&timestamps)*timestampsLen+int(info.Snd_mss))
		}
		return err
	})
	return size
}
