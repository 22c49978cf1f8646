package keeper

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/resident"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/fastdp"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// dutyInterval is how often a keeper does its duties. The kernel announces neither every change of a sysctl nor a namespace's last process.
const dutyInterval = 2 * time.Second

// A duty is a reason for a keeper to stay. It does one round of work, and reports whether the reason remains.
type duty func() bool

// stay does duties until the next daemon or a reset connects to names, and returns that connection. It gives up when no duty remains, or
// when the listener's file is no longer socket.
func stay(duties []duty, names *net.UnixListener, socket ticker.File) (*net.UnixConn, error) {
	resident.GiveBack()
	for path := names.Addr().String(); fileutil.Exists(path) && ticker.FileAt(path) == socket; {
		duties = slices.DeleteFunc(duties, func(remains duty) bool { return !remains() })
		if len(duties) == 0 {
			break
		}
		next, err := acceptOwn(names, time.Now().Add(dutyInterval))
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return next, err
		}
	}
	return nil, os.ErrDeadlineExceeded
}

// onHost returns a duty in the namespace that is an item's last descriptor. It also ends when that namespace is not held.
func onHost(it Item, begin func(ns *netns.NS, bridge string) duty) duty {
	ns, err := netns.Open(fmt.Sprintf("/proc/self/fd/%d", it.FDs[len(it.FDs)-1]))
	if err != nil {
		return func() bool { return false }
	}
	remains := begin(ns, it.Interface)
	return func() bool { return isHeld(ns) && remains() }
}

// followTransit follows the host's IP forwarding while rules confine it.
func followTransit(ns *netns.NS, bridge string) duty {
	fw := firewall.New(ns, bridge, 0, slog.New(slog.DiscardHandler))
	return func() bool {
		found, err := fw.FollowForwarding()
		return found || err != nil // the next round repeats a failed one
	}
}

// holdSenders keeps the keeper, and so its item of kind Senders, while the host has a kernel path.
func holdSenders(ns *netns.NS, bridge string) duty {
	return func() bool { return fastdp.Exists(ns, bridge) }
}

// isHeld reports whether the first process or a mount, as of 'ip netns', keeps a namespace alive.
func isHeld(ns *netns.NS) bool {
	if first, _ := netns.Stat("/proc/1/ns/net"); first == ns.ID {
		return true
	}
	return strings.Contains(fileutil.Text("/proc/self/mountinfo"), fmt.Sprintf(" net:[%d] ", ns.ID.Inode))
}

// denyNames makes holders deny their domain. The duty closes those whose namespace would live by their files alone.
func denyNames(holders []*holder) duty {
	for _, h := range holders {
		h.deny()
	}
	holders = slices.Clone(holders)
	var paths map[runtime.Identity]string
	return func() bool {
		search := sync.OnceFunc(func() { paths = namespacePaths() })
		var ended []*holder
		holders = slices.DeleteFunc(holders, func(h *holder) bool {
			if id, _ := netns.Stat(paths[h.Namespace]); id != h.Namespace {
				search()
			}
			if h.Domain != "" && paths[h.Namespace] != "" {
				return false
			}
			ended = append(ended, h)
			return true
		})
		inParallel(ended, (*holder).close)
		return len(holders) > 0
	}
}

// namespacePaths returns a path for each network namespace that has a process or a mount.
func namespacePaths() map[runtime.Identity]string {
	all, _ := filepath.Glob("/proc/[0-9]*/ns/net") // the pattern is valid
	for line := range strings.Lines(fileutil.Text("/proc/self/mountinfo")) {
		const root, mountPoint = 3, 4 // see proc_pid_mountinfo(5)
		if f := strings.Fields(line); len(f) > mountPoint && strings.HasPrefix(f[root], "net:[") {
			all = append(all, f[mountPoint])
		}
	}
	paths := map[runtime.Identity]string{}
	for _, path := range all {
		if id, err := netns.Stat(path); err == nil {
			paths[id] = path
		}
	}
	return paths
}
