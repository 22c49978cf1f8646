package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/podman/plugin"
	"weave.example/weave/runtime/sandbox"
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
	base, err := podmanConfig()
	if err != nil {
		return err
	}
	var files []generatedFile
	hooks := c.String("hooks-dir")
	if hooks == "" {
		hooks = defaultHooksDir(base)
		files = []generatedFile{inv.hooksDirFile(base, hooks, bySetup)}
	} else if hooks, err = filepath.Abs(hooks); err != nil {
		return err
	}
	command := hookEntry{Path: self, Args: []string{"weave", "oci-hook"}}
	if c.Bool("all") {
		command.Args = append(command.Args, "--all")
	}
	hook := generatedFile{filepath.Join(hooks, hookName), inv.hookText(command), 0o644}
	if c.Bool("remove") && inv.keepsSharedSetup() {
		return nil
	}
	if c.Bool("remove") && exists(driverPath(base)) {
		// Remove the network last: a running daemon restores it while the driver exists.
		defer func() { _, _ = removeLaunchNetwork(c.Context) }() // the files are gone even if Podman fails
	}
	files = slices.Concat([]generatedFile{hook}, files, inv.netavarkFiles(self, base, bySetup))
	if !c.Bool("remove") {
		return inv.reloadingPodman(c.Context, base, false, func() error { return inv.installByHand(files) })
	}
	for _, f := range files {
		if err := removeExisting(f.path); err != nil {
			return err
		}
	}
	return nil
}

// installByHand writes the files of setup-podman and prints their paths. The hook comes first.
func (inv *invocation) installByHand(files []generatedFile) error {
	for i, f := range files {
		err := os.MkdirAll(filepath.Dir(f.path), 0o755)
		if err != nil && i == 0 {
			return fmt.Errorf("%w: --hooks-dir chooses another directory", err)
		}
		if err != nil {
			return err
		}
		if err := inv.print(f.path+"\n", replaceFile(f.path, f.text, f.mode)); err != nil {
			return err
		}
	}
	return nil
}

// Marks in the generated files, which name the command that made them.
const (
	bySetup  = "Made by weave setup-podman"
	byLaunch = "Made by weave launch"
)

type generatedFile struct {
	path, text string
	mode       fs.FileMode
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

func defaultHooksDir(base string) string { return filepath.Join(base, "oci", "hooks.d") }

// hooksDirFile returns the configuration that makes Podman run the hooks in dir.
func (inv *invocation) hooksDirFile(base, dir, mark string) generatedFile {
	setting := func(dirs ...string) generatedFile {
		return podmanSetting(base, "50-weave.conf", mark, "engine", "hooks_dir", dirs)
	}
	// Podman runs no hooks at all if one of the directories is missing, here or on a machine that shares the file.
	if alone := setting(dir); !isDir(systemHooks) || textOf(alone.path) == alone.text && len(inv.dirs.others()) > 0 {
		return alone
	}
	return setting(systemHooks, dir)
}

// podmanSetting returns a containers.conf(5) file below base that sets one key to a list.
func podmanSetting(base, name, mark, section, key string, values []string) generatedFile {
	var list []string
	for _, v := range values {
		list = append(list, strconv.Quote(v))
	}
	text := fmt.Sprintf("# %s.\n[%s]\n%s = [%s]\n", mark, section, key, strings.Join(list, ", "))
	return generatedFile{filepath.Join(base, "containers.conf.d", name), text, 0o644}
}

// envRootlessUID holds the real user's ID when Podman runs as root of that user's namespace.
const envRootlessUID = "_CONTAINERS_ROOTLESS_UID"

// hookText returns the configuration of a hook that runs command. It includes the environment, because runtimes pass none of their own to a hook.
func (inv *invocation) hookText(command hookEntry) string {
	h := hookFile{Version: "1.0.0", Stages: []string{"createRuntime", "poststop"}}
	h.When.Always = true // hook conditions cannot match labels
	d := inv.dirs.forAllMachines()
	h.Hook = hookEntry{Path: command.Path, Args: command.Args, Timeout: hookTimeout, Env: []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"WEAVE_RUN_DIR=" + d.run, "WEAVE_STATE_DIR=" + d.state,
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
	return indentedJSON(h)
}

// replaceFile writes a file atomically, unless it already has that text.
func replaceFile(path, text string, mode fs.FileMode) error {
	if was, err := os.ReadFile(path); err == nil && string(was) == text {
		return nil
	}
	return placeFile(path, text, mode, os.Rename)
}

// createFile writes a new file atomically, also on NFS. The error wraps fs.ErrExist if the file exists.
func createFile(path, text string, mode fs.FileMode) error {
	return placeFile(path, text, mode, func(from, to string) error {
		err := os.Link(from, to)
		if err != nil && !exists(to) { // the file system may have no hard links
			return os.Rename(from, to)
		}
		return err
	})
}

// placeFile writes a temporary file, and calls place to give it its path.
func placeFile(path, text string, mode fs.FileMode, place func(from, to string) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), "."+strings.TrimPrefix(filepath.Base(path), ".")+"-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err := cmp.Or(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil {
		return err
	}
	return place(f.Name(), path)
}

