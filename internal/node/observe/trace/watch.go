package trace

import (
	"encoding/binary"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const (
	claimTimeout = 700 * time.Millisecond // for the first station that claims an address
	claimGrace   = 30 * time.Millisecond  // for a second one
	maxClaims    = 4
	maxFrames    = 4096 // that are read from one socket
)

// flow returns the probe as the watchers recognise it.
func (e *end) flow() flow {
	if e.Source {
		return flow{e.Own, e.Other, e.Service, e.Mark}
	}
	return flow{e.Other, e.Own, e.Service, e.Mark}
}

// watch starts to queue the probe's frames on the container's interface. With host set, it does so on all of the host's interfaces too.
func (e *end) watch(host bool) error {
	if host {
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			return err
		}
		e.hostFrames = os.NewFile(uintptr(fd), "socket")
		e.files = append(e.files, e.hostFrames)
		if err := listen(e.hostFrames, 0, e.flow().filter()); err != nil {
			return err
		}
	}
	return listen(e.frames, e.link.index, e.flow().filter(e.nextHop, e.Own))
}

// listen attaches a filter to a packet socket, and binds it to an interface or, for index 0, to all.
func listen(f *os.File, index int, filter []unix.SockFilter) error {
	return control(f, func(fd int) error {
		program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program); err != nil {
			return err
		}
		all := native.Uint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_ALL))
		return unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: index})
	})
}

// drain calls each for the queued frames of a packet socket, with their packet types. It reports whether the queue has held them all.
func drain(f *os.File, each func(frame []byte, kind uint8)) (complete bool) {
	_ = control(f, func(fd int) error { // a closed socket is incomplete
		buf := make([]byte, snapLen)
		for range maxFrames {
			n, from, err := unix.Recvfrom(fd, buf, 0)
			if link, ok := from.(*unix.SockaddrLinklayer); err == nil && ok {
				each(buf[:n], link.Pkttype)
			} else if err == unix.EAGAIN {
				stats, err := unix.GetsockoptTpacketStats(fd, unix.SOL_PACKET, unix.PACKET_STATISTICS)
				complete = err == nil && stats.Drops == 0
				break
			}
		}
		return nil
	})
	return complete
}

// collect returns what the end has seen of the probe, or nil if it may have missed something.
func (e *end) collect() *diagnosis.Seen {
	var s diagnosis.Seen
	var sender string // the MAC address from which the request came
	f := e.flow()
	note := func(frame []byte, kind uint8) {
		out := kind == unix.PACKET_OUTGOING
		if kind == unix.PACKET_OTHERHOST { // flooded, and ignored by the container
			return
		}
		switch what := f.classify(frame); {
		case what == request && out == e.Source:
			if s.Request = true; out {
				s.SentTo = net.HardwareAddr(frame[:6]).String()
			} else {
				sender = net.HardwareAddr(frame[6:12]).String()
			}
		case (what == answer || what == rejection) && out != e.Source:
			if s.Answer, s.Rejection = true, what == rejection; out {
				s.SentTo = net.HardwareAddr(frame[:6]).String()
			}
		case !out && solicited(frame) == e.Own:
			s.Solicited = true
		case out && claimed(frame) == e.Own:
			s.Advertised = true
		case !out && e.nextHop.IsValid() && claimed(frame) == e.nextHop:
			if mac := net.HardwareAddr(frame[6:12]).String(); !slices.Contains(s.Claims, mac) && len(s.Claims) < maxClaims {
				s.Claims = append(s.Claims, mac)
			}
		}
	}
	complete := drain(e.frames, note)
	// Soliciting changes neighbour caches, so it must follow the probe.
	if e.nextHop.IsValid() && (e.Source || s.Answer && s.SentTo != sender) {
		e.solicit(func() bool {
			complete = drain(e.frames, note) && complete
			return len(s.Claims) > 0
		})
	}
	if e.hostFrames != nil {
		s.HostWatched = drain(e.hostFrames, func(frame []byte, kind uint8) {
			what := f.classify(frame)
			passage := map[frameKind]*diagnosis.Passage{request: &s.HostRequest, answer: &s.HostAnswer, rejection: &s.HostAnswer}[what]
			if passage != nil {
				passage.In, passage.Out = passage.In || kind != unix.PACKET_OUTGOING, passage.Out || kind == unix.PACKET_OUTGOING
			}
		})
	}
	if !complete {
		return nil
	}
	return &s
}

// solicit asks who has the next hop's address. It polls until claimed reports true, and a little longer for a second claim.
func (e *end) solicit(claimed func() bool) {
	if _, err := e.frames.Write(solicitation(e.link.mac, e.Own, e.nextHop)); err != nil { // the interface is down
		return
	}
	tick := time.NewTicker(claimGrace)
	defer tick.Stop()
	for range claimTimeout / claimGrace {
		had := claimed()
		if <-tick.C; had {
			break
		}
	}
	claimed()
}
