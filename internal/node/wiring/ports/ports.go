package ports

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack"
)

// Wiring creates interfaces in one segment.
type Wiring interface {
	// Resolve finds the network namespace that a target names.
	Resolve(target string) (runtime.Target, error)
	// Attach creates an interface in a namespace, or completes an existing one.
	Attach(ctx context.Context, a runtime.Attachment) (warnings []string, err error)
	// Detach removes these addresses, or all if addresses is nil. The interface is removed with its last address.
	Detach(ctx context.Context, t runtime.Target, addresses []netip.Prefix) error
	// Resize sets an interface's MTU.
	Resize(ctx context.Context, a runtime.Attachment, mtu int) error
	// Lives reports whether an interface still exists.
	Lives(t runtime.Target) bool
	// Interface returns an interface's MAC address and IP addresses from the kernel, or false if it does not exist.
	Interface(t runtime.Target) (runtime.MAC, []netip.Prefix, bool, error)
	// Broken reports whether an interface is missing from its namespace, down, or without its addresses or its route. It reports false if in doubt.
	Broken(t runtime.Target) bool
	// Intercept returns the files of queries.Open for an attachment's namespace, or with streams set those of queries.Listen. The interface
	// need not exist.
	Intercept(ctx context.Context, a runtime.Attachment, streams bool) ([]*os.File, error)
	// Fence replaces the fence of an attachment's namespace. The interface need not exist.
	Fence(ctx context.Context, a runtime.Attachment, f runtime.Fence) error

	// Lease creates an interface with a free end for an engine, and returns the free end's name.
	Lease(ctx context.Context, l runtime.Lease) (free string, err error)
	// Moved returns the name of that end in the namespace to which the engine has moved it, or "" until the engine is done. If routed is
	// set, the engine also adds routes.
	Moved(ctx context.Context, t runtime.Target, port string, routed bool) (name string, err error)
	// RemovePort removes an interface by the name of its end on the bridge.
	RemovePort(port string) error

	// Reconcile takes over the interfaces of an earlier daemon, and returns those that have gone.
	Reconcile(ctx context.Context, wanted []runtime.Attachment) (lost []runtime.Attachment, err error)
}

// Config holds the dependencies of Ports.
type Config struct {
	Default    Wiring
	Segments   Opener // opens all other segments
	Store      *store.Store
	Boot       string                              // the kernel's boot ID
	Persistent bool                                // an interface lasts as long as its namespace, not only as its processes
	Guard      bool                                // containers of engines may use only their own addresses
	Cache      bool                                // their busy flows may skip the bridge
	Names      bool                                // names are served
	Beside     func([]netip.Prefix) []netip.Prefix // returns the IPv6 addresses that were added for IPv4 ones
	Log        *slog.Logger
}

// Ports are the interfaces of this host's containers.
type Ports struct {
	Config
	onChange  []func(ownerID string)
	intercept Interceptor // set by StartIntercepting

	refused atomic.Bool                    // see Refused
	forgers atomic.Pointer[[]Forger]       // see Forgers
	sites   atomic.Pointer[[]runtime.Site] // changed under mu

	mu sync.Mutex // serialises changes and guards the fields below
	table
	segments    map[uint16]*segment
	intercepted map[runtime.Identity]interception // nil before StartIntercepting and after StopIntercepting
	run         context.Context                   // nil until Run
	server      Server                            // likewise
}

// OnChange subscribes to changes of ports. f must not block. OnChange must be called before Run.
func (ps *Ports) OnChange(f func(ownerID string)) { ps.onChange = append(ps.onChange, f) }

// changed notifies the subscribers that one of an owner's ports was added, changed or removed.
func (ps *Ports) changed(ownerID string) {
	for _, f := range ps.onChange {
		f(ownerID)
	}
}

// guarded reports whether a port may use only its own addresses. Plain namespaces are exempt, since they may be bridges or routers.
func (ps *Ports) guarded(p Port) bool { return ps.Guard && runtime.IsEngineID(p.OwnerID()) }

