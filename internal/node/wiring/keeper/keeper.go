package keeper

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/wait"
)

// patience is how long the daemon waits for its keeper before it replaces it.
const patience = 2 * time.Second

// Keeper is the daemon's side of its keeper, and of the previous daemon's.
type Keeper struct {
	program func() string
	run     string
	needed  chan struct{} // closed with the first item
	need    func()        // closes needed

	mu        sync.Mutex
	items     map[Key]Item
	inherited map[Key]Item
	process   *process // nil while none runs
	left      bool
}

// process is a running keeper.
type process struct {
	*os.Process
	link  *net.UnixConn
	ended chan struct{} // closed when it has exited
}

// New returns the Keeper of a daemon with a run directory. program returns the path of the running program; if it is nil, no keeper starts.
func New(program func() string, run string) *Keeper {
	k := &Keeper{program: program, run: run, needed: make(chan struct{}), items: map[Key]Item{}, inherited: map[Key]Item{}}
	k.need = sync.OnceFunc(func() { close(k.needed) })
	return k
}

// Put gives the keeper copies of an item's descriptors, in place of those with the same key. They must stay open until Drop or Leave.
func (k *Keeper) Put(it Item) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.items[it.Key] = it
	k.need()
	k.exchange(func(link *net.UnixConn) error { return send(link, it) })
}

// Drop returns when the keeper has closed its copies of an item. After Leave it does nothing.
func (k *Keeper) Drop(key Key) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.drop(key)
}

// drop is like Drop. The keeper has then also read all earlier messages. k.mu must be held.
func (k *Keeper) drop(key Key) {
	delete(k.items, key)
	k.exchange(func(link *net.UnixConn) error {
		if err := send(link, Item{Key: key}); err != nil {
			return err
		}
		_, err := link.Read(make([]byte, 1))
		return err
	})
}

// exchange calls f with the link to the keeper, if one runs. If f fails, it kills the keeper, so that no stale copy stays. k.mu must be held.
func (k *Keeper) exchange(f func(link *net.UnixConn) error) {
	if k.process == nil {
		return
	}
	_ = k.process.link.SetDeadline(time.Now().Add(patience))
	if f(k.process.link) != nil {
		k.kill()
	}
}

// kill ends the keeper, if one runs. k.mu must be held.
func (k *Keeper) kill() {
	p := k.process
	if p == nil {
		return
	}
	k.process = nil
	_ = p.Kill() // fails if it has exited
	select {
	case <-p.ended:
	case <-time.After(patience):
	}
	_ = p.link.Close()
	removeSockets(k.run)
}

// removeSockets removes the sockets of a keeper that was killed.
func removeSockets(run string) {
	for kind := range sockets {
		_ = os.Remove(kind.socket(run).Name)
	}
}

var errEnded = errors.New("it has ended, or did not answer")

// Run starts a keeper once there is an item, and returns an error when that has ended. It returns nil when ctx ends. Run must not be called
// before Inherit(Queries), which ends the previous keeper.
func (k *Keeper) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-k.needed:
	}
	k.mu.Lock()
	err := k.ensure()
	p := k.process
	k.mu.Unlock()
	if p == nil {
		return err
	}
	select {
	case <-ctx.Done():
		return nil
	case <-p.ended:
		return errEnded
	}
}

// ensure starts a keeper and gives it all items, unless one runs or none should. k.mu must be held.
func (k *Keeper) ensure() (err error) {
	if k.program == nil || k.left {
		return nil
	}
	if k.process != nil && !wait.IsClosed(k.process.ended) {
		return nil
	}
	k.kill()
	if k.process, err = k.start(); err != nil {
		return fmt.Errorf("start it: %w", err)
	}
	for _, it := range k.items {
		k.exchange(func(link *net.UnixConn) error { return send(link, it) })
	}
	if k.process == nil {
		return errEnded
	}
	return nil
}

// start starts a keeper with its socket for Queries, and makes the first connection to it.
func (k *Keeper) start() (*process, error) {
	at := Queries.socket(k.run)
	l, err := listen(at)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	socket, err := l.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	link, err := net.DialUnix(at.Net, nil, at)
	if err != nil {
		return nil, err
	}
	// The keeper may stay for long, and must not hold a lock or pipe of the launch's caller. Kernels before 5.11 lack the flag.
	_ = unix.CloseRange(socketFD, math.MaxInt32, unix.CLOSE_RANGE_CLOEXEC)
	cmd := exec.Command(k.program(), Verb)
	cmd.Args[0] = filepath.Base(os.Args[0])
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{socket}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		_ = link.Close()
		return nil, err
	}
	p := &process{Process: cmd.Process, link: link, ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // the keeper has no one to tell why it ends
		close(p.ended)
	}()
	return p, nil
}

// listen creates a socket for this user, in place of one that a killed keeper has left. Closing the listener leaves the file.
func listen(at *net.UnixAddr) (*net.UnixListener, error) {
	_ = os.Remove(at.Name)
	l, err := net.ListenUnix(at.Net, at)
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err := os.Chmod(at.Name, 0o600); err != nil {
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

// Leave tells the keeper that the daemon ends, and has stopped reading its queues. A crash has the same effect.
func (k *Keeper) Leave() (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.items) == 0 {
		k.kill()
	} else {
		err = k.ensure()
		k.drop(Key{Kind: Disposable}) // waits until a new keeper listens
	}
	if k.process != nil {
		_ = k.process.link.Close()
	}
	k.process = nil
	k.left = true
	return err
}

// Dismiss ends the keeper, for a daemon that leaves nothing to the next one.
func (k *Keeper) Dismiss() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.kill()
	k.left = true
}
