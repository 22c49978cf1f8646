package names

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/dns/server"
	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/queries"
	"weave.example/weave/runtime/rootless"
)

// KeepVerb is the subcommand that runs Keep.
const KeepVerb = "keep-names"

const (
	// keeperSocket is in the daemon's run directory. A release that changes the files of queries.Open must choose another name.
	keeperSocket = "names.sock"
	// keepTime is how long a keeper waits for the next daemon. Resolvers wait five seconds for an answer.
	keepTime = 4 * time.Second
	maxHeld  = 256 // queries of one namespace; more are passed
)

// bequest is the queue of a namespace on its way to the next daemon.
type bequest struct {
	Namespace runtime.Identity
	Suffixes  []string // for dns.MayClaim
	files     []*os.File
}

// Bequeath stops serving the intercepted namespaces, and hands their queues to a keeper: a process that runs program with KeepVerb. run is
// the daemon's run directory.
func (l *Loop) Bequeath(program, run string) error {
	if l == nil || program == "" {
		return nil
	}
	l.interceptions.mu.Lock()
	running := maps.Clone(l.interceptions.running)
	l.interceptions.mu.Unlock()
	if len(running) == 0 {
		return nil
	}
	keeper, err := startKeeper(program, keeperAt(run))
	if err != nil {
		return fmt.Errorf("start the keeper of queries: %w", err)
	}
	defer keeper.Close()
	for id, x := range running {
		x.pause()
		err = errors.Join(err, x.queue.Unwatch(), bequest{id, append(x.client.Suffixes(), string(l.Cfg.Domain)), x.files}.send(keeper))
	}
	return err
}

func keeperAt(run string) *net.UnixAddr {
	return &net.UnixAddr{Net: "unixpacket", Name: filepath.Join(run, keeperSocket)}
}

// startKeeper starts a keeper and connects to it.
func startKeeper(program string, at *net.UnixAddr) (*net.UnixConn, error) {
	_ = os.Remove(at.Name) // of a keeper that was killed
	l, err := net.ListenUnix(at.Net, at)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	cmd := exec.Command(program, KeepVerb)
	cmd.Dir, cmd.ExtraFiles, cmd.SysProcAttr = "/", []*os.File{socket}, &syscall.SysProcAttr{Setsid: true}
	if err := errors.Join(os.Chmod(at.Name, 0o600), cmd.Start()); err != nil {
		return nil, err
	}
	go func() { _ = cmd.Wait() }()
	l.SetUnlinkOnClose(false)
	return dialKeeper(at)
}

func dialKeeper(at *net.UnixAddr) (*net.UnixConn, error) {
	c, err := net.DialUnix(at.Net, nil, at)
	if err != nil {
		return nil, err
	}
	return c, c.SetDeadline(time.Now().Add(keepTime))
}

// Inherit takes the queues from the previous daemon's keeper, if that still waits. Intercept uses them, and done closes the rest.
func (l *Loop) Inherit(run string) (done func()) {
	if l == nil {
		return func() {}
	}
	inherited := map[runtime.Identity][]*os.File{}
	if keeper, err := dialKeeper(keeperAt(run)); err == nil {
		for _, b := range receive(keeper) {
			inherited[b.Namespace] = b.files
		}
	}
	all := &l.interceptions
	all.mu.Lock()
	defer all.mu.Unlock()
	all.inherited = inherited
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		for _, files := range all.inherited {
			go queries.Close(files)
		}
		all.inherited = nil
	}
}

// Keep is the main function of a keeper, which bridges a restart of the daemon. It holds back the queries that may be for weave's names, so
// that no other server denies them, and passes all others. If no daemon comes within keepTime, it passes them all and returns.
func Keep() error {
	socket := os.NewFile(3, keeperSocket)
	listener, err := net.FileListener(socket)
	if _ = socket.Close(); err != nil {
		return fmt.Errorf("%w (this command is internal to weave)", err)
	}
	l := listener.(*net.UnixListener)
	_ = l.SetDeadline(time.Now().Add(keepTime))
	previous, err := acceptOwn(l)
	if err != nil {
		return err
	}
	all := receive(previous)
	var next *net.UnixConn
	decided := make(chan struct{})
	var holding sync.WaitGroup
	for _, b := range all {
		q, err := queries.New(b.files)
		if err != nil {
			continue
		}
		go func() { <-decided; q.Stop() }()
		holding.Go(func() {
			held, release := hold(q, b.Suffixes), q.PutBack
			if <-decided; next == nil {
				release = q.Pass
				defer queries.Close(b.files) // at once: nobody reads the queue
			}
			for _, m := range held {
				release(m)
			}
		})
	}
	next, _ = acceptOwn(l)
	close(decided)
	holding.Wait()
	_ = os.Remove(l.Addr().String()) // only now, so that a daemon that comes late waits until the queues are free
	for _, b := range all {
		if next != nil {
			err = errors.Join(err, b.send(next))
		}
	}
	return err
}

// hold returns the queries that it has held back until the queue was stopped.
func hold(q *queries.Queue, suffixes []string) (held []queries.Query) {
	for {
		m, err := q.Read()
		switch {
		case err != nil:
			return held
		case len(held) < maxHeld && server.MayClaim(m.Message, suffixes):
			held = append(held, m)
		default:
			q.Pass(m)
		}
	}
}

// acceptOwn accepts the next connection of this process's user.
func acceptOwn(l *net.UnixListener) (*net.UnixConn, error) {
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if peercred.SameUser(c) {
			return c, c.SetDeadline(time.Now().Add(keepTime))
		}
		_ = c.Close()
	}
}

func (b bequest) send(to *net.UnixConn) error {
	text, _ := json.Marshal(b) // plain data
	_, _, err := to.WriteMsgUnix(text, unix.UnixRights(rootless.Descriptors(b.files)...), nil)
	return err
}

// receive reads bequests until the connection ends, and closes it.
func receive(from *net.UnixConn) (all []bequest) {
	defer from.Close()
	text, oob := make([]byte, 64<<10), make([]byte, unix.CmsgSpace(4*16))
	for {
		n, oobn, _, _, err := from.ReadMsgUnix(text, oob)
		if err != nil {
			return all
		}
		b := bequest{files: rootless.Files(oob[:oobn])}
		if json.Unmarshal(text[:n], &b) != nil {
			queries.Close(b.files)
			return all
		}
		all = append(all, b)
	}
}