// netavarkVerb is the command that Podman and netavark run for weave's networks, through a script named after the driver.
const netavarkVerb = "netavark"

// podmanDrivers lists the names of the driver in Podman. Compose files written for Docker use weavemesh.
var podmanDrivers = []string{"weave", "weavemesh"}

// driverPath returns the path of the driver below Podman's configuration.
func driverPath(base string) string { return filepath.Join(base, "netavark", podmanDrivers[0]) }

// netavarkDirs lists where Podman looks for drivers by default (containers.conf(5), netavark_plugin_dirs).
var netavarkDirs = []string{"/usr/local/libexec/netavark", "/usr/libexec/netavark", "/usr/local/lib/netavark", "/usr/lib/netavark"}

// netavark runs one request of the netavark plugin protocol.
func (inv *invocation) netavark(c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) == 2 && args[0] == "hold" {
		return plugin.Hold(args[1], os.Stdout)
	}
	uid, _ := strconv.Atoi(os.Getenv(envRootlessUID)) // 0 for root's Podman
	if uid != 0 && os.Getenv("WEAVE_RUN_DIR") == "" { // root installed the driver for all users, and each has a separate daemon
		state, err := findState(os.Getenv, uid)
		if err != nil {
			return err
		}
		inv.dirs = dirs{state: state, run: findRun(os.Getenv, uid, state)}
	}
	inv.dirs = inv.dirs.onThisMachine()
	p := plugin.Plugin{
		Client: inv.client(), Version: api.Version, Booting: inv.booting, Rootless: uid != 0, Socket: filepath.Join(inv.dirs.run, api.SocketName),
		Holder: []string{sandbox.Executable(), netavarkVerb, "hold"}, Labels: labelsWithoutPodman, Stderr: inv.stderr,
	}
	if code := p.Run(c.Context, args, os.Stdin, os.Stdout); code != 0 {
		return &exitError{code, ""}
	}
	return nil
}

// netavarkFiles returns the files that make Podman find the network drivers.
func (inv *invocation) netavarkFiles(self, base, mark string) []generatedFile {
	text := "#!/bin/sh\n# " + mark + ": Podman runs this for its networks with the driver weave.\n"
	if os.Geteuid() == 0 { // other users also read root's files, but have their own daemons
		text += `[ -n "$` + envRootlessUID + `" ] || `
	}
	d := inv.dirs.forAllMachines()
	text += fmt.Sprintf("export WEAVE_RUN_DIR=%s WEAVE_STATE_DIR=%s\n", shellQuote(d.run), shellQuote(d.state))
	text += "exec " + shellQuote(self) + " " + netavarkVerb + " \"$@\"\n"
	dir := filepath.Dir(driverPath(base))
	dirs := append([]string{dir}, netavarkDirs...)
	files := []generatedFile{podmanSetting(base, "50-weave-networks.conf", mark, "network", "netavark_plugin_dirs", dirs)}
	for _, driver := range podmanDrivers {
		files = append(files, generatedFile{filepath.Join(dir, driver), text, 0o755})
	}
	return files
}

// shellQuote quotes text as one shell word.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// indentedJSON returns the text of a JSON file for v, which must be plain data.
func indentedJSON(v any) string {
	text, _ := json.MarshalIndent(v, "", "  ")
	return string(text) + "\n"
}
