package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/podmanplugin"
)

// hookFile is an oci-hooks(5) configuration, version 1.0.0.
type hookFile struct {
	Version string    `json:"version"`
	Hook    hookEntry `json:"hook"`
	When    struct {
		Always bool `json:"always"`
	} `json:"when"`
	Stages []string `json:"stages"`
}

// hookEntry is the command of a hook (runtime-spec, "POSIX-platform Hooks").
type hookEntry struct {
	Path    string   `json:"path"`
	Args    []string `json:"args"`
	Env     []string `json:"env"`
	Timeout int      `json:"timeout"` // seconds
}

// setupPodman installs the OCI hook and the network drivers for Podman, or removes them with --remove.
func (inv *invocation) setupPodman(c *cli.Context) error {
	self, err := ownPath()
	if err != nil {
		return err
	}
	files, err := inv.podmanFiles(self, c.Bool("all"), c.String("hooks-dir"))
	if err != nil {
		return err
	}
	driver, err := inv.netavarkFiles(self)
	if err != nil {
		return err
	}
	files = append(files, driver...)
	for _, f := range files {
		if c.Bool("remove") {
			if err := removeExisting(f.path); err != nil {
				return err
			}
			continue
		}
		err := os.MkdirAll(filepath.Dir(f.path), 0o755)
		if err != nil && filepath.Base(f.path) == hookName {
			return fmt.Errorf("%w: --hooks-dir chooses another directory", err)
		}
		if err != nil {
			return err
		}
		mode := fs.FileMode(0o644)
		if f.program {
			mode = 0o755
		}
		if err := replaceFile(f.path, f.text, mode); err != nil {
			return err
		}
		if err := inv.print(f.path+"\n", nil); err != nil {
			return err
		}
	}
	return nil
}

type generatedFile struct {
	path, text string
	program    bool
}

// podmanConfig returns the directory of Podman's configuration for the current user.
func podmanConfig() (string, error) {
	if os.Geteuid() == 0 {
		return "/etc/containers", nil
	}
	config, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot tell where Podman looks for its configuration: %w", err)
	}
	return filepath.Join(config, "containers"), nil
}

// ownPath returns the path of this program, with symbolic links resolved.
func ownPath() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot tell where weave is installed: %w", err)
	}
	return filepath.EvalSymlinks(self)
}

// hookName is the file name of the hook's configuration.
const hookName = "weave.json"

// systemHooks is where packages install their hooks. Podman looks there by default.
const systemHooks = "/usr/share/containers/oci/hooks.d"

// podmanFiles returns the files that make Podman run the hook. If dir is empty, these are the hook in a default directory and a
// configuration that adds that directory to hooks_dir. Otherwise the hook in dir is enough.
func (inv *invocation) podmanFiles(self string, all bool, dir string) ([]generatedFile, error) {
	hook, err := inv.hookText(self, all)
	if err != nil {
		return nil, err
	}
	if dir != "" {
		if dir, err = filepath.Abs(dir); err != nil {
			return nil, err
		}
		return []generatedFile{{path: filepath.Join(dir, hookName), text: hook}}, nil
	}
	base, err := podmanConfig()
	if err != nil {
		return nil, err
	}
	dir = filepath.Join(base, "oci", "hooks.d")
	dirs := strconv.Quote(dir)
	if isDir(systemHooks) { // Podman runs no hooks at all if one of the directories is missing
		dirs = strconv.Quote(systemHooks) + ", " + dirs
	}
	return []generatedFile{
		{path: filepath.Join(dir, hookName), text: hook},
		{path: filepath.Join(base, "containers.conf.d", "50-weave.conf"), text: "# Made by weave setup-podman.\n[engine]\nhooks_dir = [" + dirs + "]\n"},
	}, nil
}

// envRootlessUID holds the real user's ID when Podman runs as root of that user's namespace.
const envRootlessUID = "_CONTAINERS_ROOTLESS_UID"

