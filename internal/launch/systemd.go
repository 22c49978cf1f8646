package launch

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/internal/view/console"
)

// The packages install three units of systemd, or a launch writes them (unit.go). Only the first runs a daemon, and only it can be enabled.
//
//	weave.service         runs `weave launch --foreground`, with the options of the last launch above those of weave.conf.
//	weave-boot.service    starts weave.service at boot if a launch is marked.
//	weave-docker.service  starts with Docker, and answers it whenever the daemon does not (standin.go).
const (
	daemonUnit = "weave.service"
	bootUnit   = "weave-boot.service"
	dockerUnit = "weave-docker.service"
)

// EnvUnmarked is set for a launch that something else repeats at boot.
const EnvUnmarked = "WEAVE_LAUNCH_UNMARKED"

const (
	systemctlTimeout = 5 * time.Second
	// failurePause is how long a unit that keeps failing waits before it restarts.
	failurePause = 2 * time.Second
	// hostTimeout is how long a service waits for the address of --host. It is less than the 90 s that systemd allows a start.
	hostTimeout = time.Minute
	// startTimeout is how long a container waits for a daemon that is coming. It is less than those 90 s too.
	startTimeout = time.Minute
	// bootTimeout is how long it waits after a boot for an enabled unit or a script to begin.
	bootTimeout = 10 * time.Second
)

// DueAtBoot reports whether a launch is marked and its daemon does not run.
func (h *Host) DueAtBoot() bool {
	holders, _ := h.Dirs.Holders() // a user's service manager also starts at a login, when the daemon may still run
	return h.Dirs.Marked() && len(holders) == 0
}

// AwaitStart waits until the daemon accepts connections, while it is starting or due to start. Podman may start its containers first.
func (d Dirs) AwaitStart(ctx context.Context) {
	began := time.Now()
	wait.Until(ctx, PollInterval, func() bool { return time.Since(began) >= d.patience() || listens(d.SocketPath()) })
}

// patience returns how long a container waits for a daemon that does not answer.
func (d Dirs) patience() time.Duration {
	ran := fileutil.Exists(d.lockPath()) // since the boot; read first, because a daemon may begin meanwhile
	holders, _ := d.Holders()
	switch {
	case len(holders) > 0 || d.unitRuns():
		return startTimeout
	case !d.Launched() || ran:
		return 0
	case d.Marked():
		return startTimeout
	}
	return bootTimeout
}

// DueAfterUpgrade reports whether the running launch is marked and runs a program that has been replaced.
func (h *Host) DueAfterUpgrade() bool { return h.Dirs.Marked() && isReplaced(h.supervisorPID()) }

// isReplaced reports whether this program has been installed in place of the one that a process runs.
func isReplaced(pid int) bool {
	self, err := fileutil.Program()
	theirs, _ := os.Readlink(filepath.Join("/proc", strconv.Itoa(pid), "exe"))
	return err == nil && theirs == self+" (deleted)"
}

func hasSystemd() bool { return fileutil.IsDir("/run/systemd/system") }

// unitRuns reports whether the daemon's unit is starting, running or restarting. systemd keeps a directory for it meanwhile.
func (d Dirs) unitRuns() bool { return fileutil.IsDir(d.unitDir()) }

func (d Dirs) unitDir() string { return d.Run + ".unit" }

// Systemctl runs a command of this user's service manager, and returns its output.
func Systemctl(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	out, err := systemctl(ctx, args...).Output()
	return string(out), err
}

// systemctl returns a command of this user's service manager.
func systemctl(ctx context.Context, args ...string) *exec.Cmd {
	if os.Geteuid() == 0 {
		return exec.CommandContext(ctx, "systemctl", args...)
	}
	cmd := exec.CommandContext(ctx, "systemctl", append([]string{"--user"}, args...)...)
	cmd.Env = append(os.Environ(), "XDG_RUNTIME_DIR="+managerDir()) // su and cron do not set it
	return cmd
}

// managerDir returns the runtime directory of this user's service manager.
func managerDir() string {
	if os.Geteuid() == 0 {
		return "/run"
	}
	return filepath.Join("/run/user", strconv.Itoa(os.Geteuid()))
}

// fields parses lines of the form NAME=VALUE.
func fields(text string) map[string]string {
	all := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		name, value, _ := strings.Cut(line, "=")
		all[name] = value
	}
	return all
}

// unitProperties returns what systemd knows of the daemon's unit, by name. It returns none if the service manager does not answer.
func unitProperties(ctx context.Context) map[string]string {
	out, _ := Systemctl(ctx, "show", "--property=LoadState,FragmentPath,NeedDaemonReload,Type,ExecStart,Environment,SubState,MainPID,ExecMainStatus", daemonUnit)
	return fields(out)
}

// unitsEnv returns a function like os.Getenv for the variables that choose the directories of this user's units.
func unitsEnv(ctx context.Context) func(string) string {
	var text string
	if os.Geteuid() != 0 {
		text, _ = Systemctl(ctx, "show-environment")
	}
	env := fields(text)
	return func(name string) string {
		if value := env[name]; !strings.HasPrefix(value, "$'") && (value != "" || name != "HOME") {
			return value
		}
		return os.Getenv(name) // the manager has quoted the value, or does not run
	}
}

