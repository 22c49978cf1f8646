package main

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
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/node/config"
)

// The packages install three units of systemd. Only the first runs a daemon, and only it can be enabled.
//
//	weave.service         runs `weave launch --foreground`. It continues a marked launch (saved.go), and otherwise reads weave.conf.
//	weave-boot.service    starts weave.service at boot if a launch is marked.
//	weave-docker.service  starts with Docker, and answers it whenever the daemon does not (standin.go).
const (
	daemonUnit = "weave.service"
	bootUnit   = "weave-boot.service"
	dockerUnit = "weave-docker.service"
)

// envUnmarked is set for a launch that something else repeats at boot.
const envUnmarked = "WEAVE_LAUNCH_UNMARKED"

const (
	systemctlTimeout = 5 * time.Second
	// A unit that fails twice within failureMemory restarts after failurePause.
	failureMemory = 10 * time.Second
	failurePause  = 2 * time.Second
	// hostTimeout is how long a service waits for the address of --host. It is less than the 90 s that systemd allows a start.
	hostTimeout = time.Minute
)

// systemdVerbs returns the commands that the units and the packages' scripts run.
func (inv *invocation) systemdVerbs() []*cli.Command {
	condition := func(holds func() bool) cli.ActionFunc {
		return func(*cli.Context) error {
			if !holds() {
				return &exitError{codeFailed, ""}
			}
			return nil
		}
	}
	return []*cli.Command{
		{Name: "at-boot", Usage: "succeed if a launch is to come back", Action: condition(func() bool {
			holders, _ := inv.dirs.holders() // a user's service manager also starts at a login, when the daemon may still run
			return inv.dirs.marked() && len(holders) == 0
		})},
		{Name: "after-upgrade", Usage: "succeed if the unit is to take over from an outdated daemon", Action: condition(func() bool {
			inv.adoptLaunch()
			return inv.dirs.marked() && isReplaced(inv.supervisorPID())
		})},
		{Name: "after-stop", Usage: "pause if the daemon keeps failing", Action: inv.backOff},
		{Name: "docker", Usage: "answer Docker in front of the daemon", Action: inv.front},
	}
}

// backOff delays the unit's restart if the last failure was recent. systemd's own back-off needs version 254, and never shrinks again.
func (inv *invocation) backOff(c *cli.Context) error {
	if os.Getenv("SERVICE_RESULT") == "success" {
		return nil
	}
	last, err := os.Stat(inv.dirs.failedPath())
	recent := err == nil && time.Since(last.ModTime()) < failureMemory
	if err = cmp.Or(inv.dirs.prepare(), os.WriteFile(inv.dirs.failedPath(), []byte("\n"), 0o600)); recent || err != nil {
		sleep(c.Context, failurePause)
	}
	return err
}

// failedPath returns the file whose time is that of the unit's last failure.
func (d dirs) failedPath() string { return filepath.Join(d.run, "weave.failed") }

// isService reports whether a service manager runs this launch.
func isService(c *cli.Context) bool { return c.Bool("foreground") && os.Getenv("NOTIFY_SOCKET") != "" }

func hasSystemd() bool { return isDir("/run/systemd/system") }

// systemctl runs a command of this user's service manager, and returns its output.
func systemctl(ctx context.Context, args ...string) (string, error) {
	if os.Geteuid() != 0 {
		args = append([]string{"--user"}, args...)
	}
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", args...).Output()
	return string(out), err
}

// hasUnitsState reports whether systemd runs, and its units would use this state directory.
func (inv *invocation) hasUnitsState(ctx context.Context) bool {
	base := os.Getenv("XDG_STATE_HOME")
	switch {
	case !hasSystemd():
		return false
	case os.Geteuid() == 0:
		return inv.dirs.state == rootState
	case os.Getenv("WEAVE_STATE_DIR") != "":
		return false
	case !filepath.IsAbs(base) || filepath.Clean(base) == filepath.Join(os.Getenv("HOME"), ".local/state"):
		return true
	}
	environment, _ := systemctl(ctx, "show-environment")
	return slices.Contains(strings.Split(environment, "\n"), "XDG_STATE_HOME="+base)
}

