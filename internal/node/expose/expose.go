package expose

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/internal/node/rootless"
	"weave.example/weave/internal/node/subnets"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/ticker"
	"weave.example/weave/internal/wait"
	"weave.example/weave/ipam"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
	overlay "weave.example/weave/stack/host"
	"weave.example/weave/stack/policy"
)

// OwnerID is the owner ID of the host's own addresses.
const OwnerID = api.HostOwner

// keyExpose is the state file's key for exposed.
const keyExpose = "expose"

// exposed is the host's desired state on the overlay. It is saved as JSON and survives a reboot.
type exposed struct {
	Places       records.Places
	Plain        []netip.Prefix // the addresses in Places that are not masqueraded
	Shown        []netip.Prefix // addresses that weave may have put on the bridge
	Named        []named
	Proxy        string // IP:port of the SOCKS5 and HTTP proxy; "" if there is none
	ProxyNetwork string `json:",omitempty"` // see api.HostProxyRequest
	ProxyOutside bool   `json:",omitempty"`

	Withdrawn *withdrawal `json:",omitempty"`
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
	Networks *Networks

	sem     *semaphore.Weighted // guards state and proxy; unlike a mutex, waiting for it ends with a context
	state   exposed
	proxy   *overlay.Proxy
	proxied atomic.Pointer[api.HostProxyRequest] // the proxy's settings, for its connections

	addresses atomic.Pointer[[]netip.Prefix] // the host's addresses, for readers that must not block
	withdrawn atomic.Pointer[withdrawal]     // likewise
}

// Host holds the dependencies of an Exposure.
type Host struct {
	Cfg         config.Config
	MAC         net.HardwareAddr
	Store       *store.Store
	Bridge      *netlink.Host // carries the host's addresses; if nil, Presence does
	Presence    *rootless.Presence
	Wiring      *rootless.Wiring // nil with a bridge
	Records     *records.Records
	Ports       *ports.Ports
	Subnets     *subnets.Subnets
	Admit       func(context.Context, policy.Endpoint) (func(), error)
	AddressesOf func(context.Context, string) []netip.Addr
	Addresses   *allocator.Loop // nil if addresses are not allocated
	Names       *names.Loop     // nil if names are not served
	Log         *slog.Logger

	Catalogue Catalogue
	Directory func() *directory.Directory
	// TestPolicy implements api.TestPolicy.
	TestPolicy func(context.Context, api.Flow) (api.PolicyVerdict, error)
}

// Catalogue is the list of networks that all hosts agree on.
type Catalogue interface {
	List() networks.List
	// Watch signals changes of List until stop is called.
	Watch() (changed <-chan struct{}, stop func())
}

// New returns an Exposure with nothing exposed. Call Restore to load the saved state.
func New(host Host) *Exposure {
	e := &Exposure{Host: host, sem: semaphore.NewWeighted(1)}
	e.Services, e.Networks = newServices(e), openNetworks(e)
	return e
}

// Run keeps services and the host's rules and routes up to date until ctx ends.
func (e *Exposure) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return e.Services.run(ctx) })
	g.Go(func() error { return e.Networks.run(ctx) })
	if e.Bridge != nil {
		g.Go(func() error { return e.watchRules(ctx) })
		g.Go(func() error { return e.watchUnderlay(ctx) })
	}
	return g.Wait()
}

