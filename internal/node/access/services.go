package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime/networks"
)

const (
	// serviceOwner is the owner ID of the names of imported services.
	serviceOwner = names.ServiceOwner
	// serviceInterval is how often targets are resolved and probed.
	serviceInterval = 3 * time.Second
	// textUnreadableService is the failure of a damaged record. The next change of the services ends it.
	textUnreadableService = "cannot read this host's saved services; export or import them again, or restart weave to do without them"
)

// ServicesConfig holds the settings and dependencies of Services.
type ServicesConfig struct {
	Port        int // weave's own
	Domain      dns.Domain
	MixFamilies bool // a port may have targets of the other IP version

	Store    *store.Store
	Stack    wiring.Stack
	Host     Memberships
	Locator  *Locator
	Names    *names.Server // nil if names are not served
	Networks func() networks.List
	// AddressesOf returns the addresses of the container of this host that has a name or an ID as its own.
	AddressesOf func(ctx context.Context, text string) []netip.Addr
	// TestPolicy implements api.TestPolicy.
	TestPolicy func(context.Context, api.Flow) (api.PolicyVerdict, error)
	Log        *slog.Logger
}

// Memberships keeps the host in networks; see Exposure.
type Memberships interface {
	View() *View
	Network(name string) (networks.Network, error)
	Serve(ctx context.Context, names map[string]bool) error
	Demand(context.Context) error
	ExposeFor(context.Context, api.ExposeRequest, func() ([]string, error)) (api.AttachReply, error)
	Hide(context.Context, api.HideRequest) (api.AttachReply, error)
}

// Services forwards ports of the host to containers (exports), and ports of its exposed addresses to outside targets (imports). Changes and
// health checks run one at a time.
type Services struct {
	cfg   *ServicesConfig
	kick  chan struct{} // signals that the exposed addresses have changed
	shown atomic.Pointer[[]api.ServiceTarget]

	mu       sync.Mutex
	saved    savedServices
	previous []wiring.HostPort // of the previous run
	named    []namedAddress    // registered names
	unsure   bool              // the last change of the forwarded ports has failed, possibly midway
	health
}

type namedAddress struct {
	name string
	addr netip.Addr
}

// newServices returns Services without any. Restore loads the saved ones.
func newServices(cfg ServicesConfig) *Services {
	return &Services{cfg: &cfg, kick: make(chan struct{}, 1), health: newHealth(&cfg)}
}

// Wake asks for a refresh, because the host's addresses have changed. It never blocks.
func (s *Services) Wake() { queue.Wake(s.kick) }

// Restore loads the saved services, and asks for their networks.
func (s *Services) Restore(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.load()
	s.previous = s.saved.Forwarded
	s.saved.Forwarded = nil
	return s.joinNetworks(ctx, nil)
}

// Resume forwards the ports of the previous run to their last targets, so that rules which have outlived it stay in place. It follows
// Restore. If it fails, because an address is not exposed yet, the first refresh tries again.
func (s *Services) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cfg.Stack.Forward(s.previous) == nil {
		s.saved.Forwarded = s.previous
	}
}

// joinNetworks keeps the host in the separate networks into which services lead. It fails if the host is not in that of one of added.
func (s *Services) joinNetworks(ctx context.Context, added []api.PortService) error {
	names := map[string]bool{}
	for _, one := range s.saved.List {
		if net, err := s.cfg.Host.Network(one.Network); err != nil || net.Segment != 0 {
			names[one.Network] = true
		}
	}
	err := s.cfg.Host.Serve(ctx, names)
	for _, one := range added {
		if names[one.Network] {
			err = cmp.Or(err, s.cfg.Host.View().In(one.Network).Fault)
		}
	}
	return err
}

