package podman

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/console"
)

// A Setup manages weave's files and the default network in the current user's Podman.
type Setup struct {
	console.Streams
	Dirs *launch.Dirs // of the daemon that Podman is to call; read at each use
}

// The lines that say how Podman's containers join.
const (
	joinByNetwork = "Containers join with: podman run --network weave ..."
	joinByLabel   = "Containers join with: podman run --label weave=true ..."
	joinBySetup   = "Podman's containers cannot join yet: run 'weave setup-podman', or launch with --runtime=podman"
	createNetwork = "For --network weave, create that network while weave runs: podman network create -d weave weave"
)

// Prepare returns how Podman's containers join, or "". It sets Podman up only if --runtime names it, or if it is set up for this daemon
// already. Otherwise it changes nothing, and returns a hint if hint is set and a user is watching.
//
// subnet is that of the default network; "" skips that network. unit is true under a service manager. Podman is then asked only for
// its version, because any other command would initialize its state under the unit's restrictions.
func (p *Setup) Prepare(ctx context.Context, engines config.EngineConfig, subnet string, unit, hint bool) string {
	if engines.Endpoint(config.EnginePodman) == "" {
		return ""
	}
	s, err := p.find()
	switch {
	case err != nil && !engines.Auto:
		p.Warn("Podman is not set up for this weave: %v", err)
	case !engines.Auto, s.ours && s.hooked && !s.byHand:
		return p.prepare(ctx, s, subnet, unit)
	case s.ours && s.byHand:
		return joinByLabel
	case hint && console.IsTerminal(p.Stderr):
		if _, err := exec.LookPath("podman"); err == nil {
			return joinBySetup
		}
	}
	return ""
}

// prepare sets Podman up for the running daemon, and returns the line that says how containers join. If they cannot, it warns and
// returns "". subnet is the subnet of the default network; "" skips that network. unit is set under a systemd unit.
func (p *Setup) prepare(ctx context.Context, s installation, subnet string, unit bool) string {
	var e engine
	version, err := installedPodman(ctx)
	switch {
	case errors.Is(err, exec.ErrNotFound):
		err = errors.New("there is no podman command in PATH. Install Podman, then run 'weave setup-podman'")
	case err != nil:
	case version.before(podmanWithHooks):
		err = fmt.Errorf("version %v is too old. Install %v or later, then run 'weave setup-podman'", version, podmanWithHooks)
	case s.exists && !s.ours:
		err = fmt.Errorf("its files in %s belong to a weave with another state directory. 'weave setup-podman' takes them over", s.base)
	case s.byHand:
		e = askEngine(ctx, version, unit)
	default:
		err = p.reloading(ctx, s.base, unit, func() error {
			if err := s.install(version); err != nil {
				return err
			}
			e = askEngine(ctx, version, unit)
			_, err := p.adapt(ctx, e, s.base, byLaunch)
			return err
		})
	}
	if err != nil {
		p.Warn("Podman is not set up for this weave: %v", err)
		return ""
	}
	switch err := e.obstacle(ctx, s.base, s.byHand); {
	case errors.Is(err, errNoDrivers):
		return fmt.Sprintf("%s (%v)", joinByLabel, err)
	case err != nil:
		p.Warn("%v", err)
		return joinByLabel
	}
	if subnet == "" {
		return joinByLabel
	}
	if err := ensureDefaultNetwork(ctx, subnet, unit); err != nil {
		p.Warn("cannot create the network %s in Podman: %v", defaultNetwork, err)
		return joinByLabel
	}
	return joinByNetwork
}

// Install writes the OCI hook and the network drivers, and prints their paths. The hook goes to hooksDir, or with "" to a directory that
// Install adds to Podman's configuration. With all, the hook attaches every container. If the default network is missing, Install says
// how to create it.
func (p *Setup) Install(ctx context.Context, hooksDir string, all bool) error {
	base, files, err := p.setupFiles(hooksDir, all)
	if err != nil {
		return err
	}
	version, _ := installedPodman(ctx) // without Podman, write what suits all versions
	var e engine
	err = p.reloading(ctx, base, false, func() error {
		if err := p.installByHand(files, version); err != nil {
			return err
		}
		e = askEngine(ctx, version, false)
		written, err := p.adapt(ctx, e, base, bySetup)
		for _, f := range written {
			err = p.Print(f.path+"\n", err)
		}
		return err
	})
	if err != nil {
		return err
	}
	switch err := e.obstacle(ctx, base, true); {
	case errors.Is(err, errNoDrivers):
	case err != nil:
		p.Warn("%v", err)
	case !fileutil.Exists(defaultNetworkPath()):
		p.Say(joinByLabel + "\n" + createNetwork)
	}
	return nil
}

