package keeper

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/ticker"
)

// Verb is the subcommand that runs Keep.
const Verb = "keep-names"

const (
	// processName is what process lists show. It differs from the program's, so that `pgrep -x weave` finds only the daemon.
	processName = "weave-keeper"
	// keepTime is how long a keeper waits for the next daemon. Resolvers wait five seconds for an answer.
	keepTime = 4 * time.Second
	socketFD = 3 // the keeper's descriptor of the socket for Queries
)

// Keep is the main function of a keeper.
func Keep() error {
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0) // without the name, the next daemon cannot end a stalled keeper
	names, err := givenListener()
	if err != nil {
		return fmt.Errorf("%w (this command is internal to weave)", err)
	}
	run := filepath.Dir(names.Addr().String())
	daemon, err := acceptOwn(names, time.Now().Add(keepTime))
	if err != nil {
		return err
	}
	taps, err := listen(Tap.socket(run))
	if err != nil {
		return err
	}
	items, err := follow(daemon)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(keepTime)
	if !fileutil.Exists(names.Addr().String()) { // a user's run directory vanishes with the last session
		names = relisten(names)
		taps = relisten(taps)
	}
	if len(items) == 0 || !fileutil.Exists(names.Addr().String()) {
		deadline = time.Now()
	}
	bridge(items, names, taps, deadline)
	return nil
}

// givenListener returns the socket that the daemon has opened.
func givenListener() (*net.UnixListener, error) {
	if err := unix.Listen(socketFD, unix.SOMAXCONN); err != nil { // again, so that the socket's credentials name this process
		return nil, os.NewSyscallError("listen", err)
	}
	socket := os.NewFile(socketFD, "socket")
	defer socket.Close()
	given, err := net.FileListener(socket)
	if err != nil {
		return nil, err
	}
	l, isUnix := given.(*net.UnixListener)
	if !isUnix {
		return nil, errors.New("the socket is no Unix socket")
	}
	return l, nil
}

// relisten returns a new listener at l's address, or l if that fails.
func relisten(l *net.UnixListener) *net.UnixListener {
	again, err := listen(l.Addr().(*net.UnixAddr))
	if err != nil {
		return l
	}
	_ = l.Close()
	return again
}

// acceptOwn accepts the next connection of this process's user.
func acceptOwn(l *net.UnixListener, deadline time.Time) (*net.UnixConn, error) {
	_ = l.SetDeadline(deadline) // fails only if l is closed
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if peercred.SameUser(c) {
			return c, nil
		}
		_ = c.Close()
	}
}

// follow keeps the daemon's items until its connection ends, and returns them by kind.
func follow(daemon *net.UnixConn) (map[Kind][]Item, error) {
	defer daemon.Close()
	standby, err := startStandby()
	if err != nil {
		return nil, err
	}
	const settleTime = 2 * time.Second
	tidy := time.AfterFunc(settleTime, resident.GiveBack)
	defer tidy.Stop()
	items := map[Key]Item{}
	err = receive(daemon, func(it Item) {
		tidy.Reset(settleTime)
		standby.remove(items[it.Key])
		items[it.Key].close()
		if len(it.FDs) > 0 {
			items[it.Key] = it
			standby.add(it)
			return
		}
		delete(items, it.Key)
		_, _ = daemon.Write([]byte{0}) // fails if the daemon has ended
	})
	byKind := map[Kind][]Item{}
	for _, it := range items {
		standby.remove(it)
		byKind[it.Kind] = append(byKind[it.Kind], it)
	}
	return byKind, err
}

// bridge keeps the items of a daemon that has ended, until the next one has taken them. After the deadline it keeps only those that give it
// a duty. A connection or a socket closes only after the items, so that the next daemon can open whatever it has not got.
func bridge(items map[Kind][]Item, names, taps *net.UnixListener, deadline time.Time) {
	socket := ticker.FileAt(names.Addr().String())
	var others sync.WaitGroup
	others.Go(func() { inParallel(items[Disposable], Item.close) })
	others.Go(func() {
		next, err := acceptOwn(taps, deadline)
		if err == nil {
			defer next.Close()
			handOver(next, items[Tap])
		}
		inParallel(items[Tap], Item.close)
		unlisten(taps)
	})
	var holders []*holder
	for _, it := range items[Queries] {
		holders = append(holders, hold(it))
	}
	next, err := acceptOwn(names, deadline)
	if err != nil {
		duties := []duty{denyNames(holders)}
		for _, it := range items[Transit] {
			duties = append(duties, onHost(it, followTransit))
		}
		for _, it := range items[Senders] {
			duties = append(duties, onHost(it, holdSenders))
		}
		next, err = stay(duties, names, socket)
	}
	if err == nil {
		defer next.Close()
		_ = taps.Close()
		others.Wait()
		var open []Item
		for _, h := range holders {
			h.putBack()
			if h.FDs != nil {
				open = append(open, h.Item)
			}
		}
		handOver(next, open)
	}
	inParallel(holders, (*holder).close)
	inParallel(items[Senders], Item.close)
	others.Wait()
	unlisten(names)
}

// handOver sends items to the next daemon, unless that ends or stalls meanwhile.
func handOver(next *net.UnixConn, items []Item) {
	_ = next.SetDeadline(time.Now().Add(keepTime))
	for _, it := range items {
		if send(next, it) != nil {
			return
		}
	}
}

// unlisten removes a socket and closes it.
func unlisten(l *net.UnixListener) {
	_ = os.Remove(l.Addr().String())
	_ = l.Close()
}
