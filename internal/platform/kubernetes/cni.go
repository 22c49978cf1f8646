package kubernetes

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/platform/kubernetes/cniplugin"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/runtime/cni"
	"weave.example/weave/runtime/shim"
)

// File names under which the program acts as a CNI plugin.
const (
	cniNet  = cni.OurNet
	cniIPAM = cni.OurIPAM
)

// IsCNIPlugin reports whether the program acts as a CNI plugin under this file name.
func IsCNIPlugin(name string) bool { return name == cniNet || name == cniIPAM }

// RunCNIPlugin runs the CNI plugin with the given name and returns the exit code.
func RunCNIPlugin(ctx context.Context, name string, in io.Reader, out io.Writer, podmanLabels func(context.Context, string) map[string]string) int {
	d, err := launch.FindDirs()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return console.CodeFailed
	}
	var p cni.Plugin = cniplugin.Net{Socket: d.SocketPath(), PodmanLabels: podmanLabels}
	if name == cniIPAM {
		p = cniplugin.IPAM{Socket: d.SocketPath()}
	}
	return cni.Serve(ctx, p, os.Environ(), in, out)
}

const (
	// CNIBinDir and CNIConfDir are where runtimes look for plugins and for their configuration.
	CNIBinDir  = "/opt/cni/bin"
	CNIConfDir = "/etc/cni/net.d"
	// cniFile is the name of the configuration. Runtimes use the first file by name, and the number leaves room for others before it.
	cniFile = "10-weave.conflist"
	// cniOldFile is the configuration of early Weave Net releases. It would sort before cniFile.
	cniOldFile = "10-weave.conf"
)

// cniList is a CNI network configuration list.
type cniList struct {
	CNIVersion string      `json:"cniVersion"`
	Name       string      `json:"name"`
	Plugins    []cniPlugin `json:"plugins"`
}

type cniPlugin struct {
	Type         string          `json:"type"`
	Socket       string          `json:"socket,omitempty"`
	IPAM         *cniAddresses   `json:"ipam,omitempty"`
	SNAT         bool            `json:"snat,omitempty"`
	Capabilities map[string]bool `json:"capabilities,omitempty"` // arguments that the runtime should pass to the plugin
}

// cniAddresses restricts the addresses of containers to a part of the network's range.
type cniAddresses struct {
	Type  string `json:"type"`
	Range string `json:"range"`
}

// SetUpCNI installs the CNI plugins in bin and their configuration for the daemon of d in conf, and prints their paths. The plugins are
// symbolic links to this program, or copies if copied is set.
func SetUpCNI(out console.Streams, d launch.Dirs, bin, conf string, copied bool) error {
	for _, dir := range []string{bin, conf} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("%w: --bin-dir and --conf-dir choose other directories", err)
		}
	}
	if err := installCNI(bin, copied); err != nil {
		return err
	}
	for _, name := range []string{cniNet, cniIPAM} {
		if err := out.Print(filepath.Join(bin, name)+"\n", nil); err != nil {
			return err
		}
	}
	if err := writeCNI(out, d, bin, conf, netip.Prefix{}); err != nil { // last, so that the plugins it names exist
		return err
	}
	preceding, err := precedingCNIConfigs(conf)
	for _, path := range preceding {
		out.Warn("%s comes before %s: container runtimes use the first. Remove it if containers are to be on weave's network", path, cniFile)
	}
	return err
}

// installCNI installs both plugins: as symbolic links to this program or, if copied is set, as one copy with two hard links.
func installCNI(dir string, copied bool) error {
	self, err := fileutil.Program()
	if err != nil {
		return err
	}
	first := filepath.Join(dir, cniNet)
	if sameInode(self, first) { // this program is the installed copy
		copied = true
	} else if err := shim.Replace(first, func(path string) error {
		if copied {
			return shim.Copy(path, self)
		}
		return os.Symlink(self, path)
	}); err != nil {
		return err
	}
	return shim.Replace(filepath.Join(dir, cniIPAM), func(path string) error {
		if copied {
			return os.Link(first, path)
		}
		return os.Symlink(self, path)
	})
}

// sameInode reports whether two paths name the same file, without following symbolic links.
func sameInode(a, b string) bool {
	x, errX := os.Lstat(a)
	y, errY := os.Lstat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// writeCNI writes the configuration, unless the user has edited it. If part is valid, this host's containers get their addresses from it.
// Host ports are left to the portmap plugin, which is listed only if it is installed.
func writeCNI(out console.Streams, d launch.Dirs, bin, conf string, part netip.Prefix) error {
	net := cniPlugin{Type: cniNet, Capabilities: map[string]bool{"ips": true, "mac": true, "aliases": true}}
	if os.Getenv("WEAVE_RUN_DIR") != "" || os.Getenv("WEAVE_STATE_DIR") != "" { // runtimes do not pass these variables on
		net.Socket = d.SocketPath()
	}
	if part.IsValid() {
		net.IPAM = &cniAddresses{Type: cniIPAM, Range: part.String()}
	}
	list := cniList{CNIVersion: "1.0.0", Name: "weave", Plugins: []cniPlugin{net}}
	if fileutil.Exists(filepath.Join(bin, "portmap")) {
		list.Plugins = append(list.Plugins, cniPlugin{Type: "portmap", SNAT: true, Capabilities: map[string]bool{"portMappings": true}})
	} else {
		out.Warn("there is no portmap in %s: containers cannot publish host ports. Install the CNI reference plugins, then run this again", bin)
	}
	path, wanted := filepath.Join(conf, cniFile), fileutil.IndentedJSON(list)
	was, err := os.ReadFile(path)
	// A file that names another socket, as Weave Net's does, is replaced.
	if err == nil && string(was) != wanted && !isGeneratedCNI(was) && strings.Contains(string(was), net.Socket) {
		out.Warn("%s was edited, so weave does not replace it: remove it to get the default", path)
		return nil
	}
	if err := fileutil.Replace(path, wanted, 0o644); err != nil {
		return err
	}
	return out.Print(path+"\n", nil)
}

// isGeneratedCNI reports whether text is a configuration that setup-cni could have written, with any list of plugins.
func isGeneratedCNI(text []byte) bool {
	var list cniList
	return json.Unmarshal(text, &list) == nil && fileutil.IndentedJSON(list) == string(text)
}

// precedingCNIConfigs returns the configurations that sort before weave's. Runtimes use only the first. As a side effect it removes
// cniOldFile if Weave Net wrote it.
func precedingCNIConfigs(dir string) (paths []string, err error) {
	old := filepath.Join(dir, cniOldFile)
	if text, err := os.ReadFile(old); err == nil && strings.Contains(string(text), cniNet) {
		if err := os.Remove(old); err != nil {
			return nil, err
		}
	}
	list, err := os.ReadDir(dir) // sorted by name
	for _, entry := range list {
		if entry.Name() >= cniFile {
			break
		}
		if !entry.IsDir() && slices.Contains([]string{".conf", ".conflist", ".json"}, filepath.Ext(entry.Name())) {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths, err
}

// RemoveCNI undoes SetUpCNI. It also removes the plugins of Weave Net.
func RemoveCNI(bin, conf string) error {
	paths, _ := filepath.Glob(filepath.Join(bin, "weave-plugin-*")) // Weave Net's plugins were links to these
	return fileutil.Remove(append(paths, filepath.Join(conf, cniFile), filepath.Join(bin, cniNet), filepath.Join(bin, cniIPAM))...)
}