// isInstalled reports whether systemd finds a unit for this user. It asks no service manager, because after su a user has none.
func isInstalled(unit string) bool {
	kind, bases := "system", []string{"/etc", "/usr/local/lib", "/usr/lib", "/lib"}
	if os.Geteuid() != 0 {
		kind, bases = "user", append(bases, envOr("XDG_DATA_HOME", filepath.Join(os.Getenv("HOME"), ".local/share")))
	}
	return slices.ContainsFunc(bases, func(base string) bool { return exists(filepath.Join(base, "systemd", kind, unit)) })
}

// lingers reports whether this user's service manager starts at boot.
func lingers() bool {
	names := []string{userName(os.Geteuid()), os.Getenv("USER")} // a static program knows only the users in /etc/passwd
	return os.Geteuid() == 0 || slices.ContainsFunc(names, func(name string) bool { return name != "" && exists("/var/lib/systemd/linger/"+name) })
}

// noteBoot says what keeps a marked launch from coming back at boot. Where the units cannot apply at all, it tells only a terminal:
// scripts start such daemons themselves.
func (inv *invocation) noteBoot(ctx context.Context) {
	const byHand = "; run 'weave launch --resume' then, for example from crontab's @reboot"
	why, applies := "", inv.hasUnitsState(ctx)
	switch {
	case !applies && !isTerminal(inv.stderr):
	case !hasSystemd():
		why = "this host has no systemd" + byHand
	case !applies:
		why = "systemd's units use another state directory" + byHand
	case !isInstalled(bootUnit):
		why = "its systemd units are missing; install the package, or run the archive's install.sh"
	case !lingers():
		why = "you do not linger, so it waits for your next login; run 'loginctl enable-linger'"
	}
	if why != "" {
		inv.say("weave will not start at boot: " + why)
	}
}

// stopUnit makes systemd stop the daemon's unit, which it might otherwise restart. It reports whether the unit was in use. It leaves alone
// a unit that may be running this command: one of another type, or one in ExecStartPre= or ExecStop=.
func (inv *invocation) stopUnit(ctx context.Context) bool {
	if !inv.hasUnitsState(ctx) {
		return false
	}
	out, _ := systemctl(ctx, "show", "--property=Type,SubState", daemonUnit)
	has := func(property string) bool { return slices.Contains(strings.Fields(out), property) }
	if !has("Type=notify") || slices.ContainsFunc([]string{"SubState=dead", "SubState=failed", "SubState=start-pre", "SubState=stop"}, has) {
		return false
	}
	_, err := systemctl(ctx, "stop", "--no-block", daemonUnit)
	return err == nil
}

// startFront starts the unit that answers Docker. It starts with Docker, but only once weave has served Docker.
func (inv *invocation) startFront(ctx context.Context, cfg config.Config) {
	if len(cfg.Plugin.Sockets) > 0 && inv.hasUnitsState(ctx) && isInstalled(dockerUnit) {
		_, _ = systemctl(ctx, "start", "--no-block", dockerUnit) // the daemon answers Docker without it
	}
}

// awaitAddress waits until this host has an address, or until hostTimeout has passed. At boot the network may be late.
func (inv *invocation) awaitAddress(ctx context.Context, host netip.Addr) {
	present := func() bool {
		socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(host, 0)))
		if err == nil {
			socket.Close()
		}
		return !errors.Is(err, syscall.EADDRNOTAVAIL)
	}
	if !host.IsValid() || present() {
		return
	}
	inv.warn("waiting for this host to get the address %v of --host", host)
	ctx, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()
	pollUntil(ctx, pollInterval, present)
}
