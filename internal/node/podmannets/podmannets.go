package podmannets

import (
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
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/enginenets"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	// lookInterval is between looks for files that are gone.
	lookInterval = 5 * time.Second
	// writeTime is how long Podman may take to write a file after it was told that there is a network.
	writeTime = 30 * time.Second
	// engine is what networks of ours are marked with.
	engine = "podman"
)

// Catalogue is what all hosts agree on about networks.
type Catalogue interface {
	Create(ctx context.Context, c networks.Create) (n networks.Network, joined bool, err error)
	Remove(ctx context.Context, id string) error
	List() []networks.Status
}

// Config is what Networks work with.
type Config struct {
	Self      peer.Name
	Common    string       // the network that every host has by itself, on the common Ethernet
	Default   netip.Prefix // its subnet
	Catalogue Catalogue
	// Avoid lists destinations that the host reaches otherwise.
	Avoid func() []netip.Prefix
	Store *store.Store
	Log   *slog.Logger
}

// Networks implements api.Networks.
type Networks struct {
	cfg Config
	now func() time.Time

	mu    sync.Mutex // one change at a time
	files map[string]file
}

// file is a network's.
type file struct {
	ID   string // in the catalogue
	seen bool
	made time.Time
}

// prefix of keys in the state file; the path follows.
const prefix = "podman/network"

// Open takes up the networks that there were.
func Open(cfg Config) (*Networks, error) {
	n := &Networks{cfg: cfg, now: time.Now, files: map[string]file{}}
	return n, store.Load(cfg.Store, prefix, func(path string, f file) bool {
		n.files[path] = file{ID: f.ID, seen: true}
		return true
	})
}

// Run follows the files until ctx ends.
func (n *Networks) Run(ctx context.Context) error {
	tick := ticker.New(lookInterval)
	defer tick.Stop()
	for {
		n.mu.Lock()
		n.look(ctx)
		n.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// look takes networks whose file is gone out of the catalogue. n.mu is held.
func (n *Networks) look(ctx context.Context) {
	for _, path := range slices.Sorted(maps.Keys(n.files)) {
		f := n.files[path]
		_, err := os.Stat(path)
		switch {
		case err == nil:
			f.seen = true
			n.files[path] = f
			continue
		case !errors.Is(err, fs.ErrNotExist) || !f.seen && n.now().Sub(f.made) < writeTime:
			continue
		}
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			continue // a disk that is not there yet
		}
		if err := n.cfg.Catalogue.Remove(ctx, f.ID); err != nil {
			if ctx.Err() != nil {
				return
			}
			n.cfg.Log.Info("a network that Podman has removed stays for others", "file", path, "why", err)
		}
		delete(n.files, path)
		n.cfg.Store.Keep(store.Save{Key: prefix + path})
	}
}

// JoinNetwork implements api.Networks.
func (n *Networks) JoinNetwork(ctx context.Context, req api.NetworkRequest) (api.Network, error) {
	if _, err := runtime.ParseNetworkOptions(req.Options, req.IPv6); err != nil && req.New {
		return api.Network{}, api.BadRequest(err.Error())
	}
	if req.Name == n.cfg.Common {
		return n.common(req)
	}
	create, err := n.wanted(req)
	if err != nil {
		return api.Network{}, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if req.New {
		n.look(ctx)
	}
	made, _, err := n.cfg.Catalogue.Create(ctx, create)
	if err != nil && req.New && n.forgotten(ctx, req.Name) {
		made, _, err = n.cfg.Catalogue.Create(ctx, create)
	}
	if err != nil {
		return api.Network{}, err
	}
	n.note(req, made.ID)
	out := api.Network{ID: made.ID}
	out.Subnets = append(out.Subnets, api.NetworkSubnet{Prefix: made.Subnet, Range: made.Range, Gateway: made.Gateway})
	if made.Subnet6.IsValid() {
		out.Subnets = append(out.Subnets, api.NetworkSubnet{Prefix: made.Subnet6})
	}
	return out, nil
}

// note remembers whose file a network's is. When a container joins it is not told again. n.mu is held.
func (n *Networks) note(req api.NetworkRequest, id string) {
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

// common is the network that need not be made.
func (n *Networks) common(req api.NetworkRequest) (api.Network, error) {
	for _, s := range req.Subnets {
		if s.Prefix != n.cfg.Default || s.Range.IsValid() {
			return api.Network{}, api.BadRequest(fmt.Sprintf("the network %s is there on all hosts, with the subnet %s: leave out --subnet, or take another name", req.Name, n.cfg.Default))
		}
	}
	if !n.cfg.Default.IsValid() {
		return api.Network{}, api.BadRequest(api.NoAllocation)
	}
	return api.Network{Subnets: []api.NetworkSubnet{{Prefix: n.cfg.Default}}}, nil
}

// wanted puts a request into the catalogue's words.
func (n *Networks) wanted(req api.NetworkRequest) (networks.Create, error) {
	out := networks.Create{IPv6: req.IPv6, MayShare: true, Avoid: []netip.Prefix{enginenets.Gateway, runtime.OutletSubnet()}, Network: networks.Network{
		Name: req.Name, Engine: engine, Shared: enginenets.IsShared(req.Options), Internal: req.Internal, Options: req.Options, Labels: req.Labels,
	}}
	if n.cfg.Avoid != nil {
		out.Avoid = append(out.Avoid, n.cfg.Avoid()...)
	}
	net := &out.Network
	for _, s := range req.Subnets {
		mine := &net.Subnet
		if s.Prefix.Addr().Is6() {
			mine = &net.Subnet6
		}
		if mine.IsValid() {
			return out, api.BadRequest(fmt.Sprintf("a network has one subnet of IPv4 and one of IPv6, not %s as well as %s", s.Prefix, *mine))
		}
		if *mine = s.Prefix.Masked(); s.Prefix.Addr().Is4() {
			net.Range, net.Gateway = s.Range, s.Gateway
		}
	}
	return out, nil
}

// forgotten removes the network of a name that this host's Podman has made and does not have any more.
func (n *Networks) forgotten(ctx context.Context, name string) bool {
	for _, s := range n.cfg.Catalogue.List() {
		if s.Name == name && s.Engine == engine && s.Creator == n.cfg.Self {
			return n.cfg.Catalogue.Remove(ctx, s.ID) == nil
		}
	}
	return false
}