// place sets the network of an export: the one that the user has named, or else the one that has its targets now. was is the network to keep
// if the targets do not tell. A service never moves by itself, or the name of a stopped container could lead to another application.
func (s *Services) place(ctx context.Context, one *api.PortService, was string) error {
	if one.Imported() {
		return nil
	}
	found := map[string]string{} // a target in each network
	for _, text := range one.Targets {
		host, _, _ := net.SplitHostPort(text) // checked with the request
		holders := s.targetHolders(ctx)
		p, err := s.cfg.Locator.Locate(host, cmp.Or(one.Network, was), holders)
		if err != nil && one.Network == "" && was != "" {
			p, err = s.cfg.Locator.Locate(host, "", holders)
		}
		if err != nil && !IsUnknown(err) {
			return api.Invalid(err.Error())
		}
		if err == nil || p.Name != "" {
			found[p.Name] = text
		}
	}
	names := slices.Sorted(maps.Keys(found))
	switch {
	case len(names) > 1:
		return api.Invalid(fmt.Sprintf("the targets %s and %s are in different networks; give a service the targets of one, and name it with --network",
			found[names[0]], found[names[1]]))
	case len(names) == 1:
		one.Network = names[0]
	case one.Network == "":
		one.Network = was
	default: // the default network, by its name
		one.Network = ""
	}
	return nil
}

// loadNames reads the registered names, so that obsolete ones can be removed. The name catalogue must be restored first.
func (s *Services) loadNames() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.cfg.Names.Registered(serviceOwner) {
		s.named = append(s.named, namedAddress{r.Name, r.Addr})
	}
}

// Run refreshes the services periodically until ctx ends.
func (s *Services) Run(ctx context.Context) error {
	s.loadNames()
	tick := time.NewTicker(serviceInterval)
	defer tick.Stop()
	for {
		if err := s.refresh(ctx); ctx.Err() == nil {
			failure.Note(s.cfg.Log, err, "some of this host's services or published ports do not work")
		}
		select {
		case <-ctx.Done():
			return nil
		case <-s.kick:
		case <-tick.C:
		}
	}
}

func (s *Services) refresh(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.saved.List) == 0 && len(s.saved.Forwarded) == 0 && len(s.named) == 0 && !s.unsure {
		return nil
	}
	return s.reconcile(ctx, scope{every: true})
}

// AddService implements api.AddService. Adding an existing service with the same targets is no error. A service replaces one with
// the same ID if only one of them has the PROXY protocol.
func (s *Services) AddService(ctx context.Context, added api.PortService) (api.Warnings, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	added.Port = portOf(added) // an import keeps its port when its targets' port changes
	switched := slices.IndexFunc(s.saved.List, func(had api.PortService) bool {
		return had.ServiceID == added.ServiceID && had.ProxyProtocol != added.ProxyProtocol
	})
	if switched >= 0 {
		return s.switchHeader(ctx, switched, added)
	}
	same := slices.IndexFunc(s.saved.List, func(had api.PortService) bool {
		return had.ServiceID == added.ServiceID && slices.Equal(had.Targets, added.Targets) && (added.Network == "" || added.Network == cmp.Or(had.Network, api.DefaultNetwork))
	})
	if same >= 0 {
		list := slices.Clone(s.saved.List)
		if err := s.place(ctx, &list[same], list[same].Network); err != nil {
			return nil, err
		}
		return s.change(ctx, list, list[same])
	}
	if err := s.place(ctx, &added, ""); err != nil {
		return nil, err
	}
	if err := s.checkNew(ctx, s.saved.List, added); err != nil {
		return nil, err
	}
	return s.change(ctx, append(slices.Clone(s.saved.List), added), added)
}

// switchHeader replaces service i with one that has gained or lost the PROXY protocol. The targets change in the same step, because a
// server expects the header on some of its ports only.
func (s *Services) switchHeader(ctx context.Context, i int, next api.PortService) (api.Warnings, error) {
	if err := s.place(ctx, &next, s.saved.List[i].Network); err != nil {
		return nil, err
	}
	if err := checkClash(slices.Delete(slices.Clone(s.saved.List), i, i+1), next); err != nil {
		return nil, err
	}
	list := slices.Clone(s.saved.List)
	list[i] = next
	warnings, err := s.change(ctx, list, next)
	if err == nil && !next.ProxyProtocol {
		warnings = append(warnings, fmt.Sprintf("service %s no longer sends the PROXY header, so clients can write their own; "+
			"if its targets still expect one, export it again with --proxy-protocol", next.ServiceID))
	}
	return warnings, err
}