// Expose implements api.Expose. If it fails, it removes the addresses that this call added.
func (e *Exposure) Expose(ctx context.Context, req api.ExposeRequest) (reply api.AttachReply, err error) {
	ports, err := req.Ports()
	if err := cmp.Or(err, e.Names.Check(req.Names)); err != nil {
		return reply, err
	}
	separate, err := e.splitNetworks(req.Networks, &req.Addresses, false)
	if err != nil {
		return reply, err
	}
	if len(req.Addresses) == 0 && (req.WithoutMasquerade || len(req.Import) > 0) {
		return reply, api.Invalid("--without-masquerade and --import are for the default network; the host is no router for a separate one")
	}
	for i := 0; i < len(ports) && len(req.Networks) == 1 && len(req.Addresses) == 0; i++ {
		ports[i].Network = req.Networks[0]
	}
	had, members := e.Exposed(), e.Networks.list()
	if len(req.Addresses) > 0 {
		if reply, err = e.exposeAddresses(ctx, req); err != nil {
			return reply, err
		}
	}
	added := runtime.Remove(reply.Addresses, had)
	for i := 0; err == nil && i < len(separate); i++ {
		var more api.AttachReply
		more, err = e.Networks.expose(ctx, separate[i], req.Names)
		reply.Addresses, reply.Warnings = append(reply.Addresses, more.Addresses...), append(reply.Warnings, more.Warnings...)
	}
	if err == nil {
		var warnings []string
		warnings, err = e.Services.publish(ctx, ports)
		if reply.Warnings = slices.Concat(reply.Warnings, warnings, e.Names.Foreign(req.Names)); err == nil {
			return reply, nil
		}
	}
	ctx = context.WithoutCancel(ctx)
	_, again := e.hide(ctx, added)
	for _, name := range separate {
		if !slices.ContainsFunc(members, func(j joined) bool { return j.Network == name && j.exposed }) {
			_, failed := e.Networks.hide(ctx, name)
			again = errors.Join(again, failed)
		}
	}
	if again != nil {
		e.Log.Warn("cannot restore the host's previous exposed addresses", "err", again)
	}
	return api.AttachReply{}, err
}

// splitNetworks returns the separate networks among names. For each of the others, which are shared, it adds its subnet to
// specs. With missing set, a network that does not exist counts as separate.
func (e *Exposure) splitNetworks(names []string, specs *[]api.AddressSpec, missing bool) (separate []string, err error) {
	for _, name := range names {
		switch net, err := e.network(name); {
		case err != nil && !missing:
			return nil, err
		case err != nil || net.Segment != 0:
			separate = append(separate, name)
		case len(net.Subnets()) == 0:
			*specs = append(*specs, api.AddressSpec{Allocate: true})
		default:
			*specs = append(*specs, api.AddressSpec{Allocate: true, Prefix: net.Subnet})
		}
	}
	return separate, nil
}

// exposeAddresses adds addresses and names to the host. It rolls back on failure.
func (e *Exposure) exposeAddresses(ctx context.Context, req api.ExposeRequest) (api.AttachReply, error) {
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return api.AttachReply{}, err
	}
	defer e.sem.Release(1)
	before := e.state
	places := slices.Clone(before.Places)
	places.Ask(req.Addresses)
	e.inherit(ctx, places)
	fresh, err := e.Addresses.Fill(ctx, OwnerID, places)
	var warnings []string
	if err == nil {
		got := places.Given(req.Addresses)
		e.state.Withdrawn = nil
		e.state.Places, e.state.Named, e.state.Plain = places, slices.Clone(before.Named), runtime.Remove(before.Plain, got)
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
		for _, at := range runtime.Remove(before.Plain, e.state.Plain) {
			warnings = append(warnings, fmt.Sprintf("this host masquerades for %s again; repeat --without-masquerade to keep that off", at.Masked()))
		}
	}
	if err != nil {
		before.Shown = e.state.Shown
		e.state = before
		e.Addresses.GiveBack(ctx, OwnerID, fresh)
		if _, again := e.apply(ctx); again != nil {
			e.Log.Warn("cannot restore the host's previous exposed addresses", "err", again)
		}
		return api.AttachReply{}, ports.UserError(err)
	}
	return api.AttachReply{Addresses: places.Given(req.Addresses), Warnings: warnings}, nil
}

// inherit takes over the addresses for places that are on the bridge without a record.
func (e *Exposure) inherit(ctx context.Context, places records.Places) {
	if e.Bridge != nil {
		e.Addresses.Inherit(ctx, e.Bridge.Name(), OwnerID, places)
	}
}

