package queries

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/nft"
)

// Messages and attributes of include/uapi/linux/netfilter/nfnetlink_queue.h.
const (
	msgPacket, msgVerdict, msgConfig                              = 0, 1, 2
	attrPacketHeader, attrVerdict, attrMark, attrOut, attrPayload = 1, 2, 3, 6, 10
	attrCommand, attrParams, attrLength, attrMask, attrFlags      = 1, 2, 3, 4, 5
	flagFailOpen                                                  = 1
	commandBind, copyPacket                                       = 1, 2
	verdictDrop, verdictAccept, verdictRepeat, verdictStop        = 0, 1, 4, 5

	headerSize = unix.NLMSG_HDRLEN + 4 // with struct nfgenmsg
)

// maxQuery is the number of bytes that Read gets of a packet. Longer ones are no ordinary queries.
const maxQuery = 1500

// message starts a request about the queue.
func message(kind, flags uint16) []byte {
	b := make([]byte, headerSize, 64)
	binary.NativeEndian.PutUint16(b[4:], unix.NFNL_SUBSYS_QUEUE<<8|kind)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST|flags)
	binary.BigEndian.PutUint16(b[unix.NLMSG_HDRLEN+2:], queueNumber)
	return b
}

// with appends an attribute of big-endian words to a request.
func with(b []byte, kind uint16, words ...uint32) []byte {
	b = binary.NativeEndian.AppendUint16(b, uint16(4+4*len(words)))
	b = binary.NativeEndian.AppendUint16(b, kind)
	for _, w := range words {
		b = binary.BigEndian.AppendUint32(b, w)
	}
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	return b
}

// bind makes a netlink socket the reader of the queue.
func bind(fd int) error {
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Pid: nft.OwnerID()}); err != nil {
		return os.NewSyscallError("bind", err)
	}
	_ = unix.SetsockoptInt(fd, unix.SOL_NETLINK, unix.NETLINK_NO_ENOBUFS, 1)
	_, err := unix.Write(fd, with(with(message(msgConfig, unix.NLM_F_ACK), attrCommand, commandBind<<24), attrParams, maxQuery, copyPacket<<24))
	reply := make([]byte, 256)
	if err == nil {
		_, err = unix.Read(fd, reply) // the kernel has replied during the write
	}
	if code := int32(binary.NativeEndian.Uint32(reply[unix.NLMSG_HDRLEN:])); err == nil && code != 0 {
		err = unix.Errno(-code)
	}
	switch {
	case errors.Is(err, unix.EPERM):
		return fmt.Errorf("another program, such as a second weave, reads the packet queue %d: %w", queueNumber, err)
	case err != nil:
		return fmt.Errorf("open a packet queue, which needs the kernel module nfnetlink_queue: %w", err)
	}
	return nil
}

// makeRoom lets a bound socket take a burst of queries. Those that do not fit go on to their servers. Without root, net.core.rmem_max
// limits the buffer.
func makeRoom(fd int) error {
	const length, buffer = 8192, 4 << 20
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, buffer) != nil {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, buffer)
	}
	_, err := unix.Write(fd, with(with(with(message(msgConfig, 0), attrLength, length), attrMask, flagFailOpen), attrFlags, flagFailOpen))
	return os.NewSyscallError("write", err)
}

// Queue holds a namespace's queries. Each waits until it is passed, answered, refused, diverted or put back.
type Queue struct {
	owner   *os.File // of the table
	file    *os.File
	answers []*os.File // raw sockets for IPv4 and IPv6
	buf     []byte
	last    uint32 // the number of the last packet that was read
}

// Socket is the index of the file from Open that is readable while a query waits.
const Socket = 1

// New returns the Queue of the files from Open. It does not close them.
func New(files []*os.File) (*Queue, error) {
	if len(files) < 3 {
		return nil, fmt.Errorf("a queue of queries has three files or more, not %d", len(files))
	}
	if err := control(files[Socket], makeRoom); err != nil {
		return nil, err
	}
	return &Queue{owner: files[0], file: files[Socket], answers: files[2:], buf: make([]byte, 2*maxQuery)}, files[Socket].SetReadDeadline(time.Time{})
}

// Unwatch removes the rules by which the files' earlier reader let queries pass unless it gave signs of life.
func (q *Queue) Unwatch() error {
	b := table.Batch()
	b.FlushChain("watch")
	return nft.CommitAs(q.owner, b)
}

// Query is a UDP query, or the first packet of a connection.
type Query struct {
	From, To netip.AddrPort
	Stream   bool   // it opens a connection
	Message  []byte // valid until the next Read

	id, link, mark uint32
	sequence       uint32 // of a connection's first packet
}