// hookText returns the hook's configuration. It includes the environment, because runtimes pass none of their own to a hook.
func (inv *invocation) hookText(self string, all bool) (string, error) {
	h := hookFile{Version: "1.0.0", Stages: []string{"createRuntime", "poststop"}}
	h.When.Always = true // hook conditions cannot match labels
	h.Hook = hookEntry{Path: self, Args: []string{"weave", "oci-hook"}, Timeout: hookTimeout, Env: []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"WEAVE_RUN_DIR=" + inv.dirs.run, "WEAVE_STATE_DIR=" + inv.dirs.state,
	}}
	for _, name := range []string{"HOME", "XDG_RUNTIME_DIR", "CONTAINERS_CONF", "CONTAINERS_STORAGE_CONF"} {
		if value := os.Getenv(name); value != "" {
			h.Hook.Env = append(h.Hook.Env, name+"="+value)
		}
	}
	if os.Geteuid() != 0 {
		// The hook runs as root of the user's namespace. These variables tell Podman that it acts for the user (containers/storage,
		// pkg/unshare). Without them it looks for root's containers.
		h.Hook.Env = append(h.Hook.Env, "_CONTAINERS_USERNS_CONFIGURED=done",
			envRootlessUID+"="+strconv.Itoa(os.Geteuid()), "_CONTAINERS_ROOTLESS_GID="+strconv.Itoa(os.Getegid()))
	}
	if all {
		h.Hook.Args = append(h.Hook.Args, "--all")
	}
	text, err := json.MarshalIndent(h, "", "  ")
	return string(text) + "\n", err
}

// replaceFile writes a file atomically, unless it already has that text.
func replaceFile(path, text string, mode fs.FileMode) error {
	if was, err := os.ReadFile(path); err == nil && string(was) == text {
		return nil
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+strings.TrimPrefix(filepath.Base(path), ".")+"-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err := cmp.Or(err, f.Chmod(mode), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// netavarkVerb is the command that Podman and netavark run for weave's networks, through a script named after the driver.
const netavarkVerb = "netavark"

// podmanDrivers lists the names of the driver in Podman. Compose files written for Docker use weavemesh.
var podmanDrivers = []string{"weave", "weavemesh"}

// netavarkDirs lists where Podman looks for drivers by default (containers.conf(5), netavark_plugin_dirs).
var netavarkDirs = []string{"/usr/local/libexec/netavark", "/usr/libexec/netavark", "/usr/local/lib/netavark", "/usr/lib/netavark"}

// netavark runs one request of the netavark plugin protocol.
func (inv *invocation) netavark(c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) == 2 && args[0] == "hold" {
		return podmanplugin.Hold(args[1], os.Stdout)
	}
	uid := rootlessUID()
	if uid != 0 && os.Getenv("WEAVE_RUN_DIR") == "" { // root installed the driver for all users, and each has a separate daemon
		state, err := findState(os.Getenv, uid)
		if err != nil {
			return err
		}
		inv.dirs = dirs{state: state, run: findRun(os.Getenv, uid, state)}
	}
	p := podmanplugin.Plugin{
		Client: inv.client(), Version: api.Version, Booting: inv.booting, Rootless: uid != 0, Socket: filepath.Join(inv.dirs.run, api.SocketName),
		Holder: []string{executable(), netavarkVerb, "hold"}, Labels: labelsWithoutPodman,
	}
	if code := p.Run(c.Context, args, os.Stdin, os.Stdout); code != 0 {
		return &exitError{code, ""}
	}
	return nil
}

// rootlessUID returns the user for whom rootless Podman runs this process, or 0 for root's Podman.
func rootlessUID() int {
	uid, _ := strconv.Atoi(os.Getenv(envRootlessUID))
	return uid
}

// netavarkFiles returns the files that make Podman find the network drivers.
func (inv *invocation) netavarkFiles(self string) ([]generatedFile, error) {
	text := "#!/bin/sh\n# Made by weave setup-podman: Podman runs this for its networks with the driver weave.\n"
	environment := fmt.Sprintf("export WEAVE_RUN_DIR=%s WEAVE_STATE_DIR=%s\n", shellQuote(inv.dirs.run), shellQuote(inv.dirs.state))
	base, err := podmanConfig()
	if err != nil {
		return nil, err
	}
	if os.Geteuid() == 0 {
		// Other users also read root's files, but have their own daemons.
		environment = "[ -n \"$" + envRootlessUID + "\" ] || " + environment
	}
	text += environment
	dir := filepath.Join(base, "netavark")
	quoted := []string{strconv.Quote(dir)}
	for _, d := range netavarkDirs {
		quoted = append(quoted, strconv.Quote(d))
	}
	files := []generatedFile{{
		path: filepath.Join(base, "containers.conf.d", "50-weave-networks.conf"),
		text: "# Made by weave setup-podman.\n[network]\nnetavark_plugin_dirs = [" + strings.Join(quoted, ", ") + "]\n",
	}}
	text += "exec " + shellQuote(self) + " " + netavarkVerb + " \"$@\"\n"
	for _, driver := range podmanDrivers {
		files = append(files, generatedFile{path: filepath.Join(dir, driver), text: text, program: true})
	}
	return files, nil
}

// shellQuote quotes text as one shell word.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
