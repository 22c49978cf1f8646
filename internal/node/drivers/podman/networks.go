package podman

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// pollInterval is the time between checks for deleted files.
	pollInterval = 5 * time.Second
	// writeTimeout is how long Podman may take to write a network's file after the plugin has created the network.
	writeTimeout = 30 * time.Second
	// engine marks this package's networks in the catalogue.
	engine = "podman"
)

// Catalogue is the set of networks that all hosts share.
type Catalogue interface {
	Create(ctx context.Context, c networks.Create) (n networks.Network, joined bool, err error)
	Remove(ctx context.Context, id, engine string) error
	Want(ctx context.Context, id, engine string, wants bool) error
	List() networks.List
	// SetLocals sets the subnets that this host uses outside of weave, as far as one source knows them.
	SetLocals(source string, list []networks.Local) (changed bool)
}

// Config holds the dependencies of Networks.
type Config struct {
	Self      peer.Name
	Default   netip.Prefix // the default subnet of the default network
	Catalogue Catalogue
	// Avoid returns the subnets that a new network must not have.
	Avoid func() []netip.Prefix
	// Bridges is told the names of Podman's bridges, first by Open. It may be nil.
	Bridges func(names []string)
	// Forward turns on the host's IP forwarding for the way out. It may be nil.
	Forward func(ipv6 bool) error
	// Changed signals that Podman may have set up a bridge. It may be nil.
	Changed <-chan struct{}
	Dir     string // where Podman keeps its networks, unless the plugin names another directory
	Store   *store.Store
	Log     *slog.Logger
}

// Networks records the networks that Podman's plugin reports, and answers the plugin's requests.
type Networks struct {
	cfg Config
	now func() time.Time

	mu    sync.Mutex // serializes changes
	files map[string]file
	dirs  map[string]time.Time // the directories of networks, with the time of their last change
}

// file is the state of a network's configuration file.
type file struct {
	ID   string    // of the network in the catalogue
	seen bool      // the file has existed
	made time.Time // when the network was created
}

// prefix is the key prefix in the state file. The file's path follows it.
const prefix = "podman/network"

// Open loads the known networks from the store.
func Open(cfg Config) *Networks {
	n := &Networks{cfg: cfg, now: time.Now, files: map[string]file{}, dirs: map[string]time.Time{}}
	n.watch(cfg.Dir)
	store.Load(cfg.Store, prefix, func(path string, f file) bool {
		n.files[path] = file{ID: f.ID, seen: true}
		n.watch(filepath.Dir(path))
		return true
	})
	n.readLocals()
	return n
}

// Run watches for deleted files and for Podman's other networks until ctx ends.
func (n *Networks) Run(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		n.mu.Lock()
		n.prune(ctx)
		n.reportLocals()
		n.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-n.cfg.Changed:
		}
	}
}

// prune removes the networks whose files are gone from the catalogue, and wishes for exactly those that have one. n.mu must be held.
func (n *Networks) prune(ctx context.Context) {
	for _, path := range slices.Sorted(maps.Keys(n.files)) {
		f := n.files[path]
		_, err := os.Stat(path)
		switch {
		case err == nil:
			f.seen = true
			n.files[path] = f
			continue
		case !errors.Is(err, fs.ErrNotExist) || !f.seen && n.now().Sub(f.made) < writeTimeout:
			continue
		}
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			continue // the file system may not be mounted yet
		}
		if err := n.cfg.Catalogue.Remove(ctx, f.ID, engine); err != nil {
			if ctx.Err() != nil {
				return
			}
			n.cfg.Log.Info("a network that Podman has removed here stays on the other hosts", "file", path, "why", err)
		}
		delete(n.files, path)
		n.cfg.Store.Keep(store.Save{Key: prefix + path})
	}
	files := slices.Collect(maps.Values(n.files))
	for _, c := range n.cfg.Catalogue.List() {
		wants := slices.ContainsFunc(files, func(f file) bool { return f.ID == c.ID || slices.Contains(c.Aliases, f.ID) })
		if wants != c.WantedBy(n.cfg.Self, engine) {
			_ = n.cfg.Catalogue.Want(ctx, c.ID, engine, wants) // the next call repeats it
		}
	}
}

