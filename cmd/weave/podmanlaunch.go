package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// launch sets Podman up with the files of setup-podman. Each file names the command that made it, and the hook and the drivers name their
// daemon's state directory. So launch and reset need no record of their own, and setup-podman takes a file over by writing it.
// Machines that share a home also share the files, which stay until the last of them is reset.

// A podmanSetup describes weave's files in Podman's configuration.
type podmanSetup struct {
	base          string          // the directory of that configuration
	hook, drivers []generatedFile // as launch writes them; the setting that makes Podman use them comes last

	exists bool // there is a hook or a driver
	ours   bool // it calls this daemon
	byHand bool // setup-podman made it
	hooked bool // the hook is one that launch made
}

// findPodmanSetup reads the current user's set-up. A file that it cannot read counts as missing.
func (inv *invocation) findPodmanSetup() (s podmanSetup, err error) {
	self, err := ownPath()
	if err != nil {
		return s, err
	}
	if s.base, err = podmanConfig(); err != nil {
		return s, err
	}
	hooks := defaultHooksDir(s.base)
	s.hook = []generatedFile{{filepath.Join(hooks, hookName), inv.hookText(guardedHook(self)), 0o644}, inv.hooksDirFile(s.base, hooks, byLaunch)}
	s.drivers = inv.netavarkFiles(self, s.base, byLaunch)
	slices.Reverse(s.drivers)
	hook, driver := textOf(s.hook[0].path), textOf(s.drivers[0].path)
	s.exists = hook != "" || driver != ""
	s.hooked = strings.Contains(hook, byLaunch)
	s.byHand = hook != "" && !s.hooked || driver != "" && !strings.Contains(driver, byLaunch)
	if state := inv.dirs.forAllMachines().state; hook != "" {
		s.ours = strings.Contains(hook, strings.TrimSpace(indentedJSON("WEAVE_STATE_DIR="+state)))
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
	if data := filepath.Join(self, "../../share/weave"); isDir(data) {
		script = "[ -d " + shellQuote(data) + " ] && " + script
	}
	return hookEntry{Path: "/bin/sh", Args: []string{"sh", "-c", script, self}}
}

func textOf(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// preparePodman sets Podman up for the running daemon, and returns the line that says how containers join. If they cannot, it warns and
// returns "". subnet is the subnet of the network weave; "" skips that network. unit is set under a systemd unit.
func (inv *invocation) preparePodman(ctx context.Context, s podmanSetup, subnet string, unit bool) string {
	version, err := installedPodman(ctx)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		err = errors.New("there is no podman command in PATH. Install Podman, then run 'weave setup-podman'")
	case err != nil:
	case version.before(podmanWithHooks):
		err = fmt.Errorf("version %v is too old. Install %v or later, then run 'weave setup-podman'", version, podmanWithHooks)
	case s.exists && !s.ours:
		err = fmt.Errorf("its files in %s belong to a weave with another state directory. 'weave setup-podman' takes them over", s.base)
	case !s.byHand:
		err = inv.reloadingPodman(ctx, s.base, unit, s.install)
	}
	if err != nil {
		inv.warn("Podman is not set up for this weave: %v", err)
		return ""
	}
	if version.before(podmanWithDrivers) {
		return fmt.Sprintf("%s (--network weave needs Podman %v; this is %v)", joinByLabel, podmanWithDrivers, version)
	}
	if subnet == "" {
		return joinByLabel
	}
	if unit {
		err = writeCommonNetwork(subnet)
	} else {
		err = createCommonNetwork(ctx, subnet)
	}
	if err != nil {
		inv.warn("cannot create the network %s in Podman: %v", commonNetwork, err)
		return joinByLabel
	}
	return joinByNetwork
}

// install writes the files. If that fails for a new set-up, it removes them again.
func (s podmanSetup) install() error {
	if file := os.Getenv("CONTAINERS_CONF"); file != "" {
		return fmt.Errorf("CONTAINERS_CONF makes it read only %s. Run 'weave setup-podman', and add the directories that it prints to "+
			"hooks_dir and netavark_plugin_dirs there", file)
	}
	if file, key := overriddenSetting("/usr/share/containers", "/etc/containers", s.base); file != "" && !s.hooked {
		return fmt.Errorf("%s sets %s, which weave's files would override. 'weave setup-podman' does that; "+
			"with --hooks-dir DIR it keeps hooks_dir", file, key)
	}
	all := slices.Concat(s.hook, s.drivers)
	for _, f := range all {
		if err := f.write(); err != nil {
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

// overriddenSetting returns a file of Podman's configuration in dirs that sets one of weave's keys, or "". Podman does not merge lists.
func overriddenSetting(dirs ...string) (file, key string) {
	for _, file := range confFiles(dirs...) {
		text := textOf(file)
		if m := listSetting.FindStringSubmatch(text); m != nil && !strings.Contains(text, byLaunch) && !strings.Contains(text, bySetup) {
			return file, m[1]
		}
	}
	return "", ""
}

// confFiles returns the containers.conf(5) files in dirs, in the order in which Podman reads them.
func confFiles(dirs ...string) (files []string) {
	for _, dir := range dirs {
		more, _ := filepath.Glob(filepath.Join(dir, "containers.conf.d", "*.conf")) // fails only for a malformed pattern
		files = append(append(files, filepath.Join(dir, "containers.conf")), more...)
	}
	return files
}

// removeLaunchFiles removes those files that launch made, the last one first.
func removeLaunchFiles(files []generatedFile) error {
	var errs []error
	for _, f := range slices.Backward(files) {
		if strings.Contains(textOf(f.path), byLaunch) {
			errs = append(errs, os.Remove(f.path))
		}
	}
	return errors.Join(errs...)
}

// resetPodman takes back what launch made in Podman. The drivers stay while networks need them, because Podman could not disconnect their
// containers otherwise. Failures are warnings, because the host has already left.
func (inv *invocation) resetPodman(ctx context.Context) {
	s, err := inv.findPodmanSetup()
	if err != nil || !s.ours {
		return
	}
	if inv.keepsSharedSetup() {
		if onDisk(commonNetworkPath()) { // the network is this machine's alone
			_, _ = removeLaunchNetwork(ctx) // one that stays still has its driver
		}
		return
	}
	kept, err := removeLaunchNetwork(ctx)
	files := s.hook
	switch {
	case err != nil:
		inv.warn("Podman may keep weave's network and driver: %v. When Podman works, repeat 'weave reset'", err)
	case len(kept) == 0:
		files = slices.Concat(s.hook, s.drivers)
	case !s.byHand || slices.Contains(kept, commonNetwork):
		inv.warn("Podman keeps weave's driver for these networks: %s. To remove them with their containers: podman network rm -f %[1]s && weave reset",
			strings.Join(kept, " "))
	}
	if err := removeLaunchFiles(files); err != nil {
		inv.warn("Podman keeps files of weave: %v. 'weave setup-podman --remove' removes them", err)
	}
}

// keepsSharedSetup reports whether other machines need Podman's set-up in the home that they share with this one, and tells the user.
func (inv *invocation) keepsSharedSetup() bool {
	others := inv.dirs.others()
	if len(others) > 0 {
		inv.say(fmt.Sprintf("Podman's set-up stays until all machines that share this home are reset: %s has state in %s", machineName(others[0]), others[0]))
	}
	return len(others) > 0
}

// write creates the file and its directories. Their modes ignore the umask: users' Podman fails if it cannot read root's configuration.
func (f generatedFile) write() error {
	if err := makePublicDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	return replaceFile(f.path, f.text, f.mode)
}

func makePublicDir(dir string) error {
	err := os.Mkdir(dir, 0o755)
	if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
		if err = makePublicDir(filepath.Dir(dir)); err == nil {
			err = os.Mkdir(dir, 0o755)
		}
	}
	switch {
	case errors.Is(err, fs.ErrExist):
		return nil
	case err != nil || os.Geteuid() != 0:
		return err
	}
	return os.Chmod(dir, 0o755)
}
