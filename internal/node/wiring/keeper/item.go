package keeper

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// A Kind says what the files of an Item are.
type Kind string

const (
	// Queries are the files of queries.Open. A release that changes those must choose another socket.
	Queries Kind = ""
	// Tap is the TAP device of a user's container.
	Tap Kind = "tap"
	// Disposable files are slow to close, and of no use to the next daemon. The keeper closes them as soon as its daemon has ended,
	// because the kernel drops a namespace's waiting queries when a table with hooks goes.
	Disposable Kind = "disposable"
	// Transit is the host's network namespace, in which the daemon leaves runtime.TransitRules.
	Transit Kind = "transit"
	// Senders are the file of fastdp.Devices.KeepSenders and the host's network namespace. The next daemon opens its own.
	Senders Kind = "senders"
)

// sockets are the names of the keeper's sockets in the run directory.
var sockets = map[Kind]string{Queries: "names.sock", Tap: "taps.sock"}

func (k Kind) socket(run string) *net.UnixAddr {
	return &net.UnixAddr{Net: "unixpacket", Name: filepath.Join(run, sockets[k])}
}

// A Key identifies an Item.
type Key struct {
	Namespace runtime.Identity
	Kind      Kind   `json:",omitempty"`
	Interface string `json:",omitempty"` // of a Tap; the bridge for Transit and Senders
}

// An Item is a group of files in a namespace.
type Item struct {
	Key
	Suffixes []string `json:",omitempty"` // of Queries: for dns.MayClaim
	Domain   string   `json:",omitempty"` // of Queries: its names must not reach other servers
	Watched  bool     `json:",omitempty"` // of Queries: they need queries.Queue.Unwatch

	// Pinned holds the names of Queries that must not reach the engine's server, with their addresses.
	Pinned map[string][]netip.Addr `json:",omitempty"`

	// FDs are the descriptors. An os.File would join the runtime's poller, and wake the keeper for each packet.
	FDs []int `json:"-"`
}

// Files returns files that own the item's descriptors.
func (it Item) Files() []*os.File {
	files := make([]*os.File, len(it.FDs))
	for i, fd := range it.FDs {
		files[i] = os.NewFile(uintptr(fd), "kept")
	}
	return files
}

// close closes the descriptors, the first one last, as queries.Close does.
func (it Item) close() {
	for _, fd := range slices.Backward(it.FDs) {
		_ = unix.Close(fd)
	}
}

// closersAtOnce limits the threads that close items. They wait for the kernel together.
const closersAtOnce = 128

// inParallel calls f for each element, and waits for the calls.
func inParallel[T any](list []T, f func(T)) {
	var calls sync.WaitGroup
	slots := make(chan struct{}, closersAtOnce)
	for _, element := range list {
		slots <- struct{}{}
		calls.Go(func() {
			f(element)
			<-slots
		})
	}
	calls.Wait()
}

// send sends an item in one message. An item without descriptors asks the keeper to drop its copy.
func send(to *net.UnixConn, it Item) error {
	text, _ := json.Marshal(it) // plain data
	var rights []byte
	if len(it.FDs) > 0 {
		rights = unix.UnixRights(it.FDs...)
	}
	_, _, err := to.WriteMsgUnix(text, rights, nil)
	return err
}

var errTruncated = errors.New("descriptors were lost; the limit of open files may be too low")

// receive calls f with each item until the connection ends. f owns the descriptors. receive returns nil if the other side has closed.
func receive(from *net.UnixConn, f func(Item)) error {
	const maxText, maxFDs = 256 << 10, 16 // by default, Linux sends no longer message
	text := make([]byte, maxText)
	oob := make([]byte, unix.CmsgSpace(4*maxFDs))
	for {
		n, oobn, flags, _, err := from.ReadMsgUnix(text, oob)
		if errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET) {
			return nil
		}
		if err != nil {
			return err
		}
		it := Item{FDs: descriptors(oob[:oobn])}
		err = json.Unmarshal(text[:n], &it)
		if flags&unix.MSG_CTRUNC != 0 {
			err = errTruncated
		}
		if err != nil {
			it.close()
			return err
		}
		f(it)
	}
}

// descriptors returns the descriptors that came with a message.
func descriptors(oob []byte) (fds []int) {
	messages, _ := unix.ParseSocketControlMessage(oob) // the kernel has encoded them
	for _, m := range messages {
		rights, _ := unix.ParseUnixRights(&m) // other kinds of message have none
		fds = append(fds, rights...)
	}
	return fds
}