// BindService implements api.BindService.
func (s *Services) BindService(ctx context.Context, bound api.PortService) (api.Warnings, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.find(bound.ServiceID)
	if err != nil {
		return nil, err
	}
	list := slices.Clone(s.saved.List)
	bound.ServiceID, bound.Published = list[i].ServiceID, list[i].Published
	bound.ProxyProtocol = list[i].ProxyProtocol
	if err := s.place(ctx, &bound, list[i].Network); err != nil {
		return nil, err
	}
	list[i] = bound
	return s.change(ctx, list, bound)
}

// RemoveService implements api.RemoveService.
func (s *Services) RemoveService(ctx context.Context, id api.ServiceID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.find(id)
	if err != nil {
		return err
	}
	_, err = s.change(ctx, slices.Delete(slices.Clone(s.saved.List), i, i+1))
	return err
}

// ListServices returns the result of the last refresh.
func (s *Services) ListServices() []api.ServiceTarget {
	if shown := s.shown.Load(); shown != nil && len(*shown) > 0 {
		return *shown
	}
	return nil
}

// SurveyServices implements api.ListServices.
func (s *Services) SurveyServices(ctx context.Context) (list []api.ServiceTarget, warnings []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.saved.List) == 0 {
		return nil, nil
	}
	if err := s.reconcile(ctx, scope{every: true, quiet: true}); err != nil && ctx.Err() == nil {
		warnings = strings.Split(err.Error(), "\n")
	}
	list = s.ListServices()
	return list, append(warnings, reasonWarnings(list)...)
}

// find returns the index of a service. If the match is unique, it also accepts an import's name or port alone, and a port without its
// address.
func (s *Services) find(id api.ServiceID) (int, error) {
	for _, same := range []func(had api.ServiceID) bool{
		func(had api.ServiceID) bool { return had == id },
		func(had api.ServiceID) bool { return id.Name != "" && id.Port == 0 && had.Name == id.Name },
		func(had api.ServiceID) bool {
			return id.Name == "" && !id.Addr.IsValid() && had.Port == id.Port && had.Name == "" && (had.Import || !id.Import)
		},
	} {
		var found []int
		for i, had := range s.saved.List {
			if had.Proto == id.Proto && same(had.ServiceID) {
				found = append(found, i)
			}
		}
		if len(found) == 1 {
			return found[0], nil
		}
		if len(found) > 1 {
			what := id.Name + ":PORT"
			if id.Name == "" {
				what = "ADDRESS:" + strconv.Itoa(int(id.Port))
			}
			return 0, api.Invalid(fmt.Sprintf("there are several services %s here: say which, %s", id, what))
		}
	}
	return 0, api.Invalid(fmt.Sprintf("there is no service %s here: see 'weave service list'", id))
}

// checkClash returns an error if a service of list has the port of one.
func checkClash(list []api.PortService, one api.PortService) error {
	id := one.ServiceID
	for _, had := range list {
		switch {
		case had.ServiceID == id:
			return api.Invalid(fmt.Sprintf("there is a service %s already: 'weave service bind' gives it other targets", id))
		case had.Proto != id.Proto || portOf(had) != id.Port || had.Imported() != id.Imported():
		case id.Imported() || !had.Addr.IsValid() || !id.Addr.IsValid(),
			(had.ProxyProtocol || one.ProxyProtocol) && overlap(had.Addr, id.Addr): // the kernel would take connections from the relay
			return api.Invalid(fmt.Sprintf("port %d is used by service %s", id.Port, had.ServiceID))
		}
	}
	return nil
}

// overlap reports whether one of two addresses is the wildcard for the other.
func overlap(a, b netip.Addr) bool {
	return a.Is4() == b.Is4() && (a.IsUnspecified() || b.IsUnspecified())
}

