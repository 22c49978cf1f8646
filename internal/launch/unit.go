package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"unicode"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/peercred"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/packaging"
)

// A Unit is the daemon's unit, if a launch can use it.
type Unit struct {
	Config string // the configuration file that it reads

	program string // for which the launch writes the units; "" if they are installed
	isNew   bool   // there were none
	stale   bool   // systemd has not read their files since they changed
}

// FindUnit returns the unit that would run this program with these directories and in these namespaces. Without one it returns nil, and
// the daemon gets a supervisor.
func (h *Host) FindUnit(ctx context.Context) *Unit {
	if os.Getenv(EnvUnmarked) != "" || h.Dirs.Run != filepath.Join(managerDir(), "weave") || !besideManager(ctx) || !h.hasUnitsState(ctx) ||
		inForkingUnit(ctx) {
		return nil
	}
	self, err := fileutil.Program()
	unit := unitProperties(ctx)
	if err != nil || unit["LoadState"] == "" {
		return nil
	}
	u := &Unit{Config: h.UnitConfig(ctx), stale: unit["NeedDaemonReload"] == "yes", isNew: !fileutil.Exists(unit["FragmentPath"])}
	if u.isNew || isWritten(unit["FragmentPath"]) {
		if u.program = self; !suitsUnit(self) {
			return nil
		}
		return u
	}
	if isForeign(unit) || unit["Type"] != "notify" || strings.Contains(unit["Environment"], "_DIR=") {
		return nil
	}
	_, program, _ := strings.Cut(unit["ExecStart"], "path=")
	program, _, _ = strings.Cut(program, " ; ")
	if real, _ := filepath.EvalSymlinks(program); real != self {
		h.Warn("%s runs %s, so this program's daemon runs outside the unit until the next boot", daemonUnit, program)
		return nil
	}
	return u
}

// UnitConfig returns the configuration file of the unit that has this state directory, or "" if there can be no such unit.
func (h *Host) UnitConfig(ctx context.Context) string {
	switch {
	case !h.hasUnitsState(ctx):
		return ""
	case os.Geteuid() == 0:
		return "/etc/weave/weave.conf"
	}
	return filepath.Join(xdgDir(unitsEnv(ctx), "XDG_CONFIG_HOME", ".config"), "weave/weave.conf")
}

// xdgDir returns the directory that a variable names, or its default in the home directory.
func xdgDir(getenv func(string) string, name, usual string) string {
	return cmp.Or(getenv(name), filepath.Join(getenv("HOME"), usual))
}

// besideManager reports whether this user's service manager runs, and has the same network, processes and mounts as this process.
func besideManager(ctx context.Context) bool {
	dir := filepath.Join(managerDir(), "systemd")
	if !slices.Contains(fileutil.SocketDirs("private"), dir) {
		return false
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "private"))
	if err != nil {
		return false
	}
	defer conn.Close()
	manager, err := peercred.Of(conn)
	if err != nil || manager.Pid == 0 { // 0 is a process of another namespace
		return false
	}
	// The links in /proc/PID/ns are closed to a user whose manager has a capability. Mounts have other IDs in each namespace.
	firstMount := func(process string) string {
		line, _, _ := strings.Cut(fileutil.Text(filepath.Join("/proc", process, "mountinfo")), "\n")
		return line
	}
	theirs := firstMount(strconv.Itoa(int(manager.Pid)))
	return theirs == "" || theirs == firstMount("self") // hidepid may hide the manager
}

// inForkingUnit reports whether this process starts somebody's own unit, which expects the daemon to stay in it.
func inForkingUnit(ctx context.Context) bool {
	own := filepath.Base(strings.TrimSpace(fileutil.Text("/proc/self/cgroup")))
	if !strings.HasSuffix(own, ".service") {
		return false
	}
	out, _ := Systemctl(ctx, "show", "--property=Type", own)
	return fields(out)["Type"] == "forking"
}

// suitsUnit reports whether a unit may run a program. systemd refuses some characters. Root's must not run what others can replace.
func suitsUnit(program string) bool {
	if strings.ContainsAny(program, `"'\$`) || strings.ContainsFunc(program, unicode.IsControl) {
		return false
	}
	for path := program; os.Geteuid() == 0 && path != "/"; path = filepath.Dir(path) {
		info, err := os.Stat(path)
		if err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 || info.Mode()&0o022 != 0 {
			return false
		}
	}
	return true
}

// writtenMark is the first line of the units that a launch writes.
const writtenMark = "# written by 'weave launch'; 'weave reset' removes it\n"

func isWritten(path string) bool { return strings.HasPrefix(fileutil.Text(path), writtenMark) }

// A unitFile is one of this user's units, in the place where install.sh would put it.
type unitFile struct {
	path string
	link string // through which another unit wants it, or ""
}

// unitFiles returns the places of this user's units. The daemon's is first.
func unitFiles(ctx context.Context) []unitFile {
	dir, target := "/usr/local/lib/systemd/system", "multi-user.target"
	if os.Geteuid() != 0 {
		dir, target = filepath.Join(xdgDir(unitsEnv(ctx), "XDG_DATA_HOME", ".local/share"), "systemd/user"), "default.target"
	}
	wanted := func(unit, by string) unitFile {
		return unitFile{filepath.Join(dir, unit), filepath.Join(dir, by+".wants", unit)}
	}
	files := []unitFile{{path: filepath.Join(dir, daemonUnit)}, wanted(bootUnit, target)}
	if os.Geteuid() == 0 {
		files = append(files, wanted(dockerUnit, "docker.service"))
	}
	return files
}