// Read waits for the next query. After Stop it returns os.ErrDeadlineExceeded.
func (q *Queue) Read() (Query, error) {
	for {
		n, err := q.file.Read(q.buf)
		if err != nil {
			return Query{}, err
		}
		m, packet, ok := parseMessage(q.buf[:n])
		if !ok { // the error for a verdict on a packet that the kernel has flushed
			continue
		}
		q.last = m.id
		switch {
		case isOwn(m.mark):
			q.verdict(m, verdictStop, 0)
		case m.parse(packet):
			return m, nil
		default:
			q.Pass(m)
		}
	}
}

// Next returns the number of the packet after the last one that Read has got. It must not be called during Read.
func (q *Queue) Next() uint32 { return q.last + 1 }

// Peek returns the number of the oldest unread packet, given the descriptor of the file Socket. The kernel counts them from 1. An error
// message has the number 0.
func Peek(fd int) (number uint32, waits bool) {
	head := make([]byte, 64) // the number is in the first attribute
	n, _, err := unix.Recvfrom(fd, head, unix.MSG_PEEK|unix.MSG_DONTWAIT)
	if err != nil {
		return 0, false
	}
	m, _, _ := parseMessage(head[:n])
	return m.id, true
}

// Stop ends Read. Unread queries stay in the queue.
func (q *Queue) Stop() { _ = q.file.SetReadDeadline(time.Unix(1, 0)) }

// parseMessage returns the ID, the interface, the mark and the bytes of a queued packet.
func parseMessage(b []byte) (m Query, packet []byte, ok bool) {
	if len(b) < headerSize || binary.NativeEndian.Uint16(b[4:]) != unix.NFNL_SUBSYS_QUEUE<<8|msgPacket {
		return m, nil, false
	}
	for b = b[headerSize:]; len(b) >= 4; {
		size := int(binary.NativeEndian.Uint16(b))
		if size < 4 || size > len(b) {
			break
		}
		switch kind, data := binary.NativeEndian.Uint16(b[2:]), b[4:size]; {
		case kind == attrPayload:
			packet = data
		case kind == attrPacketHeader && len(data) >= 4:
			m.id, ok = binary.BigEndian.Uint32(data), true
		case kind == attrMark && len(data) >= 4:
			m.mark = binary.BigEndian.Uint32(data)
		case kind == attrOut && len(data) >= 4:
			m.link = binary.BigEndian.Uint32(data)
		}
		b = b[min((size+3)&^3, len(b)):]
	}
	return m, packet, ok
}

func (q *Queue) verdict(m Query, verdict, mark uint32) {
	b := with(message(msgVerdict, 0), attrVerdict, verdict, m.id)
	if mark != 0 {
		b = with(b, attrMark, mark)
	}
	_, _ = q.file.Write(b) // fails only once the queue is closed
}

// Pass lets a query go on unchanged.
func (q *Queue) Pass(m Query) { q.verdict(m, verdictAccept, 0) }

// PutBack queues a query again, for the next reader.
func (q *Queue) PutBack(m Query) { q.verdict(m, verdictRepeat, 0) }

// Divert sends a connection to the listeners of Listen. Without them it goes on.
func (q *Queue) Divert(m Query) { q.verdict(m, verdictAccept, markDiverted) }

// Answer drops a UDP query and sends its sender an answer, unless that is nil.
func (q *Queue) Answer(m Query, answer []byte) {
	if answer != nil {
		q.reply(m, datagram(m.To, m.From, answer))
	}
	q.verdict(m, verdictDrop, 0)
}

// Refuse drops the first packet of a connection, and resets that.
func (q *Queue) Refuse(m Query) {
	q.reply(m, reset(m))
	q.verdict(m, verdictDrop, 0)
}

// reply sends a packet to a query's sender. One that cannot be sent counts as lost.
func (q *Queue) reply(m Query, packet []byte) {
	socket, client := 0, m.From.Addr()
	if client.Is6() {
		socket = 1
	}
	if socket >= len(q.answers) {
		return
	}
	_ = control(q.answers[socket], func(fd int) error {
		to := sockaddr(netip.AddrPortFrom(client, 0), m.link)
		if err := unix.Sendto(fd, packet, 0, to); err != unix.EPERM {
			return err
		}
		return unix.Sendmsg(fd, packet, withMark(markRefused), to, 0)
	})
}

// withMark returns the control message that gives a packet a mark.
func withMark(mark uint32) []byte {
	h := unix.Cmsghdr{Level: unix.SOL_SOCKET, Type: unix.SO_MARK}
	h.SetLen(unix.CmsgLen(4))
	b, _ := binary.Append(nil, binary.NativeEndian, h) // it has a fixed size
	return binary.NativeEndian.AppendUint32(b, mark)
}

// sockaddr converts an address. link is the interface of a link-local one.
func sockaddr(at netip.AddrPort, link uint32) unix.Sockaddr {
	if at.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}
	}
	return &unix.SockaddrInet6{Addr: at.Addr().As16(), Port: int(at.Port()), ZoneId: link}
}

// control calls f with a socket's descriptor.
func control(socket syscall.Conn, f func(fd int) error) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(failed, err)
}
