package keeper

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
)

// Inherit gets the items of a kind from the previous daemon's keeper, if that still waits. Take hands them out, and done closes the rest.
func (k *Keeper) Inherit(kind Kind) (done func()) {
	inherited := map[Key]Item{}
	if from, err := net.DialUnix("unixpacket", nil, kind.socket(k.run)); err == nil {
		_ = from.SetDeadline(time.Now().Add(keepTime))
		err = receive(from, func(it Item) { inherited[it.Key] = it })
		if errors.Is(err, os.ErrDeadlineExceeded) {
			killStalled(from)
		}
		_ = from.Close()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.inherited = inherited
	return func() {
		k.mu.Lock()
		rest := slices.Collect(maps.Values(k.inherited))
		clear(k.inherited)
		k.mu.Unlock()
		inParallel(rest, Item.close)
	}
}

// killStalled kills the keeper at the other end of a connection, because nobody can open a TAP or a queue that it holds.
func killStalled(to *net.UnixConn) {
	peer, err := peercred.Of(to)
	if err != nil {
		return
	}
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", peer.Pid)) // until a keeper listens, the socket names its daemon, whose PID is free
	if string(name) == processName+"\n" {
		_ = unix.Kill(int(peer.Pid), unix.SIGKILL)
	}
}

// Take returns an inherited item, whose descriptors the caller then owns.
func (k *Keeper) Take(key Key) (Item, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	it, found := k.inherited[key]
	delete(k.inherited, key)
	return it, found
}

// Release ends the keeper of a daemon that has ended, and closes its items. run is that daemon's run directory.
func Release(run string) {
	k := New(nil, run)
	k.Inherit(Tap)()
	k.Inherit(Queries)()
	removeSockets(run)
}
