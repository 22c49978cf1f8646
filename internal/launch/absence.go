package launch

import (
	"cmp"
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
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/view/console"
)

// An absenceText says why no daemon answers. legacy is Weave Net's message, which scripts search for in standard error.
type absenceText struct{ plain, legacy string }

var (
	notPresent = absenceText{"weave is not running. Have you launched it?", "weave container is not present. Have you launched it?"}
	stopped    = absenceText{"weave is not running. 'weave launch --resume' starts it again.", "weave container is not running."}
	restarting = absenceText{"weave is restarting. 'weave log' says why.", "weave container is restarting."}
)

// Absence explains why no daemon answers: it is restarting, it was stopped, or none was launched since the last reset. It also mentions
// another user's daemon, because the user may have forgotten sudo.
func (h *Host) Absence() string {
	if holders, _ := h.Dirs.Holders(); len(holders) > 0 {
		return h.describe(restarting)
	}
	if h.Dirs.unitRuns() {
		return h.describe(absenceText{"weave is restarting. '" + journalCommand() + "' says why.", restarting.legacy})
	}
	if !h.Dirs.Launched() {
		return cmp.Or(h.OtherDaemonHint(), h.describe(notPresent))
	}
	return h.describe(stopped)
}

// describe returns the plain text for a terminal, and adds Weave Net's message for a script.
func (h *Host) describe(a absenceText) string {
	if console.IsTerminal(h.Stderr) {
		return a.plain
	}
	return a.plain + "\n(For Weave Net's scripts: " + a.legacy + ")"
}

// OtherDaemonHint is like OtherDaemon, but returns "" for a user who has state and so means that. An ordinary user's lock file counts as
// state, because it outlasts a daemon's reset.
func (h *Host) OtherDaemonHint() string {
	if h.Dirs.Launched() || os.Geteuid() != 0 && fileutil.Exists(h.Dirs.stateLockPath()) {
		return ""
	}
	return h.OtherDaemon()
}

// OtherDaemon names a running daemon that the user may have meant: root's for an ordinary user, a user's for root.
// It returns "" if no such daemon runs.
func (h *Host) OtherDaemon() string {
	own := os.Geteuid()
	for _, dir := range activeRunDirs() {
		owner, ok := ownerOf(dir)
		if !ok || dir == h.Dirs.Run || (own == 0) == (owner == 0) {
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
func activeRunDirs() []string { return fileutil.SocketDirs(api.SocketName) }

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

// UsesRootsDocker reports whether endpoint is a socket that root owns and this non-root process may use, as members of the group docker
// may.
func UsesRootsDocker(endpoint string) bool {
	path, isUnix := strings.CutPrefix(endpoint, "unix://")
	if !isUnix || os.Geteuid() == 0 {
		return false
	}
	owner, ok := ownerOf(path)
	return ok && owner == 0 && unix.Access(path, unix.W_OK) == nil
}

// warnRootsDocker warns an ordinary user that a daemon without root cannot attach the containers of root's Docker.
func (h *Host) warnRootsDocker(ctx context.Context, endpoint string) {
	if !UsesRootsDocker(endpoint) {
		return
	}
	remedy := "'weave stop', then launch it with sudo"
	if RootsProxy(ctx) != "" {
		remedy = "root's weave runs here, and 'eval $(weave env)' uses it"
	}
	h.Warn("without sudo weave cannot attach the containers of root's Docker (%s). For those: %s", endpoint, remedy)
}

// RootsProxy returns the endpoint of the Docker proxy of root's daemon, or "" if this process cannot connect to one.
func RootsProxy(ctx context.Context) string {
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
	peer, err := peercred.Of(conn)
	return err == nil && peer.Uid == 0
}
