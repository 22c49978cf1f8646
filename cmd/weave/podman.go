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

// hookEntry is what runs (runtime-spec, "POSIX-platform Hooks").
type hookEntry struct {
	Path    string   `json:"path"`
	Args    []string `json:"args"`
	Env     []string `json:"env"`
	Timeout int      `json:"timeout"` // seconds
}

// setupPodman has Podman run our hook for every container, and know us as a driver of networks; --remove undoes it.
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

// podmanConfig is where root or an ordinary user configures Podman.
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

// ownPath is where this program is installed.
func ownPath() (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("cannot tell where weave is installed: %w", err)
	}
	return filepath.EvalSymlinks(self)
}

// hookName is the file of the hook's configuration.
const hookName = "weave.json"

// systemHooks is where packages put their hooks; Podman looks there unless told otherwise.
const systemHooks = "/usr/share/containers/oci/hooks.d"

// podmanFiles are the files that have Podman run the hook: the hook, and unless dir is one that Podman is known to look
// in, what tells it to.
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

// envRootlessUID has Podman know whose containers it is about, where it runs as root of a user's namespace.
const envRootlessUID = "_CONTAINERS_ROOTLESS_UID"

// hookText is the hook's configuration. Runtimes give a hook no environment of their own.
func (inv *invocation) hookText(self string, all bool) (string, error) {
	h := hookFile{Version: "1.0.0", Stages: []string{"createRuntime", "poststop"}}
	h.When.Always = true // by labels they cannot be told apart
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
		// The hook runs as root of the user's namespace. Podman knows by these that it is there on behalf of the user
		// (containers/storage, pkg/unshare); without them it looks for root's containers.
		h.Hook.Env = append(h.Hook.Env, "_CONTAINERS_USERNS_CONFIGURED=done",
			envRootlessUID+"="+strconv.Itoa(os.Geteuid()), "_CONTAINERS_ROOTLESS_GID="+strconv.Itoa(os.Getegid()))
	}
	if all {
		h.Hook.Args = append(h.Hook.Args, "--all")
	}
	text, err := json.MarshalIndent(h, "", "  ")
	return string(text) + "\n", err
}

// replaceFile writes a file so that nobody sees half of it.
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

// netavarkVerb is what Podman and its netavark run for networks of ours, behind a file with the driver's name.
const netavarkVerb = "netavark"

// podmanDrivers are what Podman knows us by. Compose files for Docker say weavemesh.
var podmanDrivers = []string{"weave", "weavemesh"}

// netavarkDirs are where Podman looks for drivers unless it is told otherwise (containers.conf(5), netavark_plugin_dirs).
var netavarkDirs = []string{"/usr/local/libexec/netavark", "/usr/libexec/netavark", "/usr/local/lib/netavark", "/usr/lib/netavark"}

// netavark answers Podman.
func (inv *invocation) netavark(c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) == 2 && args[0] == "hold" {
		return podmanplugin.Hold(args[1], os.Stdout)
	}
	uid := rootlessUID()
	if uid != 0 && os.Getenv("WEAVE_RUN_DIR") == "" { // root has set this up for all users, each of whom has a daemon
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

// rootlessUID is the user for whom Podman runs us as root of a namespace; 0 is root itself.
func rootlessUID() int {
	uid, _ := strconv.Atoi(os.Getenv(envRootlessUID))
	return uid
}

// netavarkFiles have Podman find us as a driver of networks.
func (inv *invocation) netavarkFiles(self string) ([]generatedFile, error) {
	text := "#!/bin/sh\n# Made by weave setup-podman: Podman runs this for its networks with the driver weave.\n"
	environment := fmt.Sprintf("export WEAVE_RUN_DIR=%s WEAVE_STATE_DIR=%s\n", shellQuote(inv.dirs.run), shellQuote(inv.dirs.state))
	base, err := podmanConfig()
	if err != nil {
		return nil, err
	}
	if os.Geteuid() == 0 {
		environment = "[ -n \"$" + envRootlessUID + "\" ] || " + environment // other users read root's files, and have a weave of their own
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

// shellQuote is a text as one word of a shell's command.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