// checkNew returns an error if a service cannot be added to list.
func (s *Services) checkNew(ctx context.Context, list []api.PortService, one api.PortService) error {
	if err := checkClash(list, one); err != nil {
		return err
	}
	id := one.ServiceID
	switch {
	case id.Name != "" && s.cfg.Names == nil:
		return api.Invalid("names are switched off (--no-dns), and an imported service needs a name")
	case id.Name != "":
		return s.cfg.Names.Check([]string{id.Name})
	case !id.Import && int(id.Port) == s.cfg.Port:
		return api.Invalid(fmt.Sprintf("port %d is used by weave itself", id.Port))
	case !id.Import && !slices.ContainsFunc(s.saved.Forwarded, func(f wiring.HostPort) bool { return f.Proto == id.Proto && f.At.Port() == id.Port }):
		return checkPortFree(ctx, id)
	}
	return nil
}

// change replaces the list of services. It validates the targets of added, and rolls back if that or anything else fails.
func (s *Services) change(ctx context.Context, list []api.PortService, added ...api.PortService) (api.Warnings, error) {
	if slices.ContainsFunc(added, func(one api.PortService) bool { return !s.separate(one.Network) }) {
		if err := s.cfg.Host.Demand(ctx); err != nil {
			return nil, err
		}
	}
	before := s.saved.List
	s.saved.List = list
	var warnings []string
	err := s.save()
	if err == nil {
		err = s.reconcile(ctx, scope{only: added})
	}
	for i := 0; err == nil && i < len(added); i++ {
		var more []string
		more, err = s.checkTargets(added[i])
		warnings = append(warnings, more...)
	}
	if err == nil {
		failure.Note(s.cfg.Log, nil, textUnreadableService)
		return warnings, nil
	}
	s.saved.List = before
	if again := s.save(); again != nil {
		s.cfg.Log.Warn("cannot save the previous services after a failed change", "err", again)
	}
	if again := s.reconcile(ctx, scope{}); again != nil {
		s.cfg.Log.Warn("cannot restore the previous services after a failed change", "err", again)
	}
	return nil, err
}

// separate reports whether a name is that of a separate network.
func (s *Services) separate(network string) bool {
	net, _ := s.cfg.Host.Network(network)
	return net.Segment != 0
}

// checkTargets returns an error if a new service can never reach a target, and warnings if it cannot do so now.
func (s *Services) checkTargets(added api.PortService) (warnings []string, err error) {
	exposed := s.cfg.Host.View().Default.Addresses
	if len(exposed) == 0 && !s.separate(added.Network) {
		return nil, api.Invalid("this host has no address on the network, which services need: 'weave expose' first")
	}
	shown := s.ListServices()
	answers := func(text string) bool { // at any of its addresses
		return slices.ContainsFunc(shown, func(t api.ServiceTarget) bool { return t.Target == text && t.State == stateUp })
	}
	warnings = s.nameConflicts(added.Name)
	silent := ""
	for _, t := range shown {
		if (t.Kind == kindImport) != added.Imported() || t.At != atOf(added) || t.Proto != added.Proto {
			continue
		}
		to, err := netip.ParseAddrPort(t.Address)
		switch {
		case err != nil && t.Kind == kindExport && t.Network == "" && len(s.cfg.Networks()) > 0:
			warnings = append(warnings, fmt.Sprintf("target %s has no address now; check its name, and give --network if it will be in a separate network", t.Target))
		case err != nil:
			warnings = append(warnings, fmt.Sprintf("target %s has no address now; check its name", t.Target))
		case t.Kind == kindExport && !s.separate(added.Network) && !s.cfg.Locator.Reachable(to.Addr()):
			return nil, api.Invalid(fmt.Sprintf("target %s is in no subnet that this host is in: %s first", t.Target, s.cfg.Locator.ExposeAdvice(to.Addr())))
		case t.State == stateDown && !answers(t.Target) && t.Target != silent:
			silent = t.Target
			warnings = append(warnings, downWarning(t))
		}
	}
	return warnings, nil
}

