package expose

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/containers"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/rootless"
	"weave.example/weave/internal/store"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/stack/policy"
)

// OwnerID is the owner ID of the host's own addresses.
const OwnerID = "weave:expose"

// keyExpose is the state file's key for exposed.
const keyExpose = "expose"

// exposed is the host's desired state on the overlay. It is saved as JSON and survives a reboot.
type exposed struct {
	Places allocator.Places
	Plain  []netip.Prefix // the addresses in Places that are not masqueraded
	Shown  []netip.Prefix // addresses that weave may have put on the bridge
	Named  []named
	Proxy  string // IP:port of the SOCKS5 and HTTP proxy; "" if there is none
}

// named binds a name of the host to one of its addresses, which containers in other subnets may be unable to reach.
type named struct {
	Name string
	At   netip.Prefix
}

// readdress replaces the address of place i, also in Plain and Named.
func (x *exposed) readdress(i int, got netip.Prefix) {
	was := x.Places[i].Got
	x.Places[i].Got = got
	for k := range x.Plain {
		if x.Plain[k] == was {
			x.Plain[k] = got
		}
	}
	for k := range x.Named {
		if x.Named[k].At == was {
			x.Named[k].At = got
		}
	}
}

// Exposure manages the host's addresses and names on the network, and its programs' access to containers. Changes run one at a time. A
// change may wait for other peers, and blocks other changes meanwhile.
type Exposure struct {
	Host
	Services *Services

	sem   *semaphore.Weighted // guards state and proxy
	state exposed
	proxy *overlay.Proxy

	addresses atomic.Pointer[[]netip.Prefix] // the host's addresses, for readers that must not block
}

// Host holds the dependencies of an Exposure.
type Host struct {
	Cfg        config.Config
	Store      *store.Store
	Bridge     *netlink.Host // carries the host's addresses; if nil, Presence does
	Presence   *rootless.Presence
	Wiring     *rootless.Wiring // nil with a bridge
	Containers *containers.Containers
	Addresses  *allocator.Loop // nil if addresses are not allocated
	Names      *names.Loop     // nil if names are not served
	Log        *slog.Logger
}

// New returns an Exposure with nothing exposed. Call Restore to load the saved state.
func New(host Host) *Exposure {
	e := &Exposure{Host: host, sem: semaphore.NewWeighted(1)}
	e.Services = newServices(e)
	return e
}

// Run keeps services and the host's rules up to date until ctx ends.
func (e *Exposure) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return e.Services.run(ctx) })
	if e.Bridge != nil {
		g.Go(func() error { return e.watchRules(ctx) })
	}
	return g.Wait()
}

// lock waits until no other change runs, or ctx ends. The caller must call done.
func (e *Exposure) lock(ctx context.Context) (done func(), err error) {
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	return func() { e.sem.Release(1) }, nil
}

// Expose implements api.Exposer. If publishing the ports fails, it removes the addresses that this call added.
func (e *Exposure) Expose(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	if err := e.Names.Check(req.Names); err != nil {
		return api.AttachReply{}, err
	}
	had := e.Exposed()
	reply, err := e.exposeAddresses(ctx, req)
	if err != nil {
		return reply, err
	}
	warnings, err := e.Services.publish(ctx, req.Ports)
	if err == nil {
		reply.Warnings = append(reply.Warnings, warnings...)
		return reply, nil
	}
	fresh := slices.DeleteFunc(reply.Addresses, func(p netip.Prefix) bool { return slices.Contains(had, p) })
	if _, again := e.hide(context.WithoutCancel(ctx), fresh); again != nil {
		e.Log.Warn("what was exposed before could not be restored", "err", again)
	}
	return api.AttachReply{}, err
}

