package queries

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// TablePrefix begins the names of this package's tables.
const TablePrefix = "weave-names"

var (
	table       = nft.Table{Family: nft.FamilyInet, Name: TablePrefix}.Owned()
	streamTable = nft.Table{Family: nft.FamilyInet, Name: TablePrefix + "-tcp"}.Owned()
)

const (
	port         = 53
	queueNumber  = 53053
	markOwn      = 0x77650035 // on answers, and on the connections of Dial
	markDiverted = 0x77650036
)

// Open starts to queue the queries of a namespace, and returns the files for New. It sets the loopback interface up, by which answers arrive.
func Open(ns *netns.NS) (files []*os.File, err error) {
	defer closeOnError(&files, &err)
	lo, err := ns.LinkByName("lo")
	if err == nil && !netns.IsUp(lo.Attrs()) {
		err = ns.LinkSetUp(lo)
	}
	if err != nil {
		return nil, fmt.Errorf("set lo up: %w", err)
	}
	err = ns.Do(func() error {
		for _, kind := range [][2]int{{unix.AF_NETLINK, unix.NETLINK_NETFILTER}, {unix.AF_INET, unix.IPPROTO_RAW}, {unix.AF_INET6, unix.IPPROTO_RAW}} {
			fd, err := unix.Socket(kind[0], unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, kind[1])
			if err != nil && kind[0] == unix.AF_INET6 { // the kernel has no IPv6
				break
			}
			if err != nil {
				return os.NewSyscallError("socket", err)
			}
			if files = append(files, os.NewFile(uintptr(fd), "queries")); kind[0] == unix.AF_NETLINK {
				err = bind(fd)
			} else {
				err = os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, markOwn))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return files, err
	}
	var owner *os.File
	err = withQueue(func(queue nft.Expr) (err error) {
		owner, err = nft.CommitOwned(ns, queueRules(queue))
		return err
	})
	if err != nil {
		return files, err
	}
	return append([]*os.File{owner}, files...), nil
}

// withQueue calls commit with the statement for the queue that the kernel supports.
func withQueue(commit func(queue nft.Expr) error) error {
	err := commit(nft.Queue(queueNumber))
	if errors.Is(err, unix.ENOENT) {
		err = commit(nft.QueueTarget(queueNumber))
	}
	if errors.Is(err, unix.ENOENT) {
		err = fmt.Errorf("the kernel has neither of the modules nft_queue and xt_NFQUEUE: %w", err)
	}
	return err
}

// queueRules returns the content of the table that queues queries.
func queueRules(queue nft.Expr) *nft.Batch {
	b := table.Batch()
	b.AddBaseChain("output", nft.Hook{Num: nft.Output, Priority: nft.PriorityRaw - 10})
	// Every packet of the container passes this chain, and most are TCP for other ports.
	b.Rule("output", nft.Proto(unix.IPPROTO_TCP), nft.Transport(2, 2, nft.R0), nft.IsNot(nft.R0, nft.U16(port)...), nft.Accept())
	b.Rule("output", marked(markOwn), nft.Proto(unix.IPPROTO_UDP), nft.NoTrack()) // or an answer would clash with a translated query
	b.Rule("output", marked(markOwn), nft.Accept())
	b.Rule("output", marked(markDiverted), nft.Accept()) // a packet that waits while Listen adds hooks passes this one again
	deliverAnswers(b, queue)
	for _, query := range matchQueries() {
		b.Rule("output", query, queue)
	}
	return b
}

// matchQueries returns a match for each kind of packet that is queued.
func matchQueries() []nft.Expr {
	const (
		questions = 8 + 4 // offset of their number, behind the UDP header
		tcpFlags  = 13
	)
	return []nft.Expr{
		nft.Seq(nft.Proto(unix.IPPROTO_UDP), nft.DestPort(port), nft.Transport(questions, 2, nft.R0), nft.Is(nft.R0, nft.U16(1)...)),
		nft.Seq(nft.Proto(unix.IPPROTO_TCP), nft.DestPort(port), nft.Transport(tcpFlags, 1, nft.R0), nft.Mask(nft.R0, syn|ack), nft.Is(nft.R0, syn)),
	}
}

// Flags of TCP.
const syn, rst, ack = 0x02, 0x04, 0x10

func marked(mark uint32) nft.Expr { return nft.MetaIs(unix.NFT_META_MARK, nft.Native32(mark)...) }

// Listen opens listeners in a namespace for the connections that Divert sends there. It returns the owner of their table, and then the
// listeners.
func Listen(ns *netns.NS) (files []*os.File, err error) {
	defer closeOnError(&files, &err)
	var listeners []netip.AddrPort
	err = ns.Do(func() error {
		for _, a := range []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 11}), netip.IPv6Loopback()} {
			l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
			if err != nil && a.Is6() { // the namespace has no IPv6
				break
			}
			if err != nil {
				return err
			}
			listeners = append(listeners, netip.AddrPortFrom(a, uint16(l.Addr().(*net.TCPAddr).Port)))
			f, err := l.File()
			if _ = l.Close(); err != nil {
				return err
			}
			files = append(files, f)
		}
		return nil
	})
	if err != nil {
		return files, err
	}
	var owner *os.File
	err = withQueue(func(queue nft.Expr) (err error) {
		b := streamTable.Batch() // without hooks: when the kernel undoes one after a failure, it drops all queued packets
		b.AddChain(deliverChain)
		b.Rule(deliverChain, queue)
		owner, err = nft.CommitOwned(ns, b)
		return err
	})
	if err != nil {
		return files, err
	}
	return append([]*os.File{owner}, files...), nft.CommitAs(owner, divertRules(listeners))
}

// divertRules returns the chains that lead connections to the listeners.
func divertRules(listeners []netip.AddrPort) *nft.Batch {
	b := streamTable.Batch()
	b.AddBaseChain("output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT - 2}) // before Docker's rules
	for _, at := range listeners {
		b.Rule("output", marked(markDiverted), nft.IPOf(at.Addr()).Match(), nft.Proto(unix.IPPROTO_TCP), nft.DNAT(at))
	}
	deliverStreams(b, listeners)
	return b
}

func closeOnError(files *[]*os.File, err *error) {
	if *err != nil {
		Close(*files)
		*files = nil
	}
}

// Close closes the files of Open or Listen. The owner of the table comes last, because it takes some milliseconds.
func Close(files []*os.File) {
	for _, f := range slices.Backward(files) {
		_ = f.Close()
	}
}
