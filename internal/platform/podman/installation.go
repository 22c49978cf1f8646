package podman

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"weave.example/weave/internal/util/fileutil"
)

// launch sets Podman up with the files of setup-podman. Each file names the command that made it, and the hook and the drivers name their
// daemon's state directory. So launch and reset need no record of their own, and setup-podman takes a file over by writing it.
// Machines that share a home also share the files, which stay until the last of them is reset.

// A installation describes weave's files in Podman's configuration.
type installation struct {
	base          string          // the directory of that configuration
	hook, drivers []generatedFile // as launch writes them; the setting that makes Podman use them comes last

	exists bool // there is a hook or a driver
	ours   bool // it calls this daemon
	byHand bool // setup-podman made it
	hooked bool // the hook is one that launch made
}

// find reads the current user's set-up. A file that it cannot read counts as missing.
func (p *Setup) find() (s installation, err error) {
	self, err := fileutil.Program()
	if err != nil {
		return s, err
	}
	if s.base, err = configDir(); err != nil {
		return s, err
	}
	hooks := defaultHooksDir(s.base)
	s.hook = append([]generatedFile{{filepath.Join(hooks, hookName), p.hookText(guardedHook(self)), 0o644}}, p.hooksDirFiles(s.base, hooks, byLaunch)...)
	s.drivers = p.netavarkFiles(self, s.base, byLaunch)
	slices.Reverse(s.drivers)
	hook, driver := fileutil.Text(s.hook[0].path), fileutil.Text(s.drivers[0].path)
	s.exists = hook != "" || driver != ""
	s.hooked = strings.Contains(hook, byLaunch)
	s.byHand = hook != "" && !s.hooked || driver != "" && !strings.Contains(driver, byLaunch)
	if state := p.Dirs.ForAllMachines().State; hook != "" {
		s.ours = strings.Contains(hook, strings.TrimSpace(fileutil.IndentedJSON("WEAVE_STATE_DIR="+state)))
	} else { // setup-podman --hooks-dir, or a reset that had to keep the drivers
		s.ours = strings.Contains(driver, "WEAVE_STATE_DIR="+shellQuote(state)+"\n")
	}
	return s, nil
}

// guardedHook returns the command of the hook that launch installs. Podman starts no container while a hook fails, and users' Podman also
// runs root's hooks. So this hook does nothing once weave is uninstalled, and nothing for the containers of other users.
//
// When the package is removed, TeX's weave may take the program's path. The hook of an installed program therefore also tests for the
// installation's data directory.
func guardedHook(self string) hookEntry {
	script := `[ -x "$0" ] && [ -O "$WEAVE_STATE_DIR" ] || exit 0; exec "$0" oci-hook # ` + byLaunch
	if data := filepath.Join(self, "../../share/weave"); fileutil.IsDir(data) {
		script = "[ -d " + shellQuote(data) + " ] && " + script
	}
	return hookEntry{Path: "/bin/sh", Args: []string{"sh", "-c", script, self}}
}

// install writes the files for a version of Podman. If that fails for a new set-up, it removes them again.
func (s installation) install(v podmanVersion) error {
	if file := os.Getenv("CONTAINERS_CONF"); file != "" {
		return fmt.Errorf("CONTAINERS_CONF makes it read only %s. Run 'weave setup-podman', and add the directories that it prints to "+
			"hooks_dir and netavark_plugin_dirs there", file)
	}
	if file, key := overriddenSetting(currentConfig().files(v, "containers")); file != "" && !s.hooked {
		return fmt.Errorf("%s sets %s, which weave's files would override. 'weave setup-podman' does that; "+
			"with --hooks-dir DIR it keeps hooks_dir", file, key)
	}
	all := slices.Concat(s.hook, s.drivers)
	for _, f := range all {
		if err := f.writeFor(v); err != nil {
			if !s.exists {
				_ = removeLaunchFiles(all) // the first error names the cause
			}
			return fmt.Errorf("%w. Make %s writable, then launch weave again or run 'weave setup-podman'", err, s.base)
		}
	}
	return nil
}

// listSetting matches the keys of containers.conf(5) that weave's files set.
var listSetting = regexp.MustCompile(`(?m)^\s*(hooks_dir|netavark_plugin_dirs)\s*=`)

// overriddenSetting returns the one of some files of Podman's configuration that sets one of weave's keys, or "". Podman does not merge lists.
func overriddenSetting(files []string) (file, key string) {
	for _, file := range files {
		if m := listSetting.FindStringSubmatch(fileutil.Text(file)); m != nil && !madeByWeave(file) {
			return file, m[1]
		}
	}
	return "", ""
}

// removeLaunchFiles removes those files that launch made, the last one first.
func removeLaunchFiles(files []generatedFile) error {
	var errs []error
	for _, f := range slices.Backward(files) {
		if strings.Contains(fileutil.Text(f.path), byLaunch) {
			errs = append(errs, os.Remove(f.path))
		}
	}
	return errors.Join(errs...)
}