// exposeAddresses adds addresses and names to the host. It rolls back on failure.
func (e *Exposure) exposeAddresses(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	done, err := e.lock(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	defer done()
	before := e.state
	places := slices.Clone(before.Places)
	places.Ask(req.Addresses)
	fresh, err := e.Addresses.Fill(ctx, OwnerID, places)
	var warnings []string
	if err == nil {
		e.state = exposed{
			Places: places, Named: slices.Clone(before.Named), Plain: slices.Clone(before.Plain),
			Shown: slices.Clone(before.Shown), Proxy: before.Proxy,
		}
		got := places.Given(req.Addresses)
		e.state.Plain = slices.DeleteFunc(e.state.Plain, func(p netip.Prefix) bool { return slices.Contains(got, p) })
		if req.WithoutMasquerade {
			e.state.Plain = append(e.state.Plain, got...)
		}
		for _, at := range got {
			for _, name := range req.Names {
				if one := (named{name, at}); !slices.Contains(e.state.Named, one) {
					e.state.Named = append(e.state.Named, one)
				}
			}
		}
		warnings, err = e.apply(ctx)
	}
	if err != nil {
		before.Shown = e.state.Shown
		e.state = before
		e.Addresses.GiveBack(ctx, OwnerID, fresh)
		if _, again := e.apply(ctx); again != nil {
			e.Log.Warn("what was exposed before could not be restored", "err", again)
		}
		return api.AttachReply{}, containers.UserError(err)
	}
	return api.AttachReply{Addresses: places.Given(req.Addresses), Warnings: warnings}, nil
}

// Hide implements api.Exposer.
func (e *Exposure) Hide(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	if err := e.Services.unpublish(ctx, req.Ports); err != nil || len(req.Addresses) == 0 {
		return api.AttachReply{}, err
	}
	list, err := e.Addresses.Held(ctx, OwnerID, req.Addresses)
	if err != nil {
		return api.AttachReply{}, err
	}
	reply, err := e.hide(ctx, list)
	if err == nil && len(e.Exposed()) == 0 {
		err = e.Services.withdraw(ctx)
	}
	return reply, err
}

// hide removes those addresses in list that are exposed.
func (e *Exposure) hide(ctx context.Context, list []netip.Prefix) (api.AttachReply, error) {
	done, err := e.lock(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	defer done()
	list = slices.DeleteFunc(list, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(e.state.Places, func(had allocator.Place) bool { return had.Got == p })
	})
	e.state.Places = slices.Clone(e.state.Places)
	e.state.Places.Drop(list)
	e.state.Plain = slices.DeleteFunc(slices.Clone(e.state.Plain), func(p netip.Prefix) bool { return slices.Contains(list, p) })
	e.Names.UnregisterNames(ctx, OwnerID, e.Cfg.Addresses.Dual(list))
	e.state.Named = slices.DeleteFunc(slices.Clone(e.state.Named), func(x named) bool { return slices.Contains(list, x.At) })
	warnings, err := e.apply(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	e.Addresses.GiveBack(ctx, OwnerID, list)
	return api.AttachReply{Addresses: list, Warnings: warnings}, nil
}

func (e *Exposure) saveExposed(state exposed) error {
	return saveJSON(e.Store, keyExpose, state, len(state.Places) == 0 && len(state.Shown) == 0 && state.Proxy == "")
}

// saveJSON stores v under key, or deletes the key if v is empty.
func saveJSON(st *store.Store, key string, v any, empty bool) error {
	if empty {
		return st.Delete(key)
	}
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return st.Update([]store.Save{{Key: key, Value: text}})
}

// apply makes the bridge or the user-space stack, and the name catalogue, match e.state. It saves the state first, so a crash leaves no
// unrecorded address. The caller holds the lock.
func (e *Exposure) apply(ctx context.Context) (warnings []string, err error) {
	all := e.Cfg.Addresses.Dual(e.state.Places.Addresses())
	had := e.state.Shown
	e.state.Shown = runtime.Add(had, all)
	if err := e.saveExposed(e.state); err != nil {
		return nil, err
	}
	if e.Bridge != nil {
		warnings, err = e.applyBridge(e.state.Places.Addresses(), e.state.Plain, had)
	} else {
		err = e.Presence.SetAddresses(all)
	}
	if err != nil {
		return nil, err
	}
	e.state.Shown = all
	e.addresses.Store(&all)
	if err := e.saveExposed(e.state); err != nil {
		return nil, err
	}
	e.Services.wake() // imported services' names point to these addresses
	e.Containers.Ports.Changed(OwnerID)
	if err := e.openHostProxy(ctx); err != nil {
		return nil, err
	}
	return warnings, e.nameExposed(ctx, e.state.Named)
}

// nameExposed registers the host's names.
func (e *Exposure) nameExposed(ctx context.Context, all []named) error {
	if e.Names == nil {
		return nil
	}
	for _, x := range all {
		if err := e.Names.Register(ctx, OwnerID, e.Names.Qualify([]string{x.Name}), e.Cfg.Addresses.Dual([]netip.Prefix{x.At})); err != nil {
			return err
		}
	}
	return nil
}

// openHostProxy starts, moves or stops the proxy for the host's programs, as e.state requires.
func (e *Exposure) openHostProxy(ctx context.Context) error {
	if e.proxy != nil && (e.state.Proxy == "" || e.proxy.Addr().String() != e.state.Proxy) {
		err := e.proxy.Close()
		if e.proxy = nil; err != nil {
			return err
		}
	}
	if e.proxy != nil || e.state.Proxy == "" {
		return nil
	}
	var err error
	e.proxy, err = e.Presence.ServeProxy(ctx, e.state.Proxy, e.forPrograms)
	return err
}

// HostProxy implements api.Exposer.
func (e *Exposure) HostProxy(ctx context.Context, at string) (string, error) {
	if e.Presence == nil {
		return "", errOnNetwork
	}
	if at != "" {
		if err := e.ensureExposed(ctx); err != nil {
			return "", err
		}
	}
	done, err := e.lock(ctx)
	if err != nil {
		return "", err
	}
	defer done()
	before := e.state.Proxy
	e.state.Proxy = at
	if err := e.openHostProxy(ctx); err != nil {
		e.state.Proxy = before
		return "", api.BadRequest(err.Error())
	}
	return at, e.saveExposed(e.state)
}

// errOnNetwork refuses the proxy on a host with a bridge, which does not need it.
var errOnNetwork = api.BadRequest("this host has a bridge: 'weave expose' puts it on the network, and its programs reach containers without a proxy")

// lookup resolves an address, or a name in the network's catalogue to IPv4 addresses, for the host's programs.
func (e *Exposure) lookup(_ context.Context, name string) ([]netip.Addr, error) {
	if a, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{a}, nil
	}
	if e.Names == nil {
		return nil, fmt.Errorf("names are switched off (--no-dns): give an address")
	}
	var out []netip.Addr
	for _, r := range e.Names.Lookup(name) {
		if r.Addr.Is4() {
			out = append(out, r.Addr)
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("no container is called %s", name)
	}
	return out, nil
}

// Lookup implements api.Names.
func (e *Exposure) Lookup(ctx context.Context, name string) ([]netip.Addr, bool) {
	if e.Presence == nil {
		return nil, false
	}
	addrs, _ := e.lookup(ctx, name) // an empty list is a valid answer
	return addrs, true
}

// Shown returns the host's line of `weave ps`. With a bridge there is one even if nothing is exposed.
func (e *Exposure) Shown() []api.Container {
	if e.Bridge != nil {
		mac, addresses, ok := e.Bridge.Exposed()
		if !ok {
			return nil
		}
		return []api.Container{{ID: OwnerID, MAC: mac[:], Addresses: addresses}}
	}
	addresses := e.Presence.Exposed()
	if len(addresses) == 0 {
		return nil
	}
	return []api.Container{{ID: OwnerID, MAC: e.Presence.MAC(), Addresses: addresses}}
}

// readdressTimeout bounds one change of address.
const readdressTimeout = 30 * time.Second

// Readdress gives a running container, or the host itself, a new address after a conflict.
func (e *Exposure) Readdress(ctx context.Context, h ipam.Holding) {
	ctx, cancel := context.WithTimeout(ctx, readdressTimeout)
	defer cancel()
	change := e.Containers.Readdress
	if h.OwnerID == OwnerID {
		change = e.readdress
	}
	got, err := change(ctx, h)
	if err != nil {
		e.Log.Warn("a container that shares its address with another could not get a new one", "address", h.CIDR, "ident", h.OwnerID, "err", err)
		return
	}
	e.Log.Info("a container has another address: an older one elsewhere has the same", "ident", h.OwnerID, "was", h.CIDR, "is", got)
}

// readdress implements Readdress for an address of the host.
func (e *Exposure) readdress(ctx context.Context, h ipam.Holding) (netip.Prefix, error) {
	done, err := e.lock(ctx)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer done()
	i := slices.IndexFunc(e.state.Places, func(at allocator.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
	if i < 0 || !e.Addresses.Yields(ctx, h.OwnerID, h.CIDR) {
		return h.CIDR, nil
	}
	got, err := e.Addresses.AllocateFor(ctx, OwnerID, h.CIDR.Masked(), true)
	if err != nil {
		return netip.Prefix{}, err
	}
	e.Names.UnregisterNames(ctx, OwnerID, e.Cfg.Addresses.Dual([]netip.Prefix{h.CIDR}))
	e.state.readdress(i, got)
	warnings, err := e.apply(ctx)
	for _, w := range warnings {
		e.Log.Warn(w, "part", "expose")
	}
	return got, err
}

// Exposed returns the host's IPv4 and IPv6 addresses on the network. It never blocks.
func (e *Exposure) Exposed() []netip.Prefix {
	if list := e.addresses.Load(); list != nil {
		return *list
	}
	return nil
}

// Count implements policies.Endpoints. It does not count the host itself.
func (e *Exposure) Count() int { return e.Containers.Count() }

// Endpoints implements policies.Endpoints. It includes the host if that is exposed.
func (e *Exposure) Endpoints() []policy.Endpoint {
	out := e.Containers.Endpoints()
	if len(e.Exposed()) > 0 {
		out = append(out, e.Endpoint(OwnerID))
	}
	return out
}

// Endpoint implements policies.Endpoints.
func (e *Exposure) Endpoint(ownerID string) policy.Endpoint {
	if ownerID != OwnerID {
		return e.Containers.Endpoint(ownerID)
	}
	return policy.Endpoint{ID: ownerID, Names: e.Names.Of(ownerID), Addrs: containers.SortedAddrs(e.Exposed())}
}
