package netlink

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// Thousands of rules in one transaction are written here directly: the library would have the kernel acknowledge and repeat each
// of them. The layout is that of include/uapi/linux/netfilter/nf_tables.h; attributes are those of netlink, numbers big endian.
const (
	batchPatience = 10 * time.Second
	elementsBytes = 60 << 10 // of a set's elements in one message: an attribute holds less than 64 KiB
	// batchOverhead is what a transaction takes of the send buffer beside its messages: the two marks, and 32 bytes that the kernel keeps.
	batchOverhead = 2*(unix.NLMSG_HDRLEN+4) + 32
)

// batchBuffer is the size in bytes that socket buffers are asked to have: a transaction is one message to the socket. The kernel takes
// memory only for what is queued. Root in a user namespace gets no more than net.core.wmem_max and rmem_max allow. Tests lower it.
var batchBuffer = 64 << 20

// attrs are netlink attributes being written.
type attrs struct{ b []byte }

func (a *attrs) bytes(kind uint16, data []byte) {
	a.b = binary.NativeEndian.AppendUint16(a.b, uint16(4+len(data)))
	a.b = binary.NativeEndian.AppendUint16(a.b, kind)
	a.b = append(a.b, data...)
	for len(a.b)%4 != 0 {
		a.b = append(a.b, 0)
	}
}

func (a *attrs) text(kind uint16, s string) { a.bytes(kind, append([]byte(s), 0)) }

func (a *attrs) u32(kind uint16, v uint32) {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], v)
	a.bytes(kind, b[:])
}

func (a *attrs) u64(kind uint16, v uint64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], v)
	a.bytes(kind, b[:])
}

// nest writes an attribute of attributes.
func (a *attrs) nest(kind uint16, inner func()) {
	at := len(a.b)
	a.b = binary.NativeEndian.AppendUint16(a.b, 0)
	a.b = binary.NativeEndian.AppendUint16(a.b, kind|unix.NLA_F_NESTED)
	inner()
	binary.NativeEndian.PutUint16(a.b[at:], uint16(len(a.b)-at))
}

// verdict writes what is to be done with a packet.
func (a *attrs) verdict(code int32, chain string) {
	a.nest(unix.NFTA_DATA_VERDICT, func() {
		a.u32(unix.NFTA_VERDICT_CODE, uint32(code))
		if chain != "" {
			a.text(unix.NFTA_VERDICT_CHAIN, chain)
		}
	})
}

// batch is one transaction on a table.
type batch struct {
	table    string
	family   byte // 0: bridge
	messages []mnl.Message
	cuts     []int // indexes of the messages before which it may be split, ascending
	err      error // of encoding; commit returns it
}

// mayCut allows commit to end a transaction here if the socket cannot hold the whole batch. The table must work in that state.
func (b *batch) mayCut() { b.cuts = append(b.cuts, len(b.messages)) }

// split returns the fewest transactions that have at most room bytes each.
func (b *batch) split(room int) ([][]mnl.Message, error) {
	var parts [][]mnl.Message
	start, from, used := 0, 0, 0 // the current part has messages[start:from]
	for _, to := range append(b.cuts, len(b.messages)) {
		size := batchOverhead
		for _, m := range b.messages[from:to] {
			size += unix.NLMSG_HDRLEN + len(m.Data)
		}
		if size > room {
			return nil, fmt.Errorf("the nftables table %s takes %d bytes in one transaction, but the kernel allows %d: raise the sysctl net.core.wmem_max to %[2]d: %[4]w",
				b.table, size, room, unix.EMSGSIZE)
		}
		if used+size > room {
			parts = append(parts, b.messages[start:from])
			start, used = from, 0
		}
		from, used = to, used+size-batchOverhead
	}
	return append(parts, b.messages[start:]), nil
}

// add puts a message on the batch.
func (b *batch) add(kind int, flags mnl.HeaderFlags, write func(*attrs)) {
	a := attrs{b: make([]byte, 0, 512)}
	a.b = append(a.b, cmp.Or(b.family, unix.NFPROTO_BRIDGE), unix.NFNETLINK_V0, 0, 0)
	write(&a)
	b.messages = append(b.messages, mnl.Message{
		Header: mnl.Header{Type: mnl.HeaderType(unix.NFNL_SUBSYS_NFTABLES<<8 | kind), Flags: mnl.Request | flags}, Data: a.b,
	})
}

