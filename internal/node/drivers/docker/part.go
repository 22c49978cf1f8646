package docker

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/attach"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
	dockerd "weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/shim"
)

// Host holds the dependencies of a Part.
type Host struct {
	Cfg       config.Config
	Store     *store.Store
	Ports     *ports.Ports
	Bridge    *netlink.Host        // nil without root
	Addresses *addresses.Allocator // nil if addresses are not allocated
	Subnets   *addresses.Subnets   // nil if addresses are not allocated
	Names     *names.Server        // nil if names are not served
	Catalogue *addresses.Catalogue
	Log       *slog.Logger

	Engines     inventory.Engines
	Records     *inventory.Records
	Residents   *inventory.Residents
	Networks    *ports.Networks
	Ways        *attach.Ways
	Releaser    *attach.Releaser
	Withdrawals *attach.Withdrawals
	Contested   func() bool // see names.Claims
	NameServer  netip.Addr  // for containers; invalid if names are not served
}

// A Part is all that the daemon does for Docker alone. It implements drivers.Driver and names.LocalNames.
type Part struct {
	Host
	engine *inventory.Engine // nil if Docker is not used
	client *dockerd.Engine   // likewise

	nets     atomic.Pointer[Nets]         // nil if the network driver is off
	pending  atomic.Pointer[shim.Pending] // nil if no container has a shim
	major    atomic.Int32                 // of Docker's version; set before its containers are listed
	silent   atomic.Pointer[time.Time]    // see restoring
	local    localNames
	stranded *stranded
	audit    audit
	hosts    hostsFiles
	outlets  *outlets
	joiners  joiners
	socket   *socket // of the usual driver; set before Nets.Follow is called

	connects chan struct{} // has a value after Docker has connected
	bridges  chan struct{} // has a value after Docker's bridges may have changed
}

// New returns the Part.
func New(host Host) *Part {
	d := &Part{Host: host, engine: host.Engines.Named(config.EngineDocker), connects: make(chan struct{}, 1), bridges: make(chan struct{}, 1)}
	recallAliases(d.Store, d.Networks)
	d.audit.due = make(chan struct{}, 1)
	d.stranded = newStranded(d.Store, d.Cfg.Plugin.Drivers, d.Log)
	d.outlets = openOutlets(d)
	if d.engine != nil {
		d.client = d.engine.Client().(*dockerd.Engine)
		d.joiners = joiners{list: d.client.Joiners, set: d.Residents.SetJoiners, due: make(chan struct{}, 1), exists: map[string]bool{}}
		d.local.awaited = time.Now().Add(listWait)
		d.restoreBridges()
	}
	return d
}

// Describe adds misfits, and the containers that Docker could not restart or that run without their networks, to the host's problems.
func (d *Part) Describe(_ context.Context, to *api.Description) {
	to.AddProblems(api.ProblemStart, d.stranded.problems()...)
	if nets := d.nets.Load(); nets != nil {
		to.AddProblems(api.ProblemSubnet, nets.misfits()...)
	}
	if unmet := d.audit.unmet.Load(); unmet != nil {
		to.AddProblems(api.ProblemOption, *unmet...)
	}
	if broken := d.audit.broken.Load(); broken != nil {
		to.AddProblems(api.ProblemFailure, *broken...)
	}
	to.AddProblems(api.ProblemInterface, d.outlets.incomplete()...)
	if fault := d.joiners.fault.Load(); fault != nil {
		to.AddProblems(api.ProblemEngine, *fault)
	}
	lacks := d.Lacks()
	for _, name := range slices.Sorted(maps.Keys(lacks)) {
		to.AddProblems(api.ProblemInterface, lacks[name]...)
	}
}

// Notice implements drivers.Driver.
func (d *Part) Notice(ev runtime.Event) {
	d.joiners.notice(ev)
	switch ev.Change {
	case runtime.Watching:
		d.major.Store(majorOf(ev.ID))
		d.hosts.rootKnown.Store(false)
		queue.Wake(d.bridges)
	case runtime.Disconnected:
		d.local.leave(ev.ID, ev.Network)
	case runtime.Removed:
		d.audit.stale.Store(true)
	case runtime.NetworksChanged:
		d.audit.stale.Store(true)
		queue.Wake(d.audit.due)
		queue.Wake(d.bridges)
	}
	if nets := d.nets.Load(); nets != nil {
		nets.notice(ev.Change)
	}
}

// Listed implements drivers.Driver.
func (d *Part) Listed(ctx context.Context, running []runtime.Container) {
	if d.joiners.refresh(ctx) != nil { // now, before the policy knows their owners
		queue.Wake(d.joiners.due)
	}
	d.audit.stale.Store(true)
	d.audit.running.Clear() // Started follows for each
	alive := map[string]bool{}
	for _, c := range running {
		alive[c.ID] = true
		d.noteLocalNames(c)
	}
	d.local.keep(alive)
	queue.Wake(d.connects)
}

// Started implements drivers.Driver. It assigns the driver's ports to the container, which Docker does not reveal earlier.
func (d *Part) Started(ctx context.Context, c runtime.Container) error {
	d.audit.note(c)
	for _, why := range runtime.IgnoredSettings(c, false) {
		d.Log.Warn(why, "part", "containers", "container", c.Name)
	}
	defer func() { // last, because the container's queries wait for it, and must find the container itself
		if ctx.Err() == nil { // otherwise the job for a later event follows
			d.noteLocalNames(c)
		}
	}()
	defer d.outlets.describe(c)
	for _, e := range c.Endpoints {
		p, ours := d.Ports.Endpoint(e.ID)
		if !ours || !d.handedOver(e.ID) {
			continue
		}
		if p.Endpoint.Sandbox == "" { // this daemon has missed Join
			d.Ports.SetSandbox(e.ID, c.Sandbox)
		}
		e.Aliases = d.savedMemberships(c.ID).aliases(c, e)
		if d.imported(p) {
			e.Aliases = slices.DeleteFunc(slices.Clone(e.Aliases), func(alias string) bool { return !strings.Contains(alias, ".") })
		}
		if err := d.Ways.Assign(ctx, c, e, p, d.returns(c, p.Endpoint)); err != nil {
			return err
		}
		d.correctHosts(ctx, e.ID)
		d.Withdrawals.Rejoined(c.ID, e.Network)
		if now, _ := d.Ports.Endpoint(e.ID); p.Unplaced() && !now.Unplaced() { // HandOver may not have seen it arrive
			_ = d.Bridge.AnnounceIn(now.Target, now.MAC) // ARP repairs a loss
		}
	}
	return nil
}

// Renamed implements drivers.Driver.
func (d *Part) Renamed(c runtime.Container) { d.noteLocalNames(c) }

// Ended implements drivers.Driver.
func (d *Part) Ended(id string) {
	d.local.set(id, nil, nil)
	d.audit.note(runtime.Container{ID: id})
}