// reconcile probes the targets in scope, then updates the forwarded ports and registered names.
func (s *Services) reconcile(ctx context.Context, sc scope) error {
	if err := s.joinNetworks(ctx, sc.only); err != nil {
		return err
	}
	states := s.survey(ctx, s.saved.List, sc)
	room := 2 * len(s.saved.List) // two families
	shown, forwarded, named := make([]api.ServiceTarget, 0, room), make([]wiring.HostPort, 0, room), make([]namedAddress, 0, room)
	exposed := s.cfg.Host.View().Default.Addresses
	for i, service := range s.saved.List {
		cross := s.cfg.MixFamilies || service.ProxyProtocol // such a port is always relayed
		shown = append(shown, showTargets(service, states[i], cross)...)
		ports, names := forwardingsOf(service, usable(states[i]), exposed, cross)
		for _, f := range ports {
			implied6 := !service.Addr.IsValid() && f.At.Addr() == netip.IPv6Unspecified() // the host's firewall decides, as for Docker's ports
			forwarded = append(forwarded, wiring.HostPort{Forwarding: f, ProxyProtocol: service.ProxyProtocol, Relayed: implied6})
		}
		named = append(named, names...)
	}
	s.explain(ctx, shown)
	s.shown.Store(&shown)
	s.barred = map[string]bool{}
	for _, t := range shown {
		if t.Spare && t.Reason != "" {
			s.barred[t.Address] = true
		}
	}
	var err error
	if s.unsure || !slices.EqualFunc(forwarded, s.saved.Forwarded, sameForwarding) {
		if err = s.cfg.Stack.Forward(forwarded); err != nil {
			forwarded = nil // the state is unknown now
		}
		s.unsure = err != nil
		s.saved.Forwarded = forwarded
		err = errors.Join(err, s.save())
	}
	return errors.Join(err, s.setNames(ctx, named))
}

func sameForwarding(a, b wiring.HostPort) bool {
	return a.Proto == b.Proto && a.At == b.At && a.ProxyProtocol == b.ProxyProtocol && a.Relayed == b.Relayed && slices.Equal(a.Targets, b.Targets)
}

// setNames registers exactly these names for imported services.
func (s *Services) setNames(ctx context.Context, want []namedAddress) error {
	if s.cfg.Names == nil {
		return nil
	}
	wanted, had := make(map[namedAddress]bool, len(want)), make(map[namedAddress]bool, len(s.named))
	for i := range want {
		want[i].name = dns.Canonical(s.cfg.Domain.Qualify(want[i].name))
		wanted[want[i]] = true
	}
	for _, one := range s.named {
		if had[one] = true; wanted[one] {
			continue
		}
		if err := s.cfg.Names.Unregister(ctx, serviceOwner, one.name, one.addr); err != nil {
			return err
		}
	}
	var added []dns.Record
	for _, one := range want {
		if !had[one] {
			had[one] = true
			added = append(added, dns.Record{Name: one.name, OwnerID: serviceOwner, Addr: one.addr})
		}
	}
	if err := s.cfg.Names.Add(ctx, added); err != nil {
		return err
	}
	s.named = want
	return nil
}

// nameConflicts warns if an imported service's name also belongs to other owners. A lookup then returns any of them.
func (s *Services) nameConflicts(name string) []string {
	if name == "" || s.cfg.Names == nil {
		return nil
	}
	var v4, v6 []string
	for _, r := range s.cfg.Names.Lookup(name) {
		switch {
		case r.OwnerID == serviceOwner:
		case r.Addr.Is4():
			v4 = append(v4, r.Addr.String())
		default:
			v6 = append(v6, r.Addr.String())
		}
	}
	if len(v4) == 0 {
		v4 = v6
	}
	if len(v4) == 0 {
		return nil
	}
	slices.Sort(v4)
	return []string{fmt.Sprintf("%s is the name of %s too, and containers find either: 'weave service remove %[1]s', and import it under another name, if that is not intended",
		name, strings.Join(slices.Compact(v4), ", "))}
}