func (b *batch) newTable() {
	b.add(unix.NFT_MSG_NEWTABLE, mnl.Create, func(a *attrs) { a.text(unix.NFTA_TABLE_NAME, b.table) })
}

func (b *batch) delTable() {
	b.add(unix.NFT_MSG_DELTABLE, 0, func(a *attrs) { a.text(unix.NFTA_TABLE_NAME, b.table) })
}

// newChain makes a chain, at a hook if there is a priority for it.
func (b *batch) newChain(name string) {
	b.add(unix.NFT_MSG_NEWCHAIN, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_CHAIN_TABLE, b.table)
		a.text(unix.NFTA_CHAIN_NAME, name)
	})
}

func (b *batch) newBase(name string, hook uint32, priority int32) {
	b.newBaseOfType(name, nftables.ChainTypeFilter, hook, priority)
}

func (b *batch) newBaseOfType(name string, kind nftables.ChainType, hook uint32, priority int32) {
	b.add(unix.NFT_MSG_NEWCHAIN, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_CHAIN_TABLE, b.table)
		a.text(unix.NFTA_CHAIN_NAME, name)
		a.nest(unix.NFTA_CHAIN_HOOK, func() {
			a.u32(unix.NFTA_HOOK_HOOKNUM, hook)
			a.u32(unix.NFTA_HOOK_PRIORITY, uint32(priority))
		})
		a.u32(unix.NFTA_CHAIN_POLICY, 1) // NF_ACCEPT
		a.text(unix.NFTA_CHAIN_TYPE, string(kind))
	})
}

// flushRules takes all rules out of a chain, or of the table.
func (b *batch) flushRules(chain string) {
	b.add(unix.NFT_MSG_DELRULE, 0, func(a *attrs) {
		a.text(unix.NFTA_RULE_TABLE, b.table)
		if chain != "" {
			a.text(unix.NFTA_RULE_CHAIN, chain)
		}
	})
}

func (b *batch) delChain(name string) {
	b.add(unix.NFT_MSG_DELCHAIN, 0, func(a *attrs) {
		a.text(unix.NFTA_CHAIN_TABLE, b.table)
		a.text(unix.NFTA_CHAIN_NAME, name)
	})
}

func (b *batch) rule(chain string, exprs ...expression) {
	b.add(unix.NFT_MSG_NEWRULE, mnl.Create|unix.NLM_F_APPEND, func(a *attrs) {
		a.text(unix.NFTA_RULE_TABLE, b.table)
		a.text(unix.NFTA_RULE_CHAIN, chain)
		a.nest(unix.NFTA_RULE_EXPRESSIONS, func() {
			for _, e := range exprs {
				a.nest(unix.NFTA_LIST_ELEM, func() {
					a.text(unix.NFTA_EXPR_NAME, e.name)
					a.nest(unix.NFTA_EXPR_DATA, func() { e.write(a) })
				})
			}
		})
	})
}

// ruleOf is rule for the library's expressions, with a comment unless that is empty.
func (b *batch) ruleOf(chain, comment string, exprs []expr.Any) {
	b.add(unix.NFT_MSG_NEWRULE, mnl.Create|unix.NLM_F_APPEND, func(a *attrs) {
		a.text(unix.NFTA_RULE_TABLE, b.table)
		a.text(unix.NFTA_RULE_CHAIN, chain)
		a.nest(unix.NFTA_RULE_EXPRESSIONS, func() {
			for _, e := range exprs {
				data, err := expr.Marshal(b.family, e)
				b.err = cmp.Or(b.err, err)
				a.bytes(unix.NFTA_LIST_ELEM|unix.NLA_F_NESTED, data)
			}
		})
		if comment != "" {
			a.bytes(unix.NFTA_RULE_USERDATA, userdata.AppendString(nil, userdata.TypeComment, comment))
		}
	})
}

// Attributes that x/sys/unix has not.
const (
	setDescConcat = 2      // NFTA_SET_DESC_CONCAT
	setFieldLen   = 1      // NFTA_SET_FIELD_LEN
	setElemKeyEnd = 10     // NFTA_SET_ELEM_KEY_END
	setConcat     = 1 << 7 // NFT_SET_CONCAT
)

