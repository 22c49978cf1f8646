package podman

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"time"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/util/fileutil"
)

const (
	// defaultNetwork is the name of the default network in Podman.
	defaultNetwork = "weave"
	// launchLabel marks a network that launch created in Podman.
	launchLabel = "works.weave.made-by-launch"
)

// A network is a network as `podman network ls` describes it.
type network struct {
	Name, Driver string
	Labels       map[string]string
	Subnets      []struct{ Subnet string }
}

func (n network) usesWeave() bool { return slices.Contains(driverNames, n.Driver) }

func (n network) madeByLaunch() bool {
	return n.Name == defaultNetwork && n.usesWeave() && n.Labels[launchLabel] != ""
}

// unfit returns why n cannot serve as the default network with the given subnet, or nil.
func (n network) unfit(subnet string) error {
	const remedy = "Remove it and its containers with 'podman network rm -f " + defaultNetwork + "', and run 'podman network create -d weave " + defaultNetwork + "'"
	switch {
	case !n.usesWeave():
		return fmt.Errorf("a network of that name has the driver %s. %s", n.Driver, remedy)
	case len(n.Subnets) == 0 || n.Subnets[0].Subnet != subnet:
		return fmt.Errorf("a network of that name has another subnet than %s. %s", subnet, remedy)
	}
	return nil
}

func listNetworks(ctx context.Context) (all []network, err error) {
	out, err := runPodman(ctx, "network", "ls", "--format", "json")
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(out, &all); err != nil {
		return nil, fmt.Errorf("podman network ls: %w", err)
	}
	return all, nil
}

// ensureDefaultNetwork creates the default network in Podman, unless it exists. It moves the network of an earlier launch to the
// subnet. The daemon must be running. With byFile it reads and writes the network's file, and runs no podman command.
func ensureDefaultNetwork(ctx context.Context, subnet string, byFile bool) error {
	old, err := findDefaultNetwork(ctx, byFile)
	if err != nil {
		return err
	}
	if old != nil {
		if err := old.unfit(subnet); err == nil || !old.madeByLaunch() {
			return err
		}
		if moveDefaultNetwork(subnet) == nil {
			return nil
		}
		if !byFile && removeDefaultNetwork(ctx) != nil {
			return old.unfit(subnet)
		}
	}
	if byFile {
		return defaultNetworkFile(subnet).write()
	}
	// --ignore, because a machine that shares Podman's storage may have been quicker.
	_, err = runPodman(ctx, "network", "create", "--ignore", "--driver", driverNames[0], "--label", launchLabel+"=true", defaultNetwork)
	return err
}

// moveDefaultNetwork changes the subnet in the default network's file, which no podman command can do. The network keeps its ID and its
// containers, which get new addresses when they start.
func moveDefaultNetwork(subnet string) error {
	path := defaultNetworkPath()
	var fields map[string]any
	if err := json.Unmarshal([]byte(fileutil.Text(path)), &fields); err != nil || fields == nil {
		return cmp.Or(err, os.ErrInvalid)
	}
	fields["subnets"] = []map[string]string{{"subnet": subnet}}
	return generatedFile{path, fileutil.IndentedJSON(fields), 0o644}.write()
}

// findDefaultNetwork returns the network that has the name of the default network, or nil.
func findDefaultNetwork(ctx context.Context, byFile bool) (*network, error) {
	if byFile {
		return parseNetwork(fileutil.Text(defaultNetworkPath())), nil
	}
	all, err := listNetworks(ctx)
	if i := slices.IndexFunc(all, func(n network) bool { return n.Name == defaultNetwork }); i >= 0 {
		return &all[i], nil
	}
	return nil, err
}

// parseNetwork returns the network in the text of one of Podman's files, or nil if the text is invalid.
func parseNetwork(text string) *network {
	n := new(network)
	if json.Unmarshal([]byte(text), n) != nil {
		return nil
	}
	return n
}

// defaultNetworkFile returns the file that `podman network create` would write for the default network.
func defaultNetworkFile(subnet string) generatedFile {
	return generatedFile{defaultNetworkPath(), fileutil.IndentedJSON(map[string]any{
		"name": defaultNetwork, "id": launch.NewID(), "driver": driverNames[0], "created": time.Now(), "dns_enabled": true,
		"subnets": []map[string]string{{"subnet": subnet}}, "ipam_options": map[string]string{"driver": driverNames[0]},
		"labels": map[string]string{launchLabel: "true"},
	}), 0o644}
}

// removeDefaultNetwork fails if the network has containers, even stopped ones.
func removeDefaultNetwork(ctx context.Context) error {
	_, err := runPodman(ctx, "network", "rm", defaultNetwork)
	return err
}

// removeLaunchNetwork removes the network that launch created in Podman, unless it has containers. It returns the names of the remaining
// networks that need weave's driver.
func removeLaunchNetwork(ctx context.Context) (kept []string, err error) {
	all, err := listNetworks(ctx)
	if errors.Is(err, exec.ErrNotFound) {
		return nil, nil
	}
	for _, n := range all {
		if n.usesWeave() && (!n.madeByLaunch() || removeDefaultNetwork(ctx) != nil) {
			kept = append(kept, n.Name)
		}
	}
	return kept, err
}

// defaultNetworkPath returns the path of the file in which Podman keeps the default network.
func defaultNetworkPath() string {
	c := currentConfig()
	dir := c.networkDir(podmanWithRootlessConf, os.Getenv)
	if newer := c.networkDir(podmanWithSortedDropIns, os.Getenv); newer != dir { // rare, and worth running Podman for
		if v, _ := installedPodman(context.Background()); !v.before(podmanWithSortedDropIns) {
			dir = newer
		}
	}
	return filepath.Join(dir, defaultNetwork+".json")
}

// networkDir returns the directory of the user's networks. See containers.conf(5) and containers-storage.conf(5).
func (c configuration) networkDir(v podmanVersion, getenv func(string) string) string {
	files := c.files(v, "containers")
	if file := getenv("CONTAINERS_CONF"); file != "" {
		files = []string{file}
	}
	if dir := lastSetting("network_config_dir", files...); dir != "" || c.uid == 0 {
		return cmp.Or(dir, "/etc/containers/networks")
	}
	storage := c.files(v, "storage")
	own := storage
	if v.before(podmanWithSortedDropIns) { // only the main files count, and of graphroot only the user's
		storage = []string{filepath.Join(c.vendor, "storage.conf"), filepath.Join(c.admin, "storage.conf")}
		own = []string{filepath.Join(c.user, "storage.conf")}
	}
	if file := getenv("CONTAINERS_STORAGE_CONF"); file != "" {
		own = []string{file}
	}
	root := os.Expand(cmp.Or(lastSetting("graphroot", own...), lastSetting("rootless_storage_path", slices.Concat(storage, own)...)), func(name string) string {
		if name == "UID" {
			return strconv.Itoa(c.uid)
		}
		return getenv(name)
	})
	data := cmp.Or(getenv("XDG_DATA_HOME"), filepath.Join(getenv("HOME"), ".local", "share"))
	return filepath.Join(cmp.Or(root, filepath.Join(data, "containers", "storage")), "networks")
}

// lastSetting returns the string that the last of some TOML files assigns to key, or "".
func lastSetting(key string, files ...string) string {
	line := regexp.MustCompile(`(?m)^\s*` + key + `\s*=\s*["']([^"'\n]*)`)
	for _, file := range slices.Backward(files) {
		if m := line.FindStringSubmatch(fileutil.Text(file)); m != nil {
			return m[1]
		}
	}
	return ""
}
