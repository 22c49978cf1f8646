package shim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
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

// want describes what the shim waits for.
type want struct {
	link     string
	routes   []string           // through link, in the format of keysOf
	limit    time.Duration      // 0 = none
	required bool               // limit also runs while weave is attaching the container
	canSkip  func() bool        // reports whether the wait can end without the network
	pending  func() bool        // reports whether weave is attaching the container
	notify   func(pending bool) // called after noticeDelay, once for each value of pending
}

// wait returns true when the program may start, and false when the limit has passed.
func (w want) wait() bool {
	if done, _ := w.check(); done || w.canSkip() {
		return true
	}
	changes := subscribe()
	defer changes.close()
	start := time.Now()
	since := start          // the limit counts from here
	var addressed time.Time // when the address was first seen
	notified := map[bool]bool{}
	for {
		done, address := w.check()
		pending := w.pending()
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
			w.notify(pending)
		}
		changes.await()
	}
}

// check reports whether the address and all routes are present, and whether the address is.
func (w want) check() (done, address bool) {
	if !hasAddress(w.link) {
		return false, false
	}
	return len(w.routes) == 0 || hasRoutes("/proc/net/route", w.link, w.routes), true
}

func hasAddress(link string) bool {
	i, err := net.InterfaceByName(link)
	if err != nil || i.Flags&net.FlagUp == 0 {
		return false
	}
	addrs, err := i.Addrs()
	if err != nil {
		return false
	}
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

// hasRoutes reports whether the routing table has all keys through link. It returns true if the table cannot be read.
func hasRoutes(table, link string, keys []string) bool {
	text, err := os.ReadFile(table)
	if err != nil {
		return true
	}
	have := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 7 && f[0] == link {
			have[f[1]+"/"+f[7]] = true
		}
	}
	for _, k := range keys {
		if !have[k] {
			return false
		}
	}
	return true
}

// mainWaits reports whether the container's main process is still the shim. That is process 1, or the child of an init (--init). A process
// that the engine executes in the container has parent 0 there. self is the shim's path and pid the caller's process ID.
func mainWaits(proc, self string, pid int) bool {
	entries, err := os.ReadDir(proc)
	if err != nil {
		return true
	}
	for _, e := range entries {
		n, err := strconv.Atoi(e.Name())
		if err != nil || n == pid {
			continue
		}
		line, err := os.ReadFile(filepath.Join(proc, e.Name(), "cmdline"))
		if err != nil || !bytes.HasPrefix(line, append([]byte(self), 0)) {
			continue
		}
		if n == 1 || parent(filepath.Join(proc, e.Name(), "stat")) != 0 {
			return true
		}
	}
	return false
}

// parent returns the parent's process ID, the fourth field of a stat file (proc_pid_stat(5)). The second field may contain any character,
// but ends with a parenthesis.
func parent(file string) int {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	if len(fields) < 2 {
		return 0
	}
	n, _ := strconv.Atoi(fields[1])
	return n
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