// setSpec is a set of the table. A map's elements say where a packet goes.
type setSpec struct {
	name    string
	keyType uint32 // as nft numbers its data types, for those who list it
	keyLen  uint32
	flags   uint32
	timeout time.Duration // elements go by themselves
	size    uint32        // at most; 0: any
	fields  []uint32      // bytes of the parts of a key of which each is a range
}

// nft's data types (include/datatype.h of nftables), six bits each in a concatenation.
const (
	nftTypeIPv4, nftTypeIPv6, nftTypeEther, nftTypeProto, nftTypePort, nftTypeMark, nftTypeIfname = 7, 8, 9, 12, 13, 19, 41
)

func concat(types ...uint32) uint32 {
	var out uint32
	for _, t := range types {
		out = out<<6 | t
	}
	return out
}

func (b *batch) newSet(s setSpec) {
	b.add(unix.NFT_MSG_NEWSET, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_SET_TABLE, b.table)
		a.text(unix.NFTA_SET_NAME, s.name)
		a.u32(unix.NFTA_SET_FLAGS, s.flags)
		a.u32(unix.NFTA_SET_KEY_TYPE, s.keyType)
		a.u32(unix.NFTA_SET_KEY_LEN, s.keyLen)
		a.u32(unix.NFTA_SET_ID, uint32(len(b.messages)+1))
		if s.flags&unix.NFT_SET_MAP != 0 {
			a.u32(unix.NFTA_SET_DATA_TYPE, unix.NFT_DATA_VERDICT)
		}
		if s.size > 0 {
			a.nest(unix.NFTA_SET_DESC, func() { a.u32(unix.NFTA_SET_DESC_SIZE, s.size) })
		}
		if len(s.fields) > 0 {
			a.nest(unix.NFTA_SET_DESC, func() {
				a.nest(setDescConcat, func() {
					for _, n := range s.fields {
						a.nest(unix.NFTA_LIST_ELEM, func() { a.u32(setFieldLen, n) })
					}
				})
			})
		}
		if s.timeout > 0 {
			a.u64(unix.NFTA_SET_TIMEOUT, uint64(s.timeout.Milliseconds()))
			a.u32(unix.NFTA_SET_GC_INTERVAL, 5000)
		}
	})
}

func (b *batch) delSet(name string) {
	b.add(unix.NFT_MSG_DELSET, 0, func(a *attrs) {
		a.text(unix.NFTA_SET_TABLE, b.table)
		a.text(unix.NFTA_SET_NAME, name)
	})
}

// element is one of a set; the end of an interval is not in it.
type element struct {
	key  []byte
	end  bool
	last []byte // where parts of keys are ranges: up to this
	call string // of a map: a chain
}

// elements adds to a set, or takes away from it.
func (b *batch) elements(kind int, set string, list []element) {
	for len(list) > 0 {
		b.add(kind, mnl.Create, func(a *attrs) {
			a.text(unix.NFTA_SET_ELEM_LIST_TABLE, b.table)
			a.text(unix.NFTA_SET_ELEM_LIST_SET, set)
			a.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS, func() {
				for ; len(list) > 0 && len(a.b) < elementsBytes; list = list[1:] {
					e := list[0]
					a.nest(unix.NFTA_LIST_ELEM, func() {
						a.nest(unix.NFTA_SET_ELEM_KEY, func() { a.bytes(unix.NFTA_DATA_VALUE, e.key) })
						if e.end {
							a.u32(unix.NFTA_SET_ELEM_FLAGS, unix.NFT_SET_ELEM_INTERVAL_END)
						}
						if e.last != nil {
							a.nest(setElemKeyEnd, func() { a.bytes(unix.NFTA_DATA_VALUE, e.last) })
						}
						if e.call != "" {
							a.nest(unix.NFTA_SET_ELEM_DATA, func() { a.verdict(unix.NFT_JUMP, e.call) })
						}
					})
				}
			})
		})
	}
}

// flushSet takes all elements out of a set.
func (b *batch) flushSet(name string) {
	b.add(unix.NFT_MSG_DELSETELEM, 0, func(a *attrs) {
		a.text(unix.NFTA_SET_ELEM_LIST_TABLE, b.table)
		a.text(unix.NFTA_SET_ELEM_LIST_SET, name)
	})
}

