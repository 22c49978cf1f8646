package podman

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"weave.example/weave/internal/util/fileutil"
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

// Marks in the generated files, which name the command that made them.
const (
	bySetup  = "Made by weave setup-podman"
	byLaunch = "Made by weave launch"
)

// madeByWeave reports whether a file has one of the marks.
func madeByWeave(path string) bool {
	text := fileutil.Text(path)
	return strings.Contains(text, byLaunch) || strings.Contains(text, bySetup)
}

type generatedFile struct {
	path, text string
	mode       fs.FileMode
}

// configDir returns the directory of Podman's configuration for the current user.
func configDir() (string, error) {
	if os.Geteuid() == 0 {
		return "/etc/containers", nil
	}
	config, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot tell where Podman looks for its configuration: %w", err)
	}
	return filepath.Join(config, "containers"), nil
}

// hookName is the file name of the hook's configuration.
const hookName = "weave.json"

// systemHooks is where packages install their hooks. Podman looks there by default.
const systemHooks = "/usr/share/containers/oci/hooks.d"

func defaultHooksDir(base string) string { return filepath.Join(base, "oci", "hooks.d") }

// hooksDirFiles returns the configuration that makes Podman run the hooks in dir. The setting itself comes last.
func (p *Setup) hooksDirFiles(base, dir, mark string) []generatedFile {
	setting := func(dirs ...string) generatedFile {
		return podmanSetting(base, "50-weave.conf", mark, "engine", "hooks_dir", dirs)
	}
	file := setting(systemHooks, dir)
	// Podman runs no hooks at all if one of the directories is missing, here or on a machine that shares the file.
	if alone := setting(dir); !fileutil.IsDir(systemHooks) || fileutil.Text(alone.path) == alone.text && len(p.Dirs.Others()) > 0 {
		file = alone
	}
	if os.Geteuid() != 0 {
		return []generatedFile{file}
	}
	return []generatedFile{hiddenFromUsers(file, mark), file}
}

// hiddenFromUsers returns the empty file that takes the place of one of root's drop-ins.
func hiddenFromUsers(roots generatedFile, mark string) generatedFile {
	return forUsers(roots, "# "+mark+": hides root's file of this name from other users.\n")
}

// forUsers returns the file that takes the place of one of root's drop-ins for all other users. From version 6 on, Podman reads root's
// drop-ins after a user's containers.conf, so they would override it.
func forUsers(roots generatedFile, text string) generatedFile {
	return generatedFile{filepath.Join(roots.path, "../../containers.rootless.conf.d", filepath.Base(roots.path)), text, 0o644}
}

// appendAttribute makes a list of containers.conf(5) extend the list of earlier files.
const appendAttribute = "{append=true}"

// suits reports whether a version of Podman should have the file. Before version 6, Podman would go on appending in the user's files, and
// find root's driver before the user's.
func (f generatedFile) suits(v podmanVersion) bool {
	return !v.before(podmanWithSortedDropIns) || !strings.Contains(f.text, appendAttribute)
}

// writeFor writes the file if it suits a version of Podman, and otherwise removes it.
func (f generatedFile) writeFor(v podmanVersion) error {
	if !f.suits(v) {
		return fileutil.Remove(f.path)
	}
	return f.write()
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
func (p *Setup) hookText(command hookEntry) string {
	h := hookFile{Version: "1.0.0", Stages: []string{"createRuntime", "poststop"}}
	h.When.Always = true // hook conditions cannot match labels
	d := p.Dirs.ForAllMachines()
	h.Hook = hookEntry{Path: command.Path, Args: command.Args, Timeout: hookTimeout, Env: []string{
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"WEAVE_RUN_DIR=" + d.Run, "WEAVE_STATE_DIR=" + d.State,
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
	return fileutil.IndentedJSON(h)
}

// driverNames lists the names of the driver in Podman. Compose files written for Docker use weavemesh.
var driverNames = []string{"weave", "weavemesh"}

// driverPath returns the path of the driver below Podman's configuration.
func driverPath(base string) string { return filepath.Join(base, "netavark", driverNames[0]) }

// netavarkDirs lists where Podman looks for drivers by default (containers.conf(5), netavark_plugin_dirs).
var netavarkDirs = []string{"/usr/local/libexec/netavark", "/usr/libexec/netavark", "/usr/local/lib/netavark", "/usr/lib/netavark"}

// netavarkFiles returns the files that make Podman find the network drivers.
func (p *Setup) netavarkFiles(self, base, mark string) []generatedFile {
	text := "#!/bin/sh\n# " + mark + ": Podman runs this for its networks with the driver weave.\n"
	if os.Geteuid() == 0 { // other users also read root's files, but have their own daemons
		text += `[ -n "$` + envRootlessUID + `" ] || `
	}
	d := p.Dirs.ForAllMachines()
	text += fmt.Sprintf("export WEAVE_RUN_DIR=%s WEAVE_STATE_DIR=%s\n", shellQuote(d.Run), shellQuote(d.State))
	text += "exec " + shellQuote(self) + " " + PluginVerb + " \"$@\"\n"
	dir := filepath.Dir(driverPath(base))
	dirs := append([]string{dir}, netavarkDirs...)
	files := []generatedFile{podmanSetting(base, "50-weave-networks.conf", mark, "network", "netavark_plugin_dirs", dirs)}
	if os.Geteuid() == 0 {
		text := fmt.Sprintf("# %s.\n[network]\nnetavark_plugin_dirs = [%q, %s]\n", mark, dir, appendAttribute)
		files = append(files, forUsers(files[0], text))
	}
	for _, driver := range driverNames {
		files = append(files, generatedFile{filepath.Join(dir, driver), text, 0o755})
	}
	return files
}

// shellQuote quotes text as one shell word.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// write creates the file and its directories. Their modes ignore the umask: users' Podman fails if it cannot read root's configuration.
func (f generatedFile) write() error {
	if err := makePublicDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	return fileutil.Replace(f.path, f.text, f.mode)
}

func removeFiles(files []generatedFile) error {
	for _, f := range files {
		if err := fileutil.Remove(f.path); err != nil {
			return err
		}
	}
	return nil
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
