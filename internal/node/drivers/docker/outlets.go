package docker

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

const (
	// outletsPrefix begins the keys of the outlets that have IPv6 from weave, so that a new daemon keeps their rules. The path of the
	// namespace follows it.
	outletsPrefix = "docker/outlets/"
	// keyBindsAll is set while docker_gwbridge publishes ports at all addresses by default. After a boot Docker starts containers before
	// it answers requests.
	keyBindsAll = "docker/binds-all"
	// usualMTU is that of docker_gwbridge.
	usualMTU = 1500
)

// outlets fits the ways out of Docker's containers to their networks, see netlink.FitOutlet. Docker replaces an outlet when its container
// joins or leaves a bridge.
type outlets struct {
	part *Part

	mu  sync.Mutex
	all map[string]*outlet // by the path of the namespace

	problems sync.Map // a text by that path
}

// An outlet is what is known about one container's way out. Its exported fields are saved.
type outlet struct {
	Ports    []runtime.PublishedPort
	Address6 netip.Addr

	name   string   // of the container; "" until Docker has described it
	order  []string // the IDs of its endpoints, the preferred one first
	target runtime.Target
	clamp  int // the MTU that the host enforces until the outlet is fitted, or 0
}

// openOutlets restores the outlets whose namespaces still exist. It must be called before the host's rules are written.
func openOutlets(d *Part) *outlets {
	s := &outlets{part: d, all: map[string]*outlet{}}
	if d.Bridge == nil {
		return s
	}
	store.Load(d.Store, outletsPrefix, func(sandbox string, o outlet) bool {
		_, err := d.Ports.Resolve(sandbox)
		if err == nil {
			s.all[sandbox] = &o
		}
		return err == nil
	})
	if len(s.all) > 0 {
		_ = s.pass() // each container's next update repeats it
	}
	return s
}

// noteNetworks learns where Docker publishes the ports that name no address.
func (s *outlets) noteNetworks(all []runtime.EngineNetwork) {
	bindsAll := slices.ContainsFunc(all, func(n runtime.EngineNetwork) bool {
		return n.Name == runtime.GatewayBridge && n.Options["com.docker.network.bridge.host_binding_ipv4"] == ""
	})
	save := store.Save{Key: keyBindsAll}
	if bindsAll {
		save.Value = []byte{1}
	}
	if _, was := s.part.Store.Get(keyBindsAll); was != bindsAll {
		s.part.Store.Keep(save)
	}
}