// hasUnitsState reports whether systemd runs, and its units would use this state directory.
func (h *Host) hasUnitsState(ctx context.Context) bool {
	if !hasSystemd() || os.Geteuid() != 0 && os.Getenv("WEAVE_STATE_DIR") != "" {
		return false
	}
	state, _ := findState(unitsEnv(ctx), os.Geteuid())
	return state == h.Dirs.State || os.Geteuid() != 0 && state == string(h.Dirs.home)
}

func isEnabled(ctx context.Context) bool {
	_, err := Systemctl(ctx, "is-enabled", daemonUnit)
	return err == nil
}

// isInstalled reports whether systemd finds a unit for this user. It asks no service manager, because after su a user has none.
func isInstalled(unit string) bool {
	kind, bases := "system", []string{"/etc", "/usr/local/lib", "/usr/lib", "/lib"}
	if os.Geteuid() != 0 {
		kind, bases = "user", append(bases, cmp.Or(os.Getenv("XDG_DATA_HOME"), filepath.Join(os.Getenv("HOME"), ".local/share")))
	}
	return slices.ContainsFunc(bases, func(base string) bool { return fileutil.Exists(filepath.Join(base, "systemd", kind, unit)) })
}

// lingers reports whether this user's service manager starts at boot.
func lingers() bool {
	names := []string{userName(os.Geteuid()), os.Getenv("USER")} // a static program knows only the users in /etc/passwd
	return os.Geteuid() == 0 || slices.ContainsFunc(names, func(name string) bool { return name != "" && fileutil.Exists("/var/lib/systemd/linger/"+name) })
}

// isForeign reports whether another program's unit has the name of the daemon's, and hides it.
func isForeign(unit map[string]string) bool {
	words := strings.Fields(unit["ExecStart"])
	return len(words) > 0 && !slices.Contains(words, "--foreground")
}

// noteBoot says what keeps a marked launch from coming back at boot. Where the units cannot apply at all, it tells only a terminal:
// scripts start such daemons themselves.
func (h *Host) noteBoot(ctx context.Context) {
	const byHand = "; run 'weave launch --resume' then, for example from crontab's @reboot"
	why, applies := "", h.hasUnitsState(ctx)
	switch {
	case !applies && !console.IsTerminal(h.Stderr):
	case !hasSystemd():
		why = "this host has no systemd" + byHand
	case !applies:
		why = "systemd's units use another state directory" + byHand
	case !isInstalled(bootUnit) && lingers():
		why = "its systemd units are missing; install the package, or run the archive's install.sh"
	case isForeign(unitProperties(ctx)):
		why = "the unit " + daemonUnit + " runs another program, probably Weave Net; disable it, and remove the file that 'systemctl cat weave' names"
	case !isInstalled(bootUnit):
		why = "your user has no service manager; run 'loginctl enable-linger', then 'weave restart'"
	case !lingers():
		why = "lingering is off for your user, so it waits for your next login; run 'loginctl enable-linger'"
	}
	if why != "" {
		h.Say("weave will not start at boot: " + why)
	}
}

// stopUnit makes systemd stop the daemon's unit, which it might otherwise restart. It reports whether the unit was in use. It leaves alone
// another program's unit of that name, and one that may be running this command: one of another type, or in ExecStartPre= or ExecStop=.
func (h *Host) stopUnit(ctx context.Context) bool {
	if !h.hasUnitsState(ctx) {
		return false
	}
	unit := unitProperties(ctx)
	if isForeign(unit) || unit["Type"] != "notify" || slices.Contains([]string{"dead", "failed", "start-pre", "stop"}, unit["SubState"]) {
		return false
	}
	_, err := Systemctl(ctx, "stop", "--no-block", Alone, daemonUnit)
	return err == nil
}

// startFront starts the unit that answers Docker. It starts with Docker, but only once weave has served Docker.
func (h *Host) startFront(ctx context.Context, cfg config.Config) {
	if len(cfg.Plugin.Sockets) > 0 && h.hasUnitsState(ctx) && isInstalled(dockerUnit) {
		_, _ = Systemctl(ctx, "start", "--no-block", dockerUnit) // the daemon answers Docker without it
	}
}

// AwaitAddress waits until this host has an address, or until hostTimeout has passed. At boot the network may be late.
func (h *Host) AwaitAddress(ctx context.Context, host netip.Addr) {
	present := func() bool { return HasAddress(host) }
	if present() {
		return
	}
	h.Warn("waiting for this host to get the address %v of --host", host)
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	wait.Until(ctx, PollInterval, present)
}

// HasAddress reports whether a daemon can listen on the address of --host.
func HasAddress(host netip.Addr) bool {
	socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(host, 0)))
	if err == nil {
		socket.Close()
	}
	return !host.IsValid() || !errors.Is(err, syscall.EADDRNOTAVAIL)
}
