package shim

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
	"weave.example/weave/runtime"
)

const (
	// pollInterval applies between netlink notifications, pollFallback if they are not available.
	pollInterval = 250 * time.Millisecond
	pollFallback = 5 * time.Millisecond
)

// routeGrace limits the wait for routes once the address is there. A program can run without them.
const routeGrace = 2 * time.Second

// noticeDelay is how long the shim waits before it prints why.
const noticeDelay = 5 * time.Second

// notices say why the shim waits, by whether weave is attaching the container.
var notices = map[bool]string{
	true:  "weave: this container waits for an address. 'weave status' on its host says why there is none yet.",
	false: "weave: this container waits for weave to attach it. 'weave status' on its host tells whether weave runs.",
}

// want describes what the shim waits for.
type want struct {
	self     string        // the shim's path
	executed bool          // the shim runs as an exec, and waits no longer than the container's main process
	limit    time.Duration // 0 = none
	required bool          // limit also runs while weave is attaching the container
}

// canSkip reports whether the wait can end without the network.
func (w want) canSkip() bool {
	_, err := os.Stat(filepath.Join(filepath.Dir(w.self), noWaitFile))
	return err == nil || w.executed && !mainWaits(proc.Root, w.self, os.Getpid())
}

// wait returns true when the program may start, and false when the limit has passed.
func (w want) wait(stderr io.Writer) bool {
	dir := filepath.Dir(w.self)
	list, _ := os.ReadFile(filepath.Join(dir, RoutesFile)) // without the file no routes are awaited
	routes := keysOf(string(list))
	if hasAddress() && hasRoutes(routes) || w.canSkip() {
		return true
	}
	changes := subscribe()
	defer changes.close()
	start := time.Now()
	since := start          // the limit counts from here
	var addressed time.Time // when the address was first seen
	notified := map[bool]bool{}
	for {
		address := hasAddress()
		done, pending := address && hasRoutes(routes), isPending(dir)
		if pending && !w.required {
			since = time.Now()
		}
		switch {
		case done, w.canSkip():
			return true
		case address && addressed.IsZero():
			addressed = time.Now()
		case address && time.Since(addressed) > routeGrace:
			return true
		case w.limit > 0 && time.Since(since) > w.limit:
			return false
		case time.Since(start) > noticeDelay && !notified[pending]:
			notified[pending] = true
			fmt.Fprintln(stderr, notices[pending])
		}
		changes.await()
	}
}

// hasAddress reports whether weave's interface is up and has an address.
func hasAddress() bool {
	i, err := net.InterfaceByName(runtime.Inner)
	if err != nil || i.Flags&net.FlagUp == 0 {
		return false
	}
	addrs, _ := i.Addrs() // none after an error
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && !n.IP.IsLinkLocalUnicast() { // every interface has an fe80:: address
			return true
		}
	}
	return false
}

// keysOf converts a list of IPv4 prefixes, one per line, to the format of /proc/net/route: network and mask in hexadecimal, in native byte
// order (net/ipv4/fib_trie.c, fib_route_seq_show).
func keysOf(list string) []string {
	var keys []string
	for line := range strings.FieldsSeq(list) {
		p, err := netip.ParsePrefix(line)
		if err != nil || !p.Addr().Is4() {
			continue
		}
		network := p.Masked().Addr().As4()
		keys = append(keys, fmt.Sprintf("%08X/%08X",
			binary.NativeEndian.Uint32(network[:]), binary.NativeEndian.Uint32(net.CIDRMask(p.Bits(), 32))))
	}
	return keys
}

// hasRoutes reports whether the routing table has all keys through weave's interface. It returns true if the table cannot be read.
func hasRoutes(keys []string) bool {
	if len(keys) == 0 {
		return true
	}
	text, err := os.ReadFile("/proc/net/route")
	have := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 7 && f[0] == runtime.Inner {
			have[f[1]+"/"+f[7]] = true
		}
	}
	return err != nil || !slices.ContainsFunc(keys, func(k string) bool { return !have[k] })
}

// mainWaits reports whether the container's main process is still the shim. That is process 1, or the child of an init (--init). A process
// that the engine executes in the container has parent 0 there. self is the shim's path and pid the caller's process ID.
func mainWaits(root, self string, pid int) bool {
	all, err := proc.List(root)
	return err != nil || slices.ContainsFunc(all, func(p proc.Dir) bool {
		return p.PID() != pid && strings.HasPrefix(p.Text("cmdline"), self+"\x00") && (p.PID() == 1 || p.Stat().Parent != 0)
	})
}

// monitor is a socket that receives changes of links, addresses and routes (rtnetlink(7)), or -1 if there is none.
type monitor int

const groups = 1<<(unix.RTNLGRP_LINK-1) | 1<<(unix.RTNLGRP_IPV4_IFADDR-1) | 1<<(unix.RTNLGRP_IPV4_ROUTE-1) | 1<<(unix.RTNLGRP_IPV6_IFADDR-1)

func subscribe() monitor {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return -1
	}
	if err := unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: groups}); err != nil {
		_ = unix.Close(fd)
		return -1
	}
	return monitor(fd)
}

func (n monitor) close() {
	if n >= 0 {
		_ = unix.Close(int(n))
	}
}

// await blocks until the network may have changed.
func (n monitor) await() {
	if n < 0 {
		time.Sleep(pollFallback)
		return
	}
	polled := []unix.PollFd{{Fd: int32(n), Events: unix.POLLIN}}
	if _, err := unix.Poll(polled, int(pollInterval.Milliseconds())); err != nil && err != unix.EINTR {
		time.Sleep(pollFallback)
		return
	}
	var message [8192]byte
	for {
		if _, _, err := unix.Recvfrom(int(n), message[:], 0); err != nil {
			return // drained, or messages were lost: the caller checks in either case
		}
	}
}
