package podman

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"weave.example/weave/internal/platform/podman/plugin"
	"weave.example/weave/internal/util/fileutil"
)

// Ubuntu 24.04 pairs a Podman that has plugins with a netavark that cannot run them. There weave puts a script named netavark first in
// helper_binaries_dir (containers.conf(5)). The script passes every call to the real netavark, except one that needs a plugin while that
// netavark has none. It decides at each call, so an upgrade of netavark needs no change of the set-up.

// adapterDir is the directory of the script, below Podman's configuration.
const adapterDir = "weave-helpers"

// adaptCommand is the argument of PluginVerb with which the script runs weave.
const adaptCommand = "adapt"

// defaultHelperDirs lists where Podman looks for netavark by default.
var defaultHelperDirs = []string{"/usr/local/libexec/podman", "/usr/local/lib/podman", "/usr/libexec/podman", "/usr/lib/podman"}

// pluginProbe holds arguments that netavark accepts only if it can run plugins.
var pluginProbe = []string{plugin.DirFlag, "/", "--version"}

// runsPlugins asks a netavark whether it can run plugins.
func runsPlugins(ctx context.Context, netavark string) bool {
	ctx, cancel := context.WithTimeout(ctx, podmanTimeout)
	defer cancel()
	return exec.CommandContext(ctx, netavark, pluginProbe...).Run() == nil
}

// adapterScript returns the script, which finds the real netavark in dirs.
//
// Nothing removes the script. A running Podman remembers its path, and could otherwise connect no container to any network.
func adapterScript(self, base, mark string, dirs []string) generatedFile {
	var quoted []string
	for _, dir := range dirs {
		quoted = append(quoted, shellQuote(expandBinDir(dir)))
	}
	text := fmt.Sprintf(`#!/bin/sh
# %s: runs network plugins for a netavark that cannot. All other calls go straight to netavark.
for dir in %s; do
  netavark=$dir/netavark
  [ ! -x "$netavark" ] || break
done
case " $* " in
*" %s "*) "$netavark" %s >/dev/null 2>&1 || exec %s %s -- %s "$netavark" "$@" ;;
esac
exec "$netavark" "$@"
`, mark, strings.Join(quoted, " "), plugin.DirFlag, strings.Join(pluginProbe, " "), shellQuote(self), PluginVerb, adaptCommand)
	return generatedFile{filepath.Join(base, adapterDir, "netavark"), text, 0o755}
}

// adapterSettings returns the files that make Podman look for its helpers in the script's directory, and then in dirs.
func adapterSettings(base, mark string, dirs []string) []generatedFile {
	all := append([]string{filepath.Join(base, adapterDir)}, dirs...)
	file := podmanSetting(base, "50-weave-helpers.conf", mark, "engine", "helper_binaries_dir", all)
	if os.Geteuid() != 0 {
		return []generatedFile{file}
	}
	return []generatedFile{hiddenFromUsers(file, mark), file}
}

// adapt installs the script if the engine needs it, and otherwise takes it out of use. It returns the files that it has written.
func (p *Setup) adapt(ctx context.Context, e engine, base, mark string) ([]generatedFile, error) {
	dirs := helperDirs(slices.DeleteFunc(e.files(), madeByWeave))
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return filepath.Base(dir) == adapterDir })
	settings := adapterSettings(base, mark, dirs)
	netavark := findNetavark(dirs)
	drivers := e.drivers || os.Getenv("CONTAINERS_CONF") != "" // the user has yet to add the driver's directory there
	if !drivers || e.unlisted != "" || netavark == "" || runsPlugins(ctx, netavark) {
		if len(p.Dirs.Others()) > 0 { // another machine with this home may need it
			return nil, nil
		}
		return nil, removeFiles(settings)
	}
	self, err := fileutil.Program()
	if err != nil {
		return nil, err
	}
	files := append([]generatedFile{adapterScript(self, base, mark, dirs)}, settings...)
	for _, f := range files {
		if err := f.write(); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// helperDirs returns the value that some files of Podman's configuration give to helper_binaries_dir.
func helperDirs(files []string) []string {
	dirs := slices.Clone(defaultHelperDirs)
	appends := false // the attribute holds for later files too
	for _, file := range files {
		var conf struct {
			Engine struct {
				Dirs []any `toml:"helper_binaries_dir"`
			}
		}
		if _, err := toml.DecodeFile(file, &conf); err != nil || conf.Engine.Dirs == nil { // Podman does not run with an invalid file
			continue
		}
		var listed []string
		for _, value := range conf.Engine.Dirs {
			switch value := value.(type) {
			case string:
				listed = append(listed, value)
			case map[string]any:
				appends = value["append"] == true
			}
		}
		if !appends {
			dirs = nil
		}
		dirs = append(dirs, listed...)
	}
	return dirs
}

// findNetavark returns the first netavark in dirs, or "".
func findNetavark(dirs []string) string {
	for _, dir := range dirs {
		if path, err := exec.LookPath(filepath.Join(expandBinDir(dir), "netavark")); err == nil {
			return path
		}
	}
	return ""
}

// expandBinDir replaces a leading $BINDIR by the directory of the podman command, as Podman does.
func expandBinDir(dir string) string {
	rest, relative := strings.CutPrefix(dir, "$BINDIR")
	if !relative {
		return dir
	}
	program, err := exec.LookPath("podman")
	if err == nil {
		program, err = filepath.EvalSymlinks(program)
	}
	if err != nil {
		return dir
	}
	return filepath.Join(filepath.Dir(program), rest)
}