// Hide implements api.Hide.
func (e *Exposure) Hide(ctx context.Context, req api.HideRequest) (api.AttachReply, error) {
	ports, err := req.Ports()
	if err != nil {
		return api.AttachReply{}, err
	}
	for _, p := range ports {
		if err := e.Services.RemoveService(ctx, p.ServiceID); err != nil {
			return api.AttachReply{}, err
		}
	}
	var reply api.AttachReply
	separate, _ := e.splitNetworks(req.Networks, &req.Addresses, true) // it accepts every name
	if len(req.Addresses) > 0 {
		list, err := e.Addresses.Held(ctx, OwnerID, req.Addresses)
		if err == nil {
			reply, err = e.hide(ctx, list)
		}
		if err != nil {
			return api.AttachReply{}, err
		}
		reply.Warnings = append(reply.Warnings, allocator.Lacking("this host", req.Addresses, reply.Addresses, e.Cfg.Addresses.DefaultSubnet)...)
	}
	for _, name := range separate {
		exposed := slices.ContainsFunc(e.Networks.list(), func(j joined) bool { return j.Network == name && j.exposed })
		addresses, err := e.Networks.hide(ctx, name)
		if err != nil {
			return api.AttachReply{}, err
		}
		if !exposed {
			reply.Warnings = append(reply.Warnings, "this host was not exposed in the network "+name)
		}
		reply.Addresses = append(reply.Addresses, addresses...)
	}
	if len(req.Addresses)+len(separate) > 0 && len(e.Exposed()) == 0 && !slices.ContainsFunc(e.Networks.list(), func(j joined) bool { return j.exposed }) {
		var removed []string
		removed, err = e.Services.withdraw(ctx)
		reply.Warnings = append(reply.Warnings, removed...)
	}
	for _, j := range e.Networks.interfaces() {
		if slices.Contains(separate, j.Network) {
			reply.Warnings = append(reply.Warnings, "this host keeps its address in the network "+j.Network+" while a service or a connection leads there; see 'weave service list'")
		}
	}
	return reply, err
}

// hide removes those addresses in list that are exposed.
func (e *Exposure) hide(ctx context.Context, list []netip.Prefix) (api.AttachReply, error) {
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return api.AttachReply{}, err
	}
	defer e.sem.Release(1)
	e.state.Withdrawn = nil
	return e.hideLocked(ctx, list)
}

// hideLocked is hide for a caller that holds the lock.
func (e *Exposure) hideLocked(ctx context.Context, list []netip.Prefix) (api.AttachReply, error) {
	list = slices.DeleteFunc(list, func(p netip.Prefix) bool {
		return !slices.ContainsFunc(e.state.Places, func(had records.Place) bool { return had.Got == p })
	})
	e.state.Places = slices.Clone(e.state.Places)
	e.state.Places.Drop(list)
	e.state.Plain = runtime.Remove(e.state.Plain, list)
	e.state.Named = slices.DeleteFunc(slices.Clone(e.state.Named), func(x named) bool { return slices.Contains(list, x.At) })
	warnings, err := e.apply(ctx)
	if err != nil {
		return api.AttachReply{}, err
	}
	e.Names.UnregisterNames(ctx, OwnerID, e.Cfg.Addresses.Dual(list)) // last, because a policy may deny by them
	e.Addresses.GiveBack(ctx, OwnerID, list)
	return api.AttachReply{Addresses: list, Warnings: warnings}, nil
}

func (e *Exposure) save() error {
	return saveJSON(e.Store, keyExpose, e.state, len(e.state.Places) == 0 && len(e.state.Shown) == 0 && e.state.Proxy == "" && e.state.Withdrawn == nil)
}