// expect records the ports that a starting container asks for. They count until Docker tells which it has got.
func (s *outlets) expect(sandbox string, asked []runtime.PublishedPort) {
	_, bindsAll := s.part.Store.Get(keyBindsAll)
	for i, p := range asked {
		if !p.Host.IsValid() && !bindsAll {
			asked[i].HostPort = 0
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[sandbox] == nil {
		s.all[sandbox] = &outlet{Ports: asked}
	}
	if _, err := s.part.Ports.Resolve(sandbox); err != nil { // this is dockerd's last call before the program starts, see setClamp
		s.fit(sandbox, s.members()[sandbox])
	}
}

// describe updates a running container's outlet from Docker's description.
func (s *outlets) describe(c runtime.Container) {
	var sandbox string
	var order []string
	for _, e := range s.part.searchOrder(c.Endpoints) {
		if p, ok := s.part.joined(e.ID); ok {
			sandbox = p.Endpoint.Sandbox
			order = append(order, e.ID)
		}
	}
	if sandbox == "" || s.part.Bridge == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	o := cmp.Or(s.all[sandbox], &outlet{})
	o.name = c.Name
	o.Ports = c.Ports
	o.order = order
	s.all[sandbox] = o
	s.fit(sandbox, s.members()[sandbox])
}

// update fits an outlet after its container has joined or left a network.
func (s *outlets) update(sandbox string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[sandbox] != nil {
		s.fit(sandbox, s.members()[sandbox])
	}
}

// repair fits the outlets that have a problem, and forgets those whose containers have left unnoticed.
func (s *outlets) repair() {
	s.mu.Lock()
	defer s.mu.Unlock()
	members := s.members()
	for sandbox := range s.all {
		if _, failed := s.problems.Load(sandbox); failed || len(members[sandbox]) == 0 {
			s.fit(sandbox, members[sandbox])
		}
	}
}

// abandon takes weave's rules and IPv6 from all outlets.
func (s *outlets) abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for sandbox := range s.all {
		s.fit(sandbox, nil)
	}
}

// members returns the driver's ports by the path of their namespace.
func (s *outlets) members() map[string][]ports.Port {
	all := map[string][]ports.Port{}
	for _, p := range s.part.Ports.Endpoints() {
		if p.Endpoint.Driver == ports.Docker && !p.Unwired {
			all[p.Endpoint.Sandbox] = append(all[p.Endpoint.Sandbox], p)
		}
	}
	return all
}

// fit brings an outlet in line with the ports of its container. Without ports it forgets the outlet. The caller holds s.mu.
func (s *outlets) fit(sandbox string, members []ports.Port) {
	o := s.all[sandbox]
	if t, err := s.part.Ports.Resolve(sandbox); err == nil {
		o.target = t
	} else if len(members) > 0 { // the daemon may not see Docker's mounts
		o.target = members[0].Namespace()
	}
	pass := func(a netip.Addr) error { return s.setAddress(sandbox, a) }
	want := s.wanted(o, members)
	err := netlink.ErrNoTarget // before Docker 28 the namespace comes late
	if !o.target.ID.IsZero() {
		err = s.part.Bridge.FitDockerOutlet(o.target, want, pass)
	}
	late := errors.Is(err, netlink.ErrNoTarget)
	if len(members) == 0 || late {
		err = pass(netip.Addr{})
	}
	if err := errors.Join(err, s.setClamp(o, want, late)); err != nil {
		text := fmt.Sprintf("the way out of the container %s is incomplete: %s", cmp.Or(o.name, "that is starting"), strings.ReplaceAll(err.Error(), "\n", "; "))
		if _, known := s.problems.Swap(sandbox, text); !known {
			s.part.Log.Warn(text)
		}
		return
	}
	s.problems.Delete(sandbox)
	if len(members) == 0 {
		delete(s.all, sandbox)
	}
}

// wanted returns what the networks of these ports ask of an outlet.
func (s *outlets) wanted(o *outlet, members []ports.Port) runtime.Outlet {
	network := func(p ports.Port) string { return s.part.Networks.NameOf(p.Segment) }
	rank := func(p ports.Port) uint { return uint(slices.Index(o.order, p.Endpoint.ID)) } // a new one is last
	slices.SortFunc(members, func(a, b ports.Port) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(network(a), network(b)))
	})
	want := runtime.Outlet{Ports: o.Ports}
	for _, p := range members {
		addresses := ports.Addrs(p.Endpoint.Addresses)
		if s.part.Networks.Of(p.Segment, p.Endpoint).Internal {
			want.Others = append(want.Others, addresses...)
			continue
		}
		want.Addresses = append(want.Addresses, addresses...)
		want.LimitMTU(p.MTU)
	}
	return want
}

// setAddress records an outlet's IPv6 address, and writes the host's rules for it. The caller holds s.mu.
func (s *outlets) setAddress(sandbox string, a netip.Addr) error {
	o := s.all[sandbox]
	had := o.Address6
	o.Address6 = a
	switch {
	case a.IsValid():
		s.part.Store.KeepJSON(outletsPrefix+sandbox, o)
	case had.IsValid():
		s.part.Store.Keep(store.Save{Key: outletsPrefix + sandbox})
	default:
		return nil
	}
	return s.pass()
}

// setClamp makes the host enforce the MTU of an outlet while its namespace is late. The program starts before such an outlet is fitted, and
// its first connections would announce too large an MSS for good. The outlet's address is not known yet, so the clamp applies to all outlets.
// The caller holds s.mu.
func (s *outlets) setClamp(o *outlet, want runtime.Outlet, late bool) error {
	had := o.clamp
	o.clamp = 0
	if late && len(want.Addresses) > 0 {
		want.LimitMTU(s.part.Bridge.UplinkMTU())
		if want.MTU < usualMTU {
			o.clamp = want.MTU
		}
	}
	if o.clamp == had {
		return nil
	}
	return s.pass()
}

// pass writes the host's rules for all outlets with IPv6 or a clamp. The caller holds s.mu.
func (s *outlets) pass() error {
	var list []runtime.Forwarding
	var lowest runtime.Outlet
	on := false
	for _, sandbox := range slices.Sorted(maps.Keys(s.all)) {
		o := s.all[sandbox]
		lowest.LimitMTU(o.clamp)
		if o.Address6.IsValid() {
			on = true
			list = append(list, runtime.GatewayForwardings(o.Address6, o.Ports)...)
		}
	}
	return s.part.Bridge.PassGateway(on, list, lowest.MTU)
}

// needed reports whether a container is in a network of the driver that is not internal.
func (s *outlets) needed() bool {
	return slices.ContainsFunc(s.part.Ports.Endpoints(), func(p ports.Port) bool {
		return p.Endpoint.Driver == ports.Docker && !p.Unwired && !s.part.Networks.Of(p.Segment, p.Endpoint).Internal
	})
}

// incomplete describes the outlets that could not be fitted.
func (s *outlets) incomplete() (texts []string) {
	for _, text := range s.problems.Range {
		texts = append(texts, text.(string))
	}
	slices.Sort(texts)
	return texts
}