// objectCounter is NFT_OBJECT_COUNTER.
const objectCounter = 1

func (b *batch) newCounter(name string) {
	b.add(unix.NFT_MSG_NEWOBJ, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_OBJ_TABLE, b.table)
		a.text(unix.NFTA_OBJ_NAME, name)
		a.u32(unix.NFTA_OBJ_TYPE, objectCounter)
		a.nest(unix.NFTA_OBJ_DATA, func() {})
	})
}

func (b *batch) delCounter(name string) {
	b.add(unix.NFT_MSG_DELOBJ, 0, func(a *attrs) {
		a.text(unix.NFTA_OBJ_TABLE, b.table)
		a.text(unix.NFTA_OBJ_NAME, name)
		a.u32(unix.NFTA_OBJ_TYPE, objectCounter)
	})
}

// enlarge gives a socket of nf_tables the largest buffers that the kernel grants.
func enlarge(conn *mnl.Conn) error {
	return errors.Join(conn.SetWriteBuffer(batchBuffer), conn.SetReadBuffer(batchBuffer))
}

// libraryConn opens the library's connection to nf_tables; namespace 0 is the calling thread's. The library has each rule acknowledged
// and echoed, so batch is the better way for more than a hundred.
func libraryConn(namespace int) (*nftables.Conn, error) {
	deadline := func(c *mnl.Conn) error { return c.SetDeadline(time.Now().Add(filterPatience)) }
	conn, err := nftables.New(nftables.WithNetNSFd(namespace), nftables.AsLasting(), nftables.WithSockOptions(deadline, enlarge))
	if err != nil {
		return nil, fmt.Errorf("open nf_tables: %w", err)
	}
	return conn, nil
}

// nftConn opens a socket for batches.
func (h *Host) nftConn() (*mnl.Conn, error) { return h.space.nftConn() }

func (s *space) nftConn() (*mnl.Conn, error) {
	conn, err := mnl.Dial(unix.NETLINK_NETFILTER, &mnl.Config{NetNS: int(s.file.Fd())})
	if err != nil {
		return nil, fmt.Errorf("open nf_tables: %w", err)
	}
	if err := errors.Join(conn.SetDeadline(time.Now().Add(batchPatience)), enlarge(conn)); err != nil {
		conn.Close()
		return nil, fmt.Errorf("open nf_tables: %w", err)
	}
	return conn, nil
}

// commit applies a batch atomically, unless it must be split: see mayCut.
func (h *Host) commit(b *batch) error {
	if len(b.messages) == 0 {
		return nil
	}
	conn, err := h.nftConn()
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := cmp.Or(h.writer, h).wrote.add(conn); err != nil {
		return fmt.Errorf("open nf_tables: %w", err)
	}
	return b.send(conn)
}

// send commits the batch in as few transactions as the socket allows.
func (b *batch) send(conn *mnl.Conn) error {
	if b.err != nil {
		return fmt.Errorf("encode the nftables table %s: %w", b.table, b.err)
	}
	room, err := sendBuffer(conn)
	if err != nil {
		return fmt.Errorf("open nf_tables: %w", err)
	}
	parts, err := b.split(room)
	if err != nil {
		return err
	}
	for _, part := range parts {
		if err := transact(conn, part); err != nil {
			return fmt.Errorf("change the nftables table %s: %w", b.table, err)
		}
	}
	return nil
}

// sendBuffer returns the size of a socket's send buffer.
func sendBuffer(conn *mnl.Conn) (size int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	failed := raw.Control(func(fd uintptr) { size, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF) })
	return size, errors.Join(failed, err)
}

// transact sends one transaction and waits for its result.
func transact(conn *mnl.Conn, messages []mnl.Message) error {
	messages[len(messages)-1].Header.Flags |= mnl.Acknowledge // errors come anyway, before it
	sent, err := conn.SendMessages(framed(messages))
	if err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Now().Add(batchPatience)); err != nil { // the kernel has done its work during the send
		return err
	}
	last := sent[len(sent)-2].Header.Sequence
	for {
		got, err := conn.Receive()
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

// framed puts the messages between the two that make a transaction of them.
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