// loadJSON reads the record of saveJSON, if there is one. It deletes an unreadable record and logs the warning.
func loadJSON[T any](h *Host, key string, v *T, warning string) error {
	if text, ok := h.Store.Get(key); !ok || json.Unmarshal(text, v) == nil {
		return nil
	}
	h.Log.Warn(warning)
	*v = *new(T)
	return h.Store.Delete(key)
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
	if err := e.save(); err != nil {
		return nil, err
	}
	var names []string
	for _, x := range e.state.Named {
		names = append(names, x.Name)
	}
	done, err := e.admit(ctx, 0, runtime.MAC(e.MAC), all, names)
	if err != nil {
		return nil, err
	}
	defer done()
	if e.Bridge != nil {
		warnings, err = e.applyBridge(had)
	} else {
		err = e.Presence.SetAddresses(all)
	}
	if err != nil {
		return nil, err
	}
	e.state.Shown = all
	e.withdrawn.Store(e.state.Withdrawn)
	e.addresses.Store(&all)
	if err := e.save(); err != nil {
		return nil, err
	}
	queue.Wake(e.Services.kick) // imported services' names point to these addresses
	e.record()
	if err := e.openHostProxy(ctx); err != nil {
		return nil, err
	}
	return warnings, e.nameExposed(ctx)
}

// applyAndLog is apply for changes that no user waits for.
func (e *Exposure) applyAndLog(ctx context.Context) error {
	warnings, err := e.apply(ctx)
	for _, w := range warnings {
		e.Log.Warn(w, "part", "expose")
	}
	return err
}

// nameExposed registers the host's names.
func (e *Exposure) nameExposed(ctx context.Context) error {
	if e.Names == nil {
		return nil
	}
	for _, x := range e.state.Named {
		if err := e.Names.Register(ctx, OwnerID, e.Names.Qualify([]string{x.Name}), e.Cfg.Addresses.Dual([]netip.Prefix{x.At})); err != nil {
			return err
		}
	}
	return nil
}

// Shown returns the host's lines of `weave ps`: that of the default network, and one for each separate network.
func (e *Exposure) Shown() []api.Container {
	lines := e.shownByDefault()
	for _, j := range e.Networks.interfaces() {
		mac, _ := net.ParseMAC(j.MAC) // formatted by publish
		lines = append(lines, api.Container{ID: OwnerID, MAC: mac, Addresses: j.Addresses})
	}
	return lines
}

// shownByDefault returns the host's line for the default network. With a bridge there is one even if nothing is exposed.
func (e *Exposure) shownByDefault() []api.Container {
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

// Readdress gives the host a new address after a conflict.
func (e *Exposure) Readdress(ctx context.Context, h ipam.Holding) (netip.Prefix, error) {
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return netip.Prefix{}, err
	}
	defer e.sem.Release(1)
	i := slices.IndexFunc(e.state.Places, func(at records.Place) bool { return at.Got.Addr() == h.CIDR.Addr() })
	if i < 0 || !e.Addresses.Yields(ctx, h.OwnerID, h.CIDR) {
		return h.CIDR, nil
	}
	got, err := e.Addresses.AllocateFor(ctx, OwnerID, h.CIDR.Masked(), true)
	if err != nil {
		return netip.Prefix{}, err
	}
	e.Names.UnregisterNames(ctx, OwnerID, e.Cfg.Addresses.Dual([]netip.Prefix{h.CIDR}))
	e.state.readdress(i, got)
	return got, e.applyAndLog(ctx)
}

// Exposed returns the host's IPv4 and IPv6 addresses on the network. It never blocks.
func (e *Exposure) Exposed() []netip.Prefix {
	if list := e.addresses.Load(); list != nil {
		return *list
	}
	return nil
}

// record tells the records of the host's interfaces.
func (e *Exposure) record() {
	list := []records.HostInterface{{MAC: runtime.MAC(e.MAC), Addresses: e.Exposed(), Exposed: true}}
	for _, j := range e.Networks.list() {
		if mac, err := runtime.ParseMAC(j.MAC); err == nil && len(j.Addresses) > 0 {
			list = append(list, records.HostInterface{Segment: j.Segment, MAC: mac, Addresses: j.Addresses, Exposed: j.exposed})
		}
	}
	e.Records.SetHost(list)
}

