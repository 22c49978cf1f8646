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
)

// Ident is what addresses of the host are held under.
const Ident = "weave:expose"

// keyExpose is where the state file has what is exposed.
const keyExpose = "expose"

// exposed is what the host has on the overlay, and shows of it. It outlives
// restarts, of the machine too.
type exposed struct {
	Places allocator.Places
	Plain  []netip.Prefix // those of Places that are not masqueraded
	Shown  []netip.Prefix // what the bridge may have of ours
	Named  []named
	Proxy  string // where programs of the host connect by SOCKS5 and HTTP, ip:port; "" = nowhere
}

// named is a name of the host for one of its addresses: containers of other subnets
// might not reach it there.
type named struct {
	Name string
	At   netip.Prefix
}

// readdress notes that a place has another address now, with all that was said of the one before.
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

// Exposure is the host on the network: its addresses there, its names, and its programs' way to containers.
// One change runs at a time. A change may wait for the other peers, and others for it.
type Exposure struct {
	Host
	Services *Services

	turn  *semaphore.Weighted // guards what and proxy
	what  exposed
	proxy *overlay.Proxy

	addresses atomic.Pointer[[]netip.Prefix] // that the host has on the network, for whoever must not wait
}

// Host is what the exposure has of its host.
type Host struct {
	Cfg        config.Config
	Store      *store.Store
	Bridge     *netlink.Host // has the host's addresses; nil: Presence has them
	Presence   *rootless.Presence
	Wiring     *rootless.Wiring // of that case
	Containers *containers.Containers
	Addresses  *allocator.Loop // nil: addresses are not allocated
	Names      *names.Loop     // nil: names are not served
	Log        *slog.Logger
}