// text returns the packages' unit for another program.
func (f unitFile) text(program string) string {
	kind := filepath.Base(filepath.Dir(f.path))
	text, _ := packaging.Units.ReadFile(filepath.Join("systemd", kind, filepath.Base(f.path))) // unitFiles names embedded files
	// The packages' scripts recognize only a plain path.
	if strings.Contains(program, " ") {
		program = `"` + program + `"`
	}
	return writtenMark + strings.ReplaceAll(string(text), "@bindir@/weave", strings.ReplaceAll(program, "%", "%%"))
}

// write writes the unit and its link, and reports whether the unit has changed.
func (f unitFile) write(program string) (changed bool, err error) {
	text := f.text(program)
	changed = fileutil.Text(f.path) != text
	err = cmp.Or(os.MkdirAll(filepath.Dir(cmp.Or(f.link, f.path)), 0o755), fileutil.Replace(f.path, text, 0o644))
	if err == nil && f.link != "" && !fileutil.Exists(f.link) {
		err = os.Symlink(filepath.Join("..", filepath.Base(f.path)), f.link)
	}
	return changed, err
}

// install writes the units unless they are installed, and makes systemd read them. It warns and returns false if that fails.
func (h *Host) install(ctx context.Context, u *Unit) bool {
	var failures []error
	if u.program != "" {
		for _, f := range unitFiles(ctx) {
			changed, err := f.write(u.program)
			u.stale, failures = u.stale || changed, append(failures, err)
		}
	}
	if u.stale || u.isNew {
		failures = append(failures, RunJob(ctx, "daemon-reload"))
	}
	err := cmp.Or(failures...)
	if err != nil {
		h.Warn("cannot install %s: %v", daemonUnit, err)
	}
	return err == nil
}

// removeUnits removes the units that a launch has written, and the directories that this leaves empty.
func removeUnits(ctx context.Context) error {
	files := slices.DeleteFunc(unitFiles(ctx), func(f unitFile) bool { return !isWritten(f.path) })
	if len(files) == 0 {
		return nil
	}
	_, _ = Systemctl(ctx, "disable", "--no-reload", daemonUnit) // there may be no service manager
	if os.Geteuid() == 0 {
		_, _ = Systemctl(ctx, "stop", dockerUnit)
	}
	_, _ = Systemctl(ctx, "stop", bootUnit)
	var err error
	for _, f := range files {
		err = errors.Join(err, fileutil.Remove(f.path, cmp.Or(f.link, f.path)))
		dir := filepath.Dir(cmp.Or(f.link, f.path))
		for strings.Contains(dir, "/systemd") && os.Remove(dir) == nil {
			dir = filepath.Dir(dir)
		}
	}
	_, _ = Systemctl(ctx, "daemon-reload")
	return err
}

// RunJob runs systemctl for as long as it takes, and returns its message as the error.
func RunJob(ctx context.Context, args ...string) error {
	if out, err := systemctl(ctx, args...).CombinedOutput(); err != nil {
		return errors.New(cmp.Or(strings.TrimSpace(string(out)), err.Error()))
	}
	return nil
}

// Alone limits a job of systemctl to its unit. A start does not wait for network-online.target, which can take minutes, or for the unit
// that runs this command. A stop spares the units that require this one, and so their containers.
const Alone = "--job-mode=ignore-dependencies"

// InUnit reports whether the daemon runs in its unit. It fails for a daemon in the foreground of something else, which cannot be restarted
// from here.
func (h *Host) InUnit(ctx context.Context) (bool, error) {
	holders, err := h.Dirs.Holders()
	switch {
	case err != nil || len(holders) != 1:
		return err == nil && len(holders) == 0 && h.Dirs.unitRuns(), err
	case holders[0] != 0 && h.hasUnitsState(ctx) && unitProperties(ctx)["MainPID"] == strconv.Itoa(holders[0]):
		return true, nil
	case h.foreground(ctx):
		return false, errors.New("weave runs in the foreground: restart it where it was started")
	}
	return false, nil
}

// RestartUnit restarts the daemon in its unit, waits until it works, and prints the warnings of a launch. u may be nil. If it returns
// ErrUnitFails, the unit is stopped.
func (h *Host) RestartUnit(ctx context.Context, u *Unit) error {
	if u != nil {
		h.install(ctx, u) // after an upgrade; the unit's earlier files work too
	}
	if RunJob(ctx, "restart", Alone, daemonUnit) != nil {
		if cannotExecute(ctx) && RunJob(ctx, "stop", Alone, daemonUnit) == nil {
			return ErrUnitFails
		}
		return fmt.Errorf("weave did not start again. '%s' says why", journalCommand())
	}
	_ = client.Do(ctx, h.Client(), api.GetLaunchWarnings, api.None{}) // a failure here does not fail the restart
	return nil
}

// cannotExecute reports whether the unit has failed before it ran its program.
func cannotExecute(ctx context.Context) bool {
	const firstOwnStatus = 200 // systemd.exec(5) lists those that systemd exits with in the program's place
	ctx, cancel := context.WithTimeout(ctx, failurePause)
	defer cancel()
	status := 0
	wait.Until(ctx, PollInterval, func() bool { // each attempt clears the status for a moment
		status, _ = strconv.Atoi(unitProperties(ctx)["ExecMainStatus"])
		return status != 0
	})
	return status >= firstOwnStatus
}

// journalCommand returns the command that shows the journal of the daemon's unit.
func journalCommand() string {
	if os.Geteuid() == 0 {
		return "journalctl -u weave"
	}
	return "journalctl --user-unit weave"
}