// admit puts an interface of the host and its names in force in the policy, before it is created. The caller calls done once Endpoint has
// them.
func (e *Exposure) admit(ctx context.Context, segment uint16, mac runtime.MAC, addresses []netip.Prefix, names []string) (done func(), err error) {
	known := e.Records.HostAddresses(func(records.HostInterface) bool { return true })
	if !slices.ContainsFunc(addresses, func(p netip.Prefix) bool { return !slices.Contains(known, p) }) {
		return func() {}, nil // also if ctx has ended, so that a failed change can be undone
	}
	coming := policy.Interface(segment, runtime.LinkLocal(mac), addresses)
	coming.ID, coming.Names = OwnerID, e.Names.Spellings(e.Names.Qualify(names))
	return e.Admit(ctx, coming)
}

const (
	// watchRetry is the delay before watching the rules again after an error.
	watchRetry = time.Minute
	// underlayInterval is how often the routes to sites are checked against the peers' addresses.
	underlayInterval = 3 * time.Second
	// claimTimeout bounds the wait for other peers when saved addresses are claimed at the start.
	claimTimeout = 5 * time.Second
)

// Restore loads and applies the saved exposure. It also installs the rules that let the bridge's containers reach each other.
func (e *Exposure) Restore(ctx context.Context) error {
	err := e.restoreDefault(ctx)
	e.Services.mu.Lock()
	defer e.Services.mu.Unlock()
	return errors.Join(err, e.Services.joinNetworks(ctx, nil), e.Networks.restore(ctx))
}

// restoreDefault is the part of Restore for the default network.
func (e *Exposure) restoreDefault(ctx context.Context) error {
	if err := e.sem.Acquire(ctx, 1); err != nil {
		return err
	}
	defer e.sem.Release(1)
	if err := loadJSON(&e.Host, keyExpose, &e.state, "cannot read the saved exposed addresses; run 'weave expose' again"); err != nil {
		return err
	}
	var err error
	if e.Bridge != nil { // first, so that the rules are never written without the sites
		err = e.Bridge.PassSites(e.Ports.Sites())
	}
	return errors.Join(err, e.claimExposed(ctx), e.applyAndLog(ctx))
}

// claimExposed claims the saved addresses from the allocator. An address that cannot be claimed now stays exposed and is reported in the
// error.
func (e *Exposure) claimExposed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	e.inherit(ctx, e.state.Places)
	var errs []error
	for i, p := range e.state.Places {
		if e.Addresses != nil && e.Addresses.ClaimFor(ctx, OwnerID, p.Got, true, true) == nil {
			continue
		}
		got, err := e.Addresses.FillOne(ctx, OwnerID, p)
		if err != nil {
			errs = append(errs, fmt.Errorf("claim %s: %w", p.Got, err))
			continue
		}
		e.state.readdress(i, got)
	}
	return errors.Join(errs...)
}

// applyBridge sets the bridge's addresses and rules. had lists the addresses that were set before.
func (e *Exposure) applyBridge(had []netip.Prefix) ([]string, error) {
	var want []runtime.Exposure
	for _, p := range e.state.Places.Addresses() {
		for _, one := range e.Cfg.Addresses.Dual([]netip.Prefix{p}) {
			want = append(want, runtime.Exposure{Prefix: one, Masquerade: !slices.Contains(e.state.Plain, p), Beside: one != p, KeepSource: e.Cfg.KeepSources})
		}
	}
	return e.Bridge.Expose(want, had)
}

// watchRules restores the host's rules whenever the kernel reports a change, until ctx ends.
func (e *Exposure) watchRules(ctx context.Context) error {
	for {
		err := e.Bridge.WatchRules(ctx)
		if ctx.Err() != nil {
			return nil
		}
		e.Log.Warn("cannot watch the host's firewall rules; they will not be restored at once after a flush", "err", err)
		if !wait.Sleep(ctx, watchRetry) {
			return nil
		}
	}
}

// watchUnderlay removes the host's route to a site when a peer appears in its subnet, until ctx ends.
func (e *Exposure) watchUnderlay(ctx context.Context) error {
	for range ticker.Every(ctx, underlayInterval) {
		if err := e.Bridge.CheckUnderlay(); err != nil {
			e.Log.Warn("cannot remove the host's route to a site that contains a peer", "err", err)
		}
	}
	return nil
}
