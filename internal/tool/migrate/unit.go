package migrate

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/moby/moby/api/types/container"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/util/fileutil"
)

// Weave Net's manual runs it from a unit of systemd, which hides weave's own and would launch the router again. A migration therefore sets the
// unit aside, and lets Docker start the router meanwhile. A return puts the unit back. Neither stops the router or a unit that requires it.
const (
	unitDir    = "/etc/systemd/system"
	runtimeDir = "/run/systemd/system"
	aside      = ".weave-net.bak" // ends the names of the unit's files meanwhile; systemd ignores backups
)

var (
	attachesRouter = regexp.MustCompile(`(?m)^ExecStart=.*docker\s+attach\s+weave\s*$`)
	launchesRouter = regexp.MustCompile(`(?m)^ExecStart(Pre)?=.*weave-net\s+launch`)
)

// findUnits returns the names of the units in dir that run Weave Net.
func findUnits(dir string) (names []string) {
	for _, path := range glob(dir, "*.service") {
		name, text := filepath.Base(path), fileutil.Text(path)
		if attachesRouter.MatchString(text) || name == "weave.service" && launchesRouter.MatchString(text) {
			names = append(names, name)
		}
	}
	return names
}

func glob(dir string, patterns ...string) (all []string) {
	for _, pattern := range patterns {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern)) // Glob fails only for a bad pattern
		all = append(all, paths...)
	}
	return all
}

// setAside returns the files in dir that retireUnit has renamed.
func setAside(dir string) []string { return glob(dir, "*/*"+aside, "*"+aside) }

// planUnits returns a step for each unit that runs Weave Net.
func (m *migration) planUnits() (steps []step) {
	if !fileutil.IsDir(runtimeDir) {
		return nil
	}
	for _, name := range findUnits(unitDir) {
		steps = append(steps, step{"Set Weave Net's " + name + " aside", func(ctx context.Context) error { return m.retireUnit(ctx, name) }})
	}
	return steps
}

// retireUnit stops a unit without its router, and renames its file, its drop-ins and the links that enable it.
func (m *migration) retireUnit(ctx context.Context, name string) error {
	if m.old != nil {
		m.old.HostConfig.RestartPolicy = container.RestartPolicy{Name: container.RestartPolicyAlways}
		if err := m.old.setRestart(ctx, string(container.RestartPolicyAlways)); err != nil {
			return err
		}
	}
	// docker attach would pass SIGTERM on.
	err := override(ctx, name, "ExecStop=\nExecStopPost=\nKillSignal=SIGKILL\nSuccessExitStatus=SIGKILL")
	if err == nil {
		err = launch.RunJob(ctx, "stop", launch.Alone, name)
	}
	_ = launch.RunJob(ctx, "reset-failed", name)    // systemd may have unloaded it
	err = errors.Join(err, writeOverride(name, "")) // before the name becomes that of weave's unit
	for _, path := range glob(unitDir, "*/"+name, name+".d", name) {
		if err == nil {
			err = os.Rename(path, path+aside)
		}
	}
	return errors.Join(err, launch.RunJob(ctx, "daemon-reload"))
}

// restoreUnits undoes retireUnit.
func (m *migration) restoreUnits(ctx context.Context) (err error) {
	paths := setAside(unitDir)
	if len(paths) == 0 {
		return nil
	}
	for _, path := range paths {
		err = errors.Join(err, os.Rename(path, strings.TrimSuffix(path, aside)))
	}
	untilBoot := ""
	if m.old.fastdpDropped() { // the script would refuse the bridge
		untilBoot = "Environment=WEAVE_NO_FASTDP=1"
	}
	for _, name := range findUnits(unitDir) {
		text := fileutil.Text(filepath.Join(unitDir, name))
		if attachesRouter.MatchString(text) {
			err = errors.Join(err, override(ctx, name, "ExecStartPre=\nExecStartPost="), launch.RunJob(ctx, "start", launch.Alone, name))
		}
		if strings.Contains(text, "--no-restart") && len(glob(unitDir, "*/"+name)) > 0 { // the unit launches it at boot
			err = errors.Join(err, m.old.setRestart(ctx, "no"))
		}
		err = errors.Join(err, override(ctx, name, untilBoot))
	}
	return err
}

// removeUnits removes what retireUnit has set aside.
func removeUnits(dir string) (err error) {
	for _, path := range setAside(dir) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// override changes settings of a service until the next boot or call.
func override(ctx context.Context, name, settings string) error {
	return errors.Join(writeOverride(name, settings), launch.RunJob(ctx, "daemon-reload"))
}

func writeOverride(name, settings string) error {
	dir := filepath.Join(runtimeDir, name+".d")
	path := filepath.Join(dir, "weave-migrate.conf")
	if settings == "" {
		defer os.Remove(dir) // unless it has other files
		return fileutil.Remove(path)
	}
	return errors.Join(os.MkdirAll(dir, 0o755), fileutil.Replace(path, "[Service]\n"+settings+"\n", 0o644))
}