// cached reports whether a port is in the flow cache. Plain namespaces and the ports of CNI are not: their users and chained plugins add
// qdiscs of their own, and kube-proxy needs to see all frames.
func (ps *Ports) cached(p Port) bool {
	return ps.Cache && runtime.IsEngineID(p.OwnerID()) && p.Endpoint.Driver != Plugin
}

// desired returns a port's desired state, for its Wiring.
func (ps *Ports) desired(p Port) runtime.Attachment {
	a := p.Attachment
	a.Guarded, a.Cached, a.Beside = ps.guarded(p), ps.cached(p), ps.Beside(a.Addresses)
	a.Sites, a.QueryRoute = p.sitesOf(ps.Sites()), ps.routesQueries(p)
	return a
}

// Attach gives a namespace an interface in a segment, or adds addresses to the one that it has there. An existing interface keeps its MAC
// address. If r asks for it, the namespace's queries are intercepted before the interface exists.
func (ps *Ports) Attach(ctx context.Context, r Request) (warnings []string, err error) {
	now := r.Port()
	want := now.Attachment
	if err := check(want); err != nil {
		return nil, err
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	was, known := ps.in(want.Target.ID, want.Segment)
	if reused, certain := was.Target.Reused(want.Target); reused && certain {
		known = false // the container has restarted, and its new namespace reuses the inode
	}
	switch {
	case known:
		now = was
		now.Target = inherit(want.Target, was.Target)
		now.Addresses = runtime.Add(was.Addresses, want.Addresses)
		now.MulticastRoute = was.MulticastRoute || want.MulticastRoute
	case !runtime.IsEngineID(want.ID):
		now.ID = want.Target.Text
	}
	now.MAC, now.MTU = cmp.Or(now.MAC, NewMAC()), cmp.Or(want.MTU, now.MTU)
	if want.Intercepted {
		now.Intercepted, now.QueryRoute, now.Alone = true, want.QueryRoute, want.Alone
	}
	undo := func() {}
	if !known && now.Intercepted {
		undo = ps.interceptFirst(now)
	}
	if err := ps.commit(was, now, func(w Wiring) (err error) {
		warnings, err = w.Attach(ctx, ps.desired(now))
		return err
	}); err != nil {
		undo()
		return nil, err
	}
	for _, other := range ps.Of(now.OwnerID()) { // from an earlier start of the container, whose namespace may linger
		if other.Segment == now.Segment && other.Endpoint.ID == "" && other.Target.ID != now.Target.ID {
			if err := ps.removeInterface(ctx, other); err != nil {
				warnings = append(warnings, "the interface of the container's last start is still there: "+err.Error())
			}
			ps.forget(other)
		}
	}
	return warnings, nil
}

// commit replaces was by now: on disk, then in the kernel by calling wire, then in the table. A failure leaves all three unchanged.
func (ps *Ports) commit(was, now Port, wire func(Wiring) error) error {
	w, err := ps.openSegment(now.Segment)
	if err != nil {
		return err
	}
	if err := ps.Store.Update(ps.saves(was, now)); err != nil {
		return err
	}
	if err := wire(w); err != nil {
		ps.Store.Keep(ps.saves(now, was)...)
		return err
	}
	ps.publish(was, now)
	return nil
}

// replace records a change without waiting for the disk.
func (ps *Ports) replace(was, now Port) {
	ps.Store.Keep(ps.saves(was, now)...)
	ps.publish(was, now)
}

func (ps *Ports) publish(was, now Port) {
	if ps.put(now); was.key() != now.key() {
		ps.drop(was.key())
	}
	if ps.syncQueries(now.Namespace()); was.Namespace().ID != now.Namespace().ID {
		ps.syncQueries(was.Namespace())
	}
	if ps.changed(now.OwnerID()); was.ID != "" && was.OwnerID() != now.OwnerID() {
		ps.changed(was.OwnerID())
	}
}

// Fence replaces the fence of an attachment's namespace, which need not have a port yet. Calls may be concurrent.
func (ps *Ports) Fence(ctx context.Context, a runtime.Attachment, f runtime.Fence) error {
	_, w, err := Namespace{ps, a.Target}.wiring()
	if err != nil {
		w = ps.Default
	}
	return w.Fence(ctx, a, f)
}

// check validates an attachment.
func check(a runtime.Attachment) error {
	switch {
	case a.Segment > uint16(stack.LastSegment):
		return fmt.Errorf("there is no network %d: they have numbers up to %d", a.Segment, stack.LastSegment)
	case len(a.Addresses) == 0:
		return errors.New("an interface needs at least one address")
	}
	return nil
}

// inherit returns t with the interface names of was, and with its cookie if both have the same inode.
func inherit(t, was runtime.Target) runtime.Target {
	if t.Link, t.Port = was.Link, was.Port; t.ID == was.ID {
		t.Cookie = was.Cookie
	}
	return t
}

// forget records that a port has gone.
func (ps *Ports) forget(p Port) {
	ps.Store.Keep(ps.saves(p, Port{})...)
	ps.drop(p.key())
	ps.noteWiring(p, nil)
	ps.syncQueries(p.Namespace())
	ps.changed(p.OwnerID())
}

// Detach removes addresses from a namespace's interface in a segment. It removes the interface with its last address, or if addresses is
// nil. A missing interface or address is not an error.
func (ps *Ports) Detach(ctx context.Context, t runtime.Target, segment uint16, addresses []netip.Prefix) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	w := ps.wiring(segment)
	if w == nil {
		return nil
	}
	p, known := ps.in(t.ID, segment)
	if known {
		t = inherit(t, p.Target)
	}
	if err := w.Detach(ctx, t, addresses); err != nil && w.Lives(t) {
		return err
	}
	if !known {
		return nil
	}
	now := p
	if now.Addresses = runtime.Remove(p.Addresses, addresses); addresses != nil && len(now.Addresses) > 0 {
		ps.replace(p, now)
		return nil
	}
	ps.forget(p)
	ps.restoreQueryRoute(ctx, t)
	return nil
}

