package capture

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

const socketBuffer = 2 << 20 // bytes

// packetSocket has no protocol, so it receives nothing until it is bound.
var packetSocket = runtime.SocketKind{Domain: unix.AF_PACKET, Type: unix.SOCK_RAW}

// buffers are shared, so that an idle socket needs none.
var buffers = sync.Pool{New: func() any { return new([api.MaxSnaplen]byte) }}

// A socket receives copies of the frames of one interface; see packet(7).
type socket struct {
	file *os.File
	conn syscall.RawConn
}

// bind makes a packetSocket receive the frames of a link that pass a filter. It closes the file if it fails.
func bind(file *os.File, link string, filter []bpf.RawInstruction) (socket, error) {
	conn, err := file.SyscallConn()
	if err == nil {
		failed := conn.Control(func(fd uintptr) { err = configure(int(fd), link, filter) })
		err = cmp.Or(failed, err)
	}
	if err != nil {
		file.Close()
	}
	return socket{file, conn}, err
}

func configure(fd int, link string, filter []bpf.RawInstruction) error {
	request, err := unix.NewIfreq(link)
	if err == nil {
		err = unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, request) // in the socket's namespace
	}
	if err != nil {
		return fmt.Errorf("find %s: %w", link, err)
	}
	var code []unix.SockFilter
	for _, in := range filter {
		code = append(code, unix.SockFilter{Code: in.Op, Jt: in.Jt, Jf: in.Jf, K: in.K})
	}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}); err != nil {
		return fmt.Errorf("the kernel refuses the filter (%w); try a shorter one", err)
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, socketBuffer) != nil {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, socketBuffer) // without root, net.core.rmem_max limits it
	}
	all := binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})
	return errors.Join(
		unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: int(request.Uint32())}),
	)
}

// receive passes frames to deliver until the socket is stopped. foreign is set for those addressed to another station.
func (s socket) receive(snaplen int, deliver func(p *api.CapturedPacket, foreign bool)) {
	control := make([]byte, 128)
	next := func(fd uintptr) bool {
		buffer := buffers.Get().(*[api.MaxSnaplen]byte)
		defer buffers.Put(buffer)
		n, controlled, _, from, err := unix.Recvmsg(int(fd), buffer[:], control, 0)
		if link, ok := from.(*unix.SockaddrLinklayer); ok && err == nil {
			p := describe(slices.Clone(buffer[:n]), control[:controlled])
			p.Data, p.Outbound = p.Data[:min(len(p.Data), snaplen)], link.Pkttype == unix.PACKET_OUTGOING
			deliver(p, link.Pkttype == unix.PACKET_OTHERHOST)
		}
		return !errors.Is(err, unix.EAGAIN) // a link that goes down reports ENETDOWN once
	}
	for s.conn.Read(next) == nil {
	}
	_ = s.conn.Control(func(fd uintptr) { // the frames that arrived before the stop
		for end := time.Now().Add(100 * time.Millisecond); next(fd) && time.Now().Before(end); {
		}
	})
}

// describe returns a frame with the timestamp and length from its control messages. It restores a VLAN tag that the kernel has removed.
func describe(frame, control []byte) *api.CapturedPacket {
	const tagAt = 12
	p := &api.CapturedPacket{Data: frame, Length: len(frame)}
	messages, _ := unix.ParseSocketControlMessage(control)
	for _, m := range messages {
		switch data := unsafe.Pointer(unsafe.SliceData(m.Data)); {
		case m.Header.Level == unix.SOL_SOCKET && len(m.Data) == int(unsafe.Sizeof(unix.Timespec{})):
			p.Time = time.Unix((*unix.Timespec)(data).Unix())
		case m.Header.Level == unix.SOL_PACKET && len(m.Data) == int(unsafe.Sizeof(unix.TpacketAuxdata{})):
			aux := (*unix.TpacketAuxdata)(data)
			if p.Length = int(aux.Len); aux.Status&unix.TP_STATUS_VLAN_VALID != 0 && len(frame) >= tagAt {
				tag := binary.BigEndian.AppendUint32(nil, uint32(aux.Vlan_tpid)<<16|uint32(aux.Vlan_tci))
				p.Data, p.Length = slices.Insert(frame, tagAt, tag...), p.Length+len(tag)
			}
		}
	}
	return p
}

// stop makes receive return.
func (s socket) stop() { _ = s.file.SetReadDeadline(time.Unix(0, 1)) }

// check returns the number of frames that the kernel has dropped since the last call, and whether the interface still exists.
func (s socket) check() (dropped uint64, bound bool) {
	_ = s.conn.Control(func(fd uintptr) {
		if stats, err := unix.GetsockoptTpacketStats(int(fd), unix.SOL_PACKET, unix.PACKET_STATISTICS); err == nil {
			dropped = uint64(stats.Drops)
		}
		name, _ := unix.Getsockname(int(fd))
		link, ok := name.(*unix.SockaddrLinklayer)
		bound = ok && link.Ifindex > 0
	})
	return dropped, bound
}
