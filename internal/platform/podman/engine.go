package podman

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"weave.example/weave/internal/util/fileutil"
)

// An engine is what the current user's Podman can do for weave's networks.
type engine struct {
	version  podmanVersion // decides only which files Podman reads, unless it cannot be asked
	cni      bool          // its network backend is not netavark
	drivers  bool          // it offers weave's driver
	unlisted string        // its netavark, if helper_binaries_dir does not lead to that
}

// askEngine asks Podman about its networks, once the drivers are installed. A unit must not run that command: see Setup.Prepare. There,
// and if Podman does not answer, askEngine goes by the version and the configuration.
func askEngine(ctx context.Context, v podmanVersion, unit bool) engine {
	e := engine{version: v}
	e.cni = lastSetting("network_backend", e.files()...) == "cni"
	e.drivers = !e.cni && !v.before(podmanWithDrivers)
	if unit || v == (podmanVersion{}) {
		return e
	}
	var info struct {
		Host struct {
			NetworkBackend     string
			NetworkBackendInfo struct{ Path string }
		}
		Plugins struct{ Network []string }
	}
	out, err := runPodman(ctx, "info", "--format", "json")
	if err != nil || json.Unmarshal(out, &info) != nil {
		return e
	}
	e.cni = info.Host.NetworkBackend == "cni"
	e.drivers = slices.Contains(info.Plugins.Network, driverNames[0])
	if path := info.Host.NetworkBackendInfo.Path; path != e.netavark() {
		e.unlisted = path
	}
	return e
}

// files returns the files of containers.conf(5) that the engine reads, in its order.
func (e engine) files() []string {
	files := currentConfig().files(e.version, "containers")
	if file := os.Getenv("CONTAINERS_CONF"); file != "" {
		files = []string{file}
	}
	return append(files, os.Getenv("CONTAINERS_CONF_OVERRIDE"))
}

// netavark returns the program that the engine runs as netavark, or "" if that is unknown.
func (e engine) netavark() string { return cmp.Or(e.unlisted, findNetavark(helperDirs(e.files()))) }

// errNoDrivers is wrapped by the obstacle of a Podman that predates plugins. Nothing in its set-up is wrong.
var errNoDrivers = fmt.Errorf("--network weave needs Podman %v", podmanWithDrivers)

// obstacle returns why no container would start in weave's networks, or nil. base is the directory of Podman's configuration. byHand
// is true if setup-podman made the set-up.
func (e engine) obstacle(ctx context.Context, base string, byHand bool) error {
	const unusable = "--network weave does not work: "
	switch {
	case !e.drivers && e.version.before(podmanWithDrivers):
		return fmt.Errorf("%w; this is %v", errNoDrivers, e.version)
	case e.cni:
		return errors.New(unusable + "Podman uses CNI. Use labels or 'weave setup-cni', or change Podman's network_backend to netavark")
	case !e.drivers:
		return fmt.Errorf(unusable+"Podman does not find weave's driver. Add %s to netavark_plugin_dirs in containers.conf", filepath.Dir(driverPath(base)))
	}
	netavark := e.netavark()
	if netavark == "" || runsPlugins(ctx, netavark) {
		return nil
	}
	remedy := "run 'weave stop && weave launch --resume'"
	if byHand {
		remedy = "repeat 'weave setup-podman'"
	}
	if e.unlisted != "" {
		remedy = fmt.Sprintf("name %s in helper_binaries_dir of containers.conf and %s", filepath.Dir(netavark), remedy)
	} else if dir := filepath.Join(base, adapterDir); dir != filepath.Dir(netavark) && fileutil.Exists(adapterSettings(base, "", nil)[0].path) {
		remedy = fmt.Sprintf("put %s first in your helper_binaries_dir, which overrides weave's", dir)
	}
	return fmt.Errorf(unusable+"%s cannot run plugins. Install netavark 1.6 or later, or %s", netavark, remedy)
}

// Check returns how containers join, or why --network weave does not work. It returns nothing, and runs no podman command, unless Podman
// is set up for this daemon.
func (p *Setup) Check(ctx context.Context) (string, error) {
	s, err := p.find()
	if err != nil || !s.ours {
		return "", nil
	}
	version, err := installedPodman(ctx)
	if err != nil {
		return "", err
	}
	e := askEngine(ctx, version, false)
	switch err := e.obstacle(ctx, s.base, s.byHand); {
	case errors.Is(err, errNoDrivers):
		return fmt.Sprintf("containers join with --label weave=true (%v)", err), nil
	case err != nil:
		return "", err
	case filepath.Base(filepath.Dir(e.netavark())) == adapterDir:
		return "it can run weave's driver, through " + e.netavark(), nil
	}
	return "it can run weave's driver", nil
}