// ForgetOwner forgets the ports of a container or namespace that has gone.
func (ps *Ports) ForgetOwner(ownerID string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.find(indexKey{ownerID: ownerID}) {
		if p.Endpoint.ID == "" { // drivers release their own ports
			ps.forget(p)
		}
	}
}

// NewMAC returns a random, locally administered unicast address (IEEE 802-2014, 8.4).
func NewMAC() runtime.MAC {
	var m runtime.MAC
	_, _ = rand.Read(m[:]) // crypto/rand never fails
	m[0] = m[0]&^1 | 2
	return m
}

// Resize sets the MTU of all interfaces. It skips those whose namespace has gone.
func (ps *Ports) Resize(ctx context.Context, mtu int) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var errs []error
	for _, p := range ps.list {
		w := ps.wiring(p.Segment)
		if w == nil || p.Unplaced() {
			continue
		}
		if err := w.Resize(ctx, ps.desired(p), p.FitMTU(mtu)); err != nil && !errors.Is(err, netlink.ErrNoTarget) && w.Lives(p.Target) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Restore repairs what other programs have changed on the host's side of the default network, including the disturbed ports.
func (ps *Ports) Restore(ctx context.Context, host *netlink.Host, what netlink.Disturbed) ([]string, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var wanted []runtime.Attachment
	add := func(p Port) {
		if p.Segment == 0 && !p.Unplaced() {
			wanted = append(wanted, ps.desired(p))
		}
	}
	if what.All {
		host.CheckSegmentFlows()
		for _, p := range ps.list {
			add(p)
		}
	} else {
		for _, port := range what.Ports {
			add(ps.list[key{port: port}])
		}
	}
	return host.Restore(ctx, wanted)
}

// Follow records another path to a namespace, because the process that identified it may exit first.
func (ps *Ports) Follow(t runtime.Target) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.In(t) {
		p.Target.Kind, p.Target.Text, p.Target.Path = t.Kind, t.Text, t.Path
		ps.replace(p, p)
	}
}