// Operations returns the operations of Podman's plugin on networks.
func (n *Networks) Operations() []api.Handler {
	return []api.Handler{api.JoinNetwork.By(n.JoinNetwork), api.GetUsedSubnets.By(n.UsedSubnets)}
}

// JoinNetwork implements api.JoinNetwork.
func (n *Networks) JoinNetwork(ctx context.Context, req api.NetworkRequest) (api.Network, error) {
	if err := n.check(req); err != nil {
		return api.Network{}, api.Invalid(err.Error())
	}
	if req.Outlet && n.cfg.Forward != nil {
		ipv6 := slices.ContainsFunc(req.Subnets, func(s api.NetworkSubnet) bool { return s.Prefix.Addr().Is6() })
		if err := n.cfg.Forward(ipv6); err != nil {
			return api.Network{}, err
		}
	}
	if req.New {
		n.mu.Lock()
		n.watch(filepath.Dir(req.File))
		n.reportLocals()
		n.mu.Unlock()
	}
	if req.Name == networks.Default {
		return n.defaultNetwork(req)
	}
	create, err := n.wanted(req)
	if err != nil {
		return api.Network{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if req.New {
		n.prune(ctx)
	} else if n.abandoned(create.Network) {
		return api.Network{}, api.Invalid(addresses.AbandonedFault(engine, req.Name))
	}
	labelled := create
	if !req.New { // the request may restore the network, and netavark leaves out its labels
		labelled.Network.Labels = n.labelsOf(req.Name)
	}
	made, _, err := n.cfg.Catalogue.Create(ctx, labelled)
	if err != nil && (!req.New || n.removeStale(ctx, req.Name)) { // labels beyond the catalogue's limits must not stop a container
		made, _, err = n.cfg.Catalogue.Create(ctx, create)
	}
	if err != nil {
		return api.Network{}, err
	}
	n.track(req, made.ID)
	options, _ := runtime.ParseNetworkOptions(made.Options, made.Subnet6.IsValid()) // the log has the error
	out := api.Network{ID: made.ID, MTU: options.MTU}
	for _, s := range made.Subnets() {
		out.Subnets = append(out.Subnets, api.NetworkSubnet(s))
	}
	return out, nil
}

// abandoned reports whether this host has given up one of Podman's networks, and no equal one has taken its place. n.mu must be held.
func (n *Networks) abandoned(net networks.Network) bool {
	if c := n.cfg.Catalogue.List().Find(net.Name); c != nil && c.Subnet == net.Subnet {
		return false
	}
	for path, f := range n.files {
		if filepath.Base(path) == net.Name+".json" && addresses.Abandoned(n.cfg.Store, f.ID) {
			return true
		}
	}
	return false
}

// check refuses options that would have no effect in a new network. It only logs those of a network that exists, here or on other hosts.
func (n *Networks) check(req api.NetworkRequest) error {
	exists := slices.ContainsFunc(n.cfg.Catalogue.List(), func(s networks.Network) bool { return s.Name == req.Name && maps.Equal(s.Options, req.Options) })
	if err := runtime.CheckNewNetwork(n.added(req)); err != nil && req.New && !exists {
		return err
	}
	if why := append(runtime.IgnoredOptions(req.Options, req.IPv6), runtime.OptionProblems(asked(req))...); len(why) > 0 {
		n.cfg.Log.Warn("options of a network have no effect", "network", req.Name, "why", strings.Join(why, "; "))
	}
	return nil
}

// added returns the requested network without the options that it already has on other hosts. It sets the option for a shared network
// where the name implies that.
func (n *Networks) added(req api.NetworkRequest) runtime.EngineNetwork {
	net := asked(req)
	existing := cmp.Or(n.cfg.Catalogue.List().Find(req.Name), &networks.Network{})
	net.Options = runtime.AddedOptions(req.Options, existing.Options)
	if net.Options[runtime.OptionShared] == "" && (existing.Shared || req.Name == networks.Default) {
		net.Options[runtime.OptionShared] = "true"
	}
	return net
}

// track records which network a file belongs to. A request for a joining container names no file, so the file is found by the network's
// name. n.mu must be held.
func (n *Networks) track(req api.NetworkRequest, id string) {
	path, f := req.File, file{ID: id, made: n.now()}
	for known, has := range n.files {
		if path == "" && filepath.Base(known) == req.Name+".json" {
			path, f.seen = known, has.seen
		}
	}
	if path == "" || n.files[path].ID == id {
		return
	}
	n.cfg.Store.KeepJSON(prefix+path, f)
	n.files[path] = f
}

// defaultNetwork handles a request for the default network, which always exists.
func (n *Networks) defaultNetwork(req api.NetworkRequest) (api.Network, error) {
	for _, s := range req.Subnets {
		if why := n.misfit(s.Prefix); why != "" && !req.New {
			return api.Network{}, api.Invalid(why)
		}
		if s.Prefix != n.cfg.Default || s.Range.IsValid() {
			return api.Network{}, api.Invalid(fmt.Sprintf("the network %s exists on all hosts, with the subnet %s: leave out --subnet, or take another name", req.Name, n.cfg.Default))
		}
	}
	if req.New && req.IPv6 {
		return api.Network{}, api.Invalid(fmt.Sprintf("the network %s exists on all hosts, with their settings: leave out --ipv6, or take another name", req.Name))
	}
	if !n.cfg.Default.IsValid() {
		return api.Network{}, api.Invalid(api.NoAllocation)
	}
	return api.Network{Subnets: []api.NetworkSubnet{{Prefix: n.cfg.Default}}}, nil
}

// misfit explains why no container starts in Podman's default network if it has this subnet, or returns "".
func (n *Networks) misfit(subnet netip.Prefix) string {
	if subnet == n.cfg.Default || !n.cfg.Default.IsValid() {
		return ""
	}
	return fmt.Sprintf("Podman's network %s still has the subnet %s instead of %s, so no container can start in it; "+
		"remove it and its containers with 'podman network rm -f %[1]s', and run 'podman network create -d weave %[1]s'", networks.Default, subnet, n.cfg.Default)
}

// Describe adds a default network with another subnet to the host's problems.
func (n *Networks) Describe(_ context.Context, d *api.Description) {
	if net, other := readLocal(filepath.Join(n.cfg.Dir, networks.Default+".json")); !other && len(net.Subnets) > 0 {
		d.AddProblems(api.ProblemSubnet, n.misfit(net.Subnets[0].Subnet))
	}
}

// asked returns the network that a request describes.
func asked(req api.NetworkRequest) runtime.EngineNetwork {
	net := runtime.EngineNetwork{Name: req.Name, Internal: req.Internal, Options: req.Options, Labels: req.Labels, IPv6: req.IPv6}
	for _, s := range req.Subnets {
		net.Subnets = append(net.Subnets, runtime.NetworkSubnet(s))
	}
	return net
}

// wanted converts a request for the catalogue.
func (n *Networks) wanted(req api.NetworkRequest) (networks.Create, error) {
	for i, s := range req.Subnets {
		for _, other := range req.Subnets[:i] {
			if other.Prefix.Addr().Is6() == s.Prefix.Addr().Is6() {
				return networks.Create{}, api.Invalid(fmt.Sprintf("a network has one subnet of IPv4 and one of IPv6, not %s as well as %s", s.Prefix, other.Prefix.Masked()))
			}
		}
	}
	return networks.Create{Network: networks.Asked(engine, asked(req)), IPv6: req.IPv6, MayShare: !req.New, Avoid: n.cfg.Avoid()}, nil
}

// removeStale removes a network that this host's Podman wanted and no longer has. It reports whether it removed one.
func (n *Networks) removeStale(ctx context.Context, name string) bool {
	c := n.cfg.Catalogue.List().Find(name)
	return c != nil && c.WantedBy(n.cfg.Self, engine) && n.cfg.Catalogue.Remove(ctx, c.ID, engine) == nil
}