// installByHand writes the files of setup-podman and prints their paths. The hook comes first.
func (p *Setup) installByHand(files []generatedFile, v podmanVersion) error {
	for i, f := range files {
		err := f.writeFor(v)
		if err != nil && i == 0 {
			return fmt.Errorf("%w: --hooks-dir chooses another directory", err)
		}
		if f.suits(v) {
			err = p.Print(f.path+"\n", err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Remove undoes Install, unless other machines share the files.
func (p *Setup) Remove(ctx context.Context, hooksDir string) error {
	base, files, err := p.setupFiles(hooksDir, false)
	if err != nil || p.keepsSharedSetup() {
		return err
	}
	if fileutil.Exists(driverPath(base)) {
		// Remove the network last: a running daemon restores it while the driver exists.
		defer func() { _, _ = removeLaunchNetwork(ctx) }() // the files are gone even if Podman fails
	}
	return removeFiles(append(files, adapterSettings(base, bySetup, nil)...))
}

// setupFiles returns the directory of Podman's configuration and the files of Install, the hook first.
func (p *Setup) setupFiles(hooksDir string, all bool) (base string, files []generatedFile, err error) {
	self, err := fileutil.Program()
	if err != nil {
		return "", nil, err
	}
	if base, err = configDir(); err != nil {
		return "", nil, err
	}
	if hooksDir == "" {
		hooksDir = defaultHooksDir(base)
		files = p.hooksDirFiles(base, hooksDir, bySetup)
	} else if hooksDir, err = filepath.Abs(hooksDir); err != nil {
		return "", nil, err
	}
	command := hookEntry{Path: self, Args: []string{"weave", "oci-hook"}}
	if all {
		command.Args = append(command.Args, "--all")
	}
	hook := generatedFile{filepath.Join(hooksDir, hookName), p.hookText(command), 0o644}
	return base, slices.Concat([]generatedFile{hook}, files, p.netavarkFiles(self, base, bySetup)), nil
}

// Reset takes back what launch made in Podman. The drivers stay while networks need them, because Podman could not disconnect their
// containers otherwise. Failures are warnings, because the host has already left.
func (p *Setup) Reset(ctx context.Context) {
	s, err := p.find()
	if err != nil || !s.ours {
		return
	}
	if p.keepsSharedSetup() {
		if fileutil.OnDisk(defaultNetworkPath()) { // the network is this machine's alone
			_, _ = removeLaunchNetwork(ctx) // one that stays still has its driver
		}
		return
	}
	kept, err := removeLaunchNetwork(ctx)
	files := s.hook
	switch {
	case err != nil:
		p.Warn("cannot remove weave's network and driver from Podman: %v. When Podman works, repeat 'weave reset'", err)
	case len(kept) == 0:
		files = slices.Concat(s.hook, s.drivers, adapterSettings(s.base, byLaunch, nil))
	case !s.byHand || slices.Contains(kept, defaultNetwork):
		p.Warn("Podman keeps weave's driver for these networks: %s. To remove them with their containers: podman network rm -f %[1]s && weave reset",
			strings.Join(kept, " "))
	}
	if err := removeLaunchFiles(files); err != nil {
		p.Warn("cannot remove weave's files from Podman's configuration: %v. 'weave setup-podman --remove' removes them", err)
	}
}

// keepsSharedSetup reports whether other machines need Podman's set-up in the home that they share with this one, and tells the user.
func (p *Setup) keepsSharedSetup() bool {
	others := p.Dirs.Others()
	if len(others) > 0 {
		p.Say(fmt.Sprintf("Podman's set-up stays until all machines that share this home are reset: %s has state in %s", launch.MachineName(others[0]), others[0]))
	}
	return len(others) > 0
}

// reloading calls install, which writes files below Podman's configuration directory base. Podman's service reads its settings only
// when it starts. If they have changed, reloading restarts the service, or tells the user to. Containers survive that.
//
// unit is as for Prepare.
func (p *Setup) reloading(ctx context.Context, base string, unit bool, install func() error) error {
	settings := func() (texts []string) {
		for _, file := range dropIns(filepath.Join(base, "containers.conf.d")) {
			texts = append(texts, fileutil.Text(file))
		}
		return texts
	}
	before := settings()
	if err := install(); err != nil || slices.Equal(before, settings()) || !podmanServiceListens() {
		return err
	}
	restart := []string{"try-restart", "podman.service"}
	if unit { // the service may be ordered after this unit, which is not ready yet
		restart = append(restart, "--no-block")
	}
	_, err := launch.Systemctl(ctx, "is-active", "podman.service", "podman.socket")
	if err == nil {
		_, err = launch.Systemctl(ctx, restart...)
	}
	if err != nil {
		p.Warn("Podman's service does not know weave's hook and driver until you restart it")
	}
	return nil
}

// podmanServiceListens reports whether the usual socket of this user's Podman service accepts connections.
func podmanServiceListens() bool {
	run := "/run"
	if os.Geteuid() != 0 {
		run = os.Getenv("XDG_RUNTIME_DIR")
	}
	return slices.Contains(fileutil.SocketDirs("podman.sock"), filepath.Join(run, "podman"))
}
