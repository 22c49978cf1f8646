package nft

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/google/nftables"
	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

const (
	timeout = 10 * time.Second
	// batchOverhead is the space in the send buffer that a transaction needs besides its messages: the begin and end marks, and 32 bytes
	// that the kernel reserves.
	batchOverhead = 2*(unix.NLMSG_HDRLEN+4) + 32
)

// BufferSize is the requested size of socket buffers, in bytes. A transaction must fit into the send buffer. The kernel allocates memory
// only for queued data. In a user namespace it grants no more than net.core.wmem_max and rmem_max. Only tests change the value.
var BufferSize = 64 << 20

// Conn is a short-lived connection to nf_tables. Close it after a failed Commit, because unread replies may remain.
type Conn struct {
	sock *mnl.Conn
	lib  *nftables.Conn // on the same socket; used for reading only
}

// Open connects to nf_tables in a namespace. A nil ns selects the namespace of the calling thread.
func Open(ns *netns.NS) (*Conn, error) {
	c, within := &Conn{}, func(f func() error) error { return f() }
	if ns != nil {
		within = ns.Do // not nftables.WithNetNSFd, see netns.NS.Dial
	}
	prepare := func(sock *mnl.Conn) error {
		c.sock = sock
		return errors.Join(c.extend(), sock.SetWriteBuffer(BufferSize), sock.SetReadBuffer(BufferSize))
	}
	err := within(func() (err error) {
		c.lib, err = nftables.New(nftables.AsLasting(), nftables.WithSockOptions(prepare))
		return err
	})
	if err != nil {
		if c.sock != nil {
			c.Close()
		}
		return nil, fmt.Errorf("open nf_tables: %w", err)
	}
	return c, nil
}

// Close closes the socket in the background. After a deletion, closing waits about 10 ms for the kernel to free the deleted objects.
func (c *Conn) Close() { go c.sock.Close() }

// extend restarts the timeout.
func (c *Conn) extend() error { return c.sock.SetDeadline(time.Now().Add(timeout)) }

// PortID returns the socket's netlink port ID. The kernel's notifications name it as the sender of a change.
func (c *Conn) PortID() (id uint32, err error) {
	err = c.control(func(fd int) error {
		name, err := unix.Getsockname(fd)
		if n, ok := name.(*unix.SockaddrNetlink); ok {
			id = n.Pid
		}
		return err
	})
	return id, err
}

func (c *Conn) control(f func(fd int) error) error {
	raw, err := c.sock.SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(failed, err)
}

// Commit applies a batch in a namespace, on a connection of its own.
func Commit(ns *netns.NS, b *Batch) error {
	c, err := Open(ns)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Commit(b)
}

// CommitOwned creates a table with the content of a batch. No other program can change the table, and the kernel deletes it when owner is
// closed. Before Linux 5.12 it is an ordinary table, which replaces an earlier one. The batch's table must be from Table.Owned.
func CommitOwned(ns *netns.NS, content *Batch) (owner *os.File, err error) {
	replace := func(b *Batch) {
		copied := Table{b.Table.Family, strings.TrimSpace(b.Table.Name)}.Batch()
		copied.DropTable()
		b.Append(copied)
		b.DropTable()
		b.AddTable()
	}
	for _, create := range []func(*Batch){(*Batch).AddOwnedTable, replace} {
		b := content.Table.Batch()
		create(b)
		b.Append(content)
		if owner, err = commitAndKeep(ns, b); !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EINVAL) {
			break
		}
	}
	return owner, err
}

// OwnerID returns a random port ID for a netfilter socket that is to own a table or a queue. The kernel never assigns it by itself: it
// assigns process IDs and negative numbers. It also reuses the ID of a socket that is still closing, and then removes what the new one owns.
func OwnerID() uint32 { return 1<<30 + rand.Uint32N(1<<30) }

// commitAndKeep is like Commit, but returns the connection's socket.
func commitAndKeep(ns *netns.NS, b *Batch) (socket *os.File, err error) {
	c := &Conn{}
	if c.sock, err = ns.Dial(unix.NETLINK_NETFILTER, &mnl.Config{PID: OwnerID()}); err != nil {
		return nil, fmt.Errorf("open nf_tables: %w", err)
	}
	defer c.Close()
	if err := c.Commit(b); err != nil {
		return nil, err
	}
	err = c.control(func(fd int) error {
		fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		socket = os.NewFile(uintptr(fd), "nf_tables") // nil after an error
		return err
	})
	return socket, err
}

// Commit applies a batch atomically. Only if the socket cannot hold the batch is it split, at the places that AllowSplit marked.
func (c *Conn) Commit(b *Batch) error {
	if b.err != nil {
		return fmt.Errorf("encode the nftables table %s: %w", b.Table.Name, b.err)
	}
	if b.Len() == 0 {
		return nil
	}
	var limit int
	if err := c.control(func(fd int) (err error) {
		limit, err = unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF)
		return err
	}); err != nil {
		return fmt.Errorf("open nf_tables: %w", err)
	}
	parts, err := b.split(limit)
	if err != nil {
		return err
	}
	for _, part := range parts {
		if err := c.transact(part); err != nil {
			return fmt.Errorf("change the nftables table %s: %w", b.Table.Name, err)
		}
	}
	return nil
}

// split divides the batch into the fewest transactions of at most limit bytes each.
func (b *Batch) split(limit int) ([][]mnl.Message, error) {
	var parts [][]mnl.Message
	start, from, used := 0, 0, 0 // the current part has messages[start:from]
	for _, to := range append(b.cuts, len(b.messages)) {
		size := batchOverhead
		for _, m := range b.messages[from:to] {
			size += unix.NLMSG_HDRLEN + len(m.Data)
		}
		if size > limit {
			return nil, fmt.Errorf("the nftables table %s takes %d bytes in one transaction, but the kernel allows %d: raise the sysctl net.core.wmem_max to %[2]d: %[4]w",
				b.Table.Name, size, limit, unix.EMSGSIZE)
		}
		if used+size > limit {
			parts = append(parts, b.messages[start:from])
			start, used = from, 0
		}
		from, used = to, used+size-batchOverhead
	}
	return append(parts, b.messages[start:]), nil
}

// transact sends one transaction and waits for its result.
func (c *Conn) transact(messages []mnl.Message) error {
	messages[len(messages)-1].Header.Flags |= mnl.Acknowledge // errors are reported without the flag, and arrive first
	if err := c.extend(); err != nil {
		return err
	}
	sent, err := c.sock.SendMessages(framed(messages))
	if err != nil {
		return err
	}
	if err := c.extend(); err != nil { // the kernel has done its work during the send
		return err
	}
	last := sent[len(sent)-2].Header.Sequence
	for {
		got, err := c.sock.Receive()
		if err != nil {
			return err
		}
		for _, m := range got {
			if m.Header.Sequence == last {
				return nil
			}
		}
	}
}

// framed wraps messages in the begin and end marks of a transaction.
func framed(messages []mnl.Message) []mnl.Message {
	mark := func(kind int) mnl.Message {
		return mnl.Message{
			Header: mnl.Header{Type: mnl.HeaderType(kind), Flags: mnl.Request},
			Data:   []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, unix.NFNL_SUBSYS_NFTABLES >> 8, unix.NFNL_SUBSYS_NFTABLES},
		}
	}
	out := append(make([]mnl.Message, 0, len(messages)+2), mark(unix.NFNL_MSG_BATCH_BEGIN))
	return append(append(out, messages...), mark(unix.NFNL_MSG_BATCH_END))
}
