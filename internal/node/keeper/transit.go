package keeper

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// transitInterval is how often a keeper reads the sysctls of IP forwarding. The kernel does not announce every change.
const transitInterval = 2 * time.Second

// followTransit follows the IP forwarding of an item of kind Transit until the next daemon or a reset connects to names, and returns that
// connection. It gives up when the rules are gone, when the namespace is not held, or when the listener's file is no longer socket.
func followTransit(it Item, names *net.UnixListener, socket ticker.File) (*net.UnixConn, error) {
	ns, err := netns.Open(fmt.Sprintf("/proc/self/fd/%d", it.FDs[0]))
	if err != nil {
		return nil, err
	}
	defer ns.Close()
	fw := firewall.New(ns, it.Interface, 0, slog.New(slog.DiscardHandler))
	resident.GiveBack()
	for isHeld(ns) && ticker.FileAt(names.Addr().String()) == socket {
		if found, err := fw.FollowForwarding(); !found && err == nil { // the next round repeats a failed one
			break
		}
		next, err := acceptOwn(names, time.Now().Add(transitInterval))
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return next, err
		}
	}
	return nil, os.ErrDeadlineExceeded
}

// isHeld reports whether the first process or a mount, as of 'ip netns', keeps a namespace alive.
func isHeld(ns *netns.NS) bool {
	if first, _ := netns.Stat("/proc/1/ns/net"); first == ns.ID {
		return true
	}
	return strings.Contains(fileutil.Text("/proc/self/mountinfo"), fmt.Sprintf(" net:[%d] ", ns.ID.Inode))
}
