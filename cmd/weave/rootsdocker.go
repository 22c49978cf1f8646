package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

// usesRootsDocker reports whether endpoint is a socket of root's that we may use although we are not root, as members of the group
// docker may.
func usesRootsDocker(endpoint string) bool {
	path, isUnix := strings.CutPrefix(endpoint, "unix://")
	if !isUnix || os.Geteuid() == 0 {
		return false
	}
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Uid == 0 && unix.Access(path, unix.W_OK) == nil
}

// warnRootsDocker warns an ordinary user that their weave cannot attach the containers of the Docker that they use.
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

// rootsProxy returns the endpoint of the Docker proxy of a weave that root runs, or "" if we can connect to none.
func rootsProxy(ctx context.Context) string {
	sockets, err := os.ReadFile("/proc/net/unix")
	if err != nil {
		return ""
	}
	runDirs := listening(string(sockets), api.SocketName)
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

// servedByRoot reports whether we can connect to a unix socket, and root listens on it. The name proves nothing: any user can make such
// a socket in /tmp.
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