// New shows nothing of the host yet: Restore has what an earlier daemon showed.
func New(host Host) *Exposure {
	e := &Exposure{Host: host, turn: semaphore.NewWeighted(1)}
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

// change waits for the turn to change something; the caller calls done.
func (e *Exposure) change(ctx context.Context) (done func(), err error) {
	if err := e.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	return func() { e.turn.Release(1) }, nil
}

// Expose implements api.Exposer. Ports need an address; without them it goes again, if it is new.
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

// exposeAddresses gives the host addresses, and names.
func (e *Exposure) exposeAddresses(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	done, err := e.change(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	defer done()
	before := e.what
	places := slices.Clone(before.Places)
	places.Ask(req.Addresses)
	fresh, err := e.Addresses.Fill(ctx, Ident, places)
	var warnings []string
	if err == nil {
		e.what = exposed{
			Places: places, Named: slices.Clone(before.Named), Plain: slices.Clone(before.Plain),
			Shown: slices.Clone(before.Shown), Proxy: before.Proxy,
		}
		got := places.Given(req.Addresses)
		e.what.Plain = slices.DeleteFunc(e.what.Plain, func(p netip.Prefix) bool { return slices.Contains(got, p) })
		if req.WithoutMasquerade {
			e.what.Plain = append(e.what.Plain, got...)
		}
		for _, at := range got {
			for _, name := range req.Names {
				e.what.Named = addMissing(e.what.Named, []named{{name, at}})
			}
		}
		warnings, err = e.show(ctx)
	}
	if err != nil {
		before.Shown = e.what.Shown
		e.what = before
		e.Addresses.GiveBack(ctx, Ident, fresh)
		if _, again := e.show(ctx); again != nil {
			e.Log.Warn("what was exposed before could not be restored", "err", again)
		}
		return api.AttachReply{}, containers.UserError(err)
	}
	return api.AttachReply{Addresses: places.Given(req.Addresses), Warnings: warnings}, nil
}

func addMissing[T comparable](list, more []T) []T {
	for _, m := range more {
		if !slices.Contains(list, m) {
			list = append(list, m)
		}
	}
	return list
}

// Hide implements api.Exposer.
func (e *Exposure) Hide(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	if err := e.Services.unpublish(ctx, req.Ports); err != nil || len(req.Addresses) == 0 {
		return api.AttachReply{}, err
	}
	list, err := e.Addresses.Held(ctx, Ident, req.Addresses)
	if err != nil {
		return api.AttachReply{}, err
	}
	reply, err := e.hide(ctx, list)
	if err == nil && len(e.Exposed()) == 0 {
		err = e.Services.withdraw(ctx)
	}
	return reply, err
}

// hide takes those of a list away that are exposed.
func (e *Exposure) hide(ctx context.Context, list []netip.Prefix) (api.AttachReply, error) {
	done, err := e.change(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	defer done()
	list = slices.DeleteFunc(list, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(e.what.Places, func(had allocator.Place) bool { return had.Got == p })
	})
	e.what.Places = slices.Clone(e.what.Places)
	e.what.Places.Drop(list)
	e.what.Plain = slices.DeleteFunc(slices.Clone(e.what.Plain), func(p netip.Prefix) bool { return slices.Contains(list, p) })
	e.Names.UnregisterNames(ctx, Ident, e.Cfg.Addresses.Dual(list))
	e.what.Named = slices.DeleteFunc(slices.Clone(e.what.Named), func(x named) bool { return slices.Contains(list, x.At) })
	warnings, err := e.show(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	e.Addresses.GiveBack(ctx, Ident, list)
	return api.AttachReply{Addresses: list, Warnings: warnings}, nil
}

func (e *Exposure) saveExposed(what exposed) error {
	if len(what.Places) == 0 && len(what.Shown) == 0 && what.Proxy == "" {
		return e.Store.Delete(keyExpose)
	}
	text, err := json.Marshal(what)
	if err != nil {
		return err
	}
	return e.Store.Update([]store.Save{{Key: keyExpose, Value: text}})
}

// show makes the kernel, or our own stack, and the catalogue have what is
// exposed; it is saved before, so that a crash leaves nothing that nobody knows
// of. The caller has its turn.
func (e *Exposure) show(ctx context.Context) (warnings []string, err error) {
	all := e.Cfg.Addresses.Dual(e.what.Places.Addresses())
	had := e.what.Shown
	e.what.Shown = runtime.Add(had, all)
	if err := e.saveExposed(e.what); err != nil {
		return nil, err
	}
	if e.Bridge != nil {
		warnings, err = e.showBridge(e.what.Places.Addresses(), e.what.Plain, had)
	} else {
		err = e.Presence.SetAddresses(all)
	}
	if err != nil {
		return nil, err
	}
	e.what.Shown = all
	e.addresses.Store(&all)
	if err := e.saveExposed(e.what); err != nil {
		return nil, err
	}
	e.Services.rouse() // names of imports are at these addresses
	e.Containers.Ports.Changed(Ident)
	if err := e.openHostProxy(ctx); err != nil {
		return nil, err
	}
	return warnings, e.nameExposed(ctx, e.what.Named)
}

// nameExposed registers the host's names.
func (e *Exposure) nameExposed(ctx context.Context, all []named) error {
	if e.Names == nil {
		return nil
	}
	for _, x := range all {
		if err := e.Names.Register(ctx, Ident, e.Names.Qualify([]string{x.Name}), e.Cfg.Addresses.Dual([]netip.Prefix{x.At})); err != nil {
			return err
		}
	}
	return nil
}

// openHostProxy opens the proxy for programs of the host, if it is wanted and not
// open, and closes it if it is not.
func (e *Exposure) openHostProxy(ctx context.Context) error {
	if e.proxy != nil && (e.what.Proxy == "" || e.proxy.Addr().String() != e.what.Proxy) {
		err := e.proxy.Close()
		if e.proxy = nil; err != nil {
			return err
		}
	}
	if e.proxy != nil || e.what.Proxy == "" {
		return nil
	}
	var err error
	e.proxy, err = e.Presence.ServeProxy(ctx, e.what.Proxy, e.forPrograms)
	return err
}

// HostProxy implements api.Exposer.
func (e *Exposure) HostProxy(ctx context.Context, at string) (string, error) {
	if e.Presence == nil {
		return "", errOnNetwork
	}
	if at != "" {
		if err := e.takePart(ctx); err != nil {
			return "", err
		}
	}
	done, err := e.change(ctx)
	if err != nil {
		return "", err
	}
	defer done()
	before := e.what.Proxy
	e.what.Proxy = at
	if err := e.openHostProxy(ctx); err != nil {
		e.what.Proxy = before
		return "", api.BadRequest(err.Error())
	}
	return at, e.saveExposed(e.what)
}

// errOnNetwork answers what only hosts without a bridge need.
var errOnNetwork = api.BadRequest("this host has a bridge: 'weave expose' puts it on the network, and its programs reach containers without a proxy")

// lookup finds the addresses of a name in our catalogue, for programs of the host.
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
	addrs, _ := e.lookup(ctx, name) // none is an answer too
	return addrs, true
}

// Shown is the first line of weave ps: a bridge has one also while nothing is exposed.
func (e *Exposure) Shown() []api.Container {
	if e.Bridge != nil {
		mac, addresses, ok := e.Bridge.Exposed()
		if !ok {
			return nil
		}
		return []api.Container{{ID: Ident, MAC: mac[:], Addresses: addresses}}
	}
	addresses := e.Presence.Exposed()
	if len(addresses) == 0 {
		return nil
	}
	return []api.Container{{ID: Ident, MAC: e.Presence.MAC(), Addresses: addresses}}
}

// readdressPatience bounds how long one change of address may take.
const readdressPatience = 30 * time.Second

// Readdress gives a holder that runs another address: a container, or the host itself.
func (e *Exposure) Readdress(ctx context.Context, h ipam.Holding) {
	ctx, cancel := context.WithTimeout(ctx, readdressPatience)
	defer cancel()
	change := e.Containers.Readdress
	if h.Ident == Ident {
		change = e.readdress
	}
	got, err := change(ctx, h)
	if err != nil {
		e.Log.Warn("a container that shares its address with another could not get a new one", "address", h.CIDR, "ident", h.Ident, "err", err)
		return
	}
	e.Log.Info("a container has another address: an older one elsewhere has the same", "ident", h.Ident, "was", h.CIDR, "is", got)
}

// readdress is for the host's own address.
func (e *Exposure) readdress(ctx context.Context, h ipam.Holding) (netip.Prefix, error) {
	done, err := e.change(ctx)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer done()
	i := slices.IndexFunc(e.what.Places, func(at allocator.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
	if i < 0 || !e.Addresses.Yields(ctx, h.Ident, h.CIDR) {
		return h.CIDR, nil
	}
	got, err := e.Addresses.AllocateFor(ctx, Ident, h.CIDR.Masked(), true)
	if err != nil {
		return netip.Prefix{}, err
	}
	e.Names.UnregisterNames(ctx, Ident, e.Cfg.Addresses.Dual([]netip.Prefix{h.CIDR}))
	e.what.readdress(i, got)
	warnings, err := e.show(ctx)
	for _, w := range warnings {
		e.Log.Warn(w, "part", "expose")
	}
	return got, err
}
