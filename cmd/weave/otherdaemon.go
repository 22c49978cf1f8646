package main

import (
	"context"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

// otherDaemonHint is like otherDaemon, but returns "" for a user who has state and so means that. An ordinary user's lock file counts as
// state, because it outlasts a daemon's reset.
func (inv *invocation) otherDaemonHint() string {
	if inv.dirs.launched() || os.Geteuid() != 0 && exists(inv.dirs.stateLockPath()) {
		return ""
	}
	return inv.otherDaemon()
}

// otherDaemon names a running daemon that the user may have meant: root's for an ordinary user, a user's for root.
// It returns "" if no such daemon runs.
func (inv *invocation) otherDaemon() string {
	own := os.Geteuid()
	for _, dir := range activeRunDirs() {
		owner, ok := ownerOf(dir)
		if !ok || dir == inv.dirs.run || (own == 0) == (owner == 0) {
			continue
		}
		place := ""
		if defaultRun := findRun(func(string) string { return "" }, owner, ""); dir != defaultRun {
			place = " (WEAVE_RUN_DIR=" + dir + ")"
		}
		if owner == 0 {
			return "root's weave runs here" + place + ": use sudo"
		}
		return userName(owner) + "'s weave runs here" + place + ": use it as " + userName(owner) + ", without sudo"
	}
	return ""
}

// activeRunDirs returns the run directories of all daemons in this network namespace. Every user can read /proc/net/unix, even for
// sockets in directories that the user cannot enter.
func activeRunDirs() []string {
	sockets, _ := os.ReadFile("/proc/net/unix") // without it no daemon is found
	return listening(string(sockets), api.SocketName)
}

// listening returns the directories that contain a listening socket with the given name. sockets is the text of /proc/net/unix; see
// proc_pid_net(5).
func listening(sockets, name string) []string {
	const acceptsConnections = "00010000" // the flag __SO_ACCEPTCON
	var dirs []string
	for line := range strings.Lines(sockets) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 4)
		at := strings.IndexByte(line, '/')
		if len(fields) < 4 || at < 0 || !strings.HasPrefix(fields[3], acceptsConnections) {
			continue
		}
		if path := strings.TrimSuffix(line[at:], "\n"); filepath.Base(path) == name {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return dirs
}

// ownerOf returns the owner of dir or, if this process may not stat it, of its nearest accessible ancestor.
func ownerOf(dir string) (uid int, ok bool) {
	for {
		info, err := os.Stat(dir)
		if err == nil {
			stat, ok := info.Sys().(*syscall.Stat_t)
			return int(stat.Uid), ok
		}
		if !os.IsPermission(err) || dir == "/" {
			return 0, false
		}
		dir = filepath.Dir(dir)
	}
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return "user " + strconv.Itoa(uid)
}

// usesRootsDocker reports whether endpoint is a socket that root owns and this non-root process may use, as members of the group docker
// may.
func usesRootsDocker(endpoint string) bool {
	path, isUnix := strings.CutPrefix(endpoint, "unix://")
	if !isUnix || os.Geteuid() == 0 {
		return false
	}
	owner, ok := ownerOf(path)
	return ok && owner == 0 && unix.Access(path, unix.W_OK) == nil
}

// warnRootsDocker warns an ordinary user that a daemon without root cannot attach the containers of root's Docker.
func (inv *invocation) warnRootsDocker(ctx context.Context, endpoint string) {
	if !usesRootsDocker(endpoint) {
		return
	}
	remedy := "'weave stop', then launch it with sudo"
	if rootsProxy(ctx) != "" {
		remedy = "root's weave runs here, and 'eval $(weave env)' uses it"
	}
	inv.warn("without sudo weave cannot attach the containers of root's Docker (%s). For those: %s", endpoint, remedy)
}

// rootsProxy returns the endpoint of the Docker proxy of root's daemon, or "" if this process cannot connect to one.
func rootsProxy(ctx context.Context) string {
	runDirs := activeRunDirs()
	if i := slices.Index(runDirs, rootRun); i > 0 { // prefer it to root's other daemons
		runDirs[0], runDirs[i] = runDirs[i], runDirs[0]
	}
	for _, dir := range runDirs {
		if path := filepath.Join(dir, config.ProxySocket); servedByRoot(ctx, path) {
			return "unix://" + path
		}
	}
	return ""
}

// servedByRoot reports whether this process can connect to a unix socket on which root listens. The path proves nothing: any user can
// create such a socket in /tmp.
func servedByRoot(ctx context.Context, path string) bool {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return false
	}
	defer conn.Close()
	raw, err := conn.(*net.UnixConn).SyscallConn()
	if err != nil {
		return false
	}
	root := false
	err = raw.Control(func(fd uintptr) {
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		root = err == nil && peer.Uid == 0
	})
	return err == nil && root
}
