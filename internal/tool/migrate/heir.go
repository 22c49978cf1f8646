package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// RunNode is node.Run with the part that the host's phase calls for.
func RunNode(ctx context.Context, cfg config.Config) error {
	j, err := readJournal(cfg.Paths.State)
	switch {
	case err != nil: // launch has made sure that Weave Net does not run
		read := func() error {
			_, err := readJournal(cfg.Paths.State)
			return err
		}
		_ = failure.Try(ctx, cfg.Log, read, "weave runs without what it was to take over from Weave Net")
	case j.Phase == bridging:
		cfg.SharesBridge = true
		return node.RunWith(ctx, cfg, &gateway{journal: j})
	case j.Phase == moving, j.Phase == moved:
		cfg.Addresses.Init.Provisional, cfg.Addresses.GatewayPort = true, j.Snapshot.gatewayPort()
		return runHeir(ctx, cfg, j, importContainers)
	}
	return node.Run(ctx, cfg)
}

// An importer records the containers behind the stations. It reports those that it cannot record to heir.failed.
type importer func(ctx context.Context, h *heir, p node.Parts, all stations) error

// An heir is the node.Guest of a host that has left Weave Net.
type heir struct {
	*journal
	imports    bool // this run imports the snapshot
	containers importer
}

func runHeir(ctx context.Context, cfg config.Config, j *journal, containers importer) (err error) {
	h := &heir{journal: j, imports: j.Phase == moving && !j.Imported, containers: containers}
	if h.imports {
		if cfg.Addresses.Init.Import, err = j.Snapshot.ring(); err != nil {
			return err
		}
	}
	return node.RunWith(ctx, cfg, h)
}

func (*heir) Describe(*api.Description) {}

func (h *heir) AddNames(ctx context.Context, p node.Parts) error {
	if p.Names == nil {
		return nil
	}
	if err := p.Names.Unregister(ctx, api.Extern, "", noticeAddr); err != nil || !h.imports { // of a return that has failed
		return err
	}
	var records []dns.Record
	for _, e := range h.Snapshot.Names {
		records = append(records, dns.Record{Name: e.Name, OwnerID: e.Owner, Addr: e.Addr})
	}
	if p.Names.Add(ctx, slices.Clone(records)) != nil { // one bad name fails all
		for _, r := range records {
			h.failed("the name "+r.Name, p.Names.Add(ctx, []dns.Record{r}))
		}
	}
	return nil
}

func (h *heir) AddInterfaces(ctx context.Context, p node.Parts) error {
	if !h.imports {
		return nil
	}
	all, err := findStations()
	if err != nil {
		return err
	}
	defer all.close()
	h.failed("an interface", all.fit(p.Cfg.MTU))
	for _, at := range placesOf(h.Snapshot.exposed(all), nil, p.Cfg.Addresses) {
		h.failed("the host's address "+at.Got.String(), h.expose(ctx, p, at))
	}
	if err := h.containers(ctx, h, p, all); err != nil {
		return err
	}
	for _, a := range h.Snapshot.Allocations { // that scripts have made
		if p.Addresses != nil && !a.anonymous() && !runtime.IsEngineID(a.Owner) && a.Owner != access.OwnerID && a.Owner != lentOwner {
			h.failed("the address "+a.Address.String(), p.Addresses.Claim(ctx, a.Owner, a.Address, true))
		}
	}
	if err := errors.Join(ctx.Err(), p.Store.Update(nil)); err != nil {
		return err
	}
	h.Imported = true
	return h.enter(moving)
}

// failed notes that something could not be imported, unless err is nil.
func (h *heir) failed(what string, err error) {
	if err != nil {
		h.Failures = append(h.Failures, fmt.Sprintf("cannot take over %s: %v", what, err))
	}
}

// expose imports an address of the bridge.
func (h *heir) expose(ctx context.Context, p node.Parts, at inventory.Place) error {
	if p.Addresses != nil {
		if err := p.Addresses.ClaimFor(ctx, access.OwnerID, at.Got, true, true); err != nil {
			return err
		}
	}
	req := api.ExposeRequest{Addresses: []api.AddressSpec{at.AddressSpec}, WithoutMasquerade: !slices.Contains(h.Snapshot.Masqueraded, at.Got.Masked())}
	for _, e := range h.Snapshot.Names {
		if e.Owner == access.OwnerID && e.Addr == at.Got.Addr() && p.Names.Check([]string{e.Name}) == nil {
			req.Names = append(req.Names, e.Name)
		}
	}
	_, err := p.Exposure.Expose(ctx, req)
	return err
}

// placesOf returns requests that lead to the addresses. Weave Net does not record how it was asked. An address counts as allocated if
// it is in the range, alone in its subnet, and not among those asked for.
func placesOf(addresses []netip.Prefix, asked []api.AddressSpec, cfg config.AddressConfig) (places inventory.Places) {
	for _, p := range addresses {
		spec := api.AddressSpec{Prefix: p}
		alone := !slices.ContainsFunc(addresses, func(o netip.Prefix) bool { return o != p && p.Contains(o.Addr()) })
		if alone && cfg.Range.Contains(p.Addr()) && !p.IsSingleIP() && !slices.Contains(asked, spec) {
			if spec = (api.AddressSpec{Allocate: true}); p.Masked() != cfg.DefaultSubnet {
				spec.Prefix = p.Masked()
			}
		}
		places = append(places, inventory.Place{AddressSpec: spec, Got: p})
	}
	return places
}

// eagerTime is how long a host that has moved without a gateway dials its peers every second, because they are about to follow.
const eagerTime = 10 * time.Minute

func (h *heir) Run(ctx context.Context, p node.Parts) error {
	var loops sync.WaitGroup
	defer loops.Wait()
	if h.Gateway.known() {
		loops.Go(func() { h.followGateway(ctx, p) })
	} else if h.imports {
		loops.Go(func() { h.dialEagerly(ctx, p) })
	}
	if p.Addresses != nil && p.Cfg.Addresses.Init.Provisional && wait.Until(ctx, time.Second, func() bool { return !fileutil.Exists(h.path) }) {
		_ = p.Addresses.Send(ctx, ipam.Commit{}) // fails only when ctx ends
	}
	return nil
}

// dialEagerly dials the targets for eagerTime, while a host of Weave Net is missing.
func (h *heir) dialEagerly(ctx context.Context, p node.Parts) {
	ctx, cancel := context.WithTimeout(ctx, eagerTime)
	defer cancel()
	for expected := h.Snapshot.hosts(); wait.Sleep(ctx, time.Second); {
		v := p.Mesh.View.Load()
		if slices.ContainsFunc(expected, func(o hostAt) bool { return peerOf(v, o) == nil }) {
			_ = p.Mesh.Submit(ctx, peer.Connect{Targets: v.Targets}) // fails only when ctx ends
		}
	}
}

// followGateway announces the stations once they can reach Weave Net, and forgets the gateway's port when that host has moved too.
func (h *heir) followGateway(ctx context.Context, p node.Parts) {
	soon, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	gateway := h.Gateway
	if wait.Until(soon, 5*time.Millisecond, func() bool {
		v := p.Mesh.View.Load()
		for _, other := range v.Peers {
			if gateway.Name == "" && int(other.Port) == h.Snapshot.gatewayPort() { // it was found among the targets
				gateway.Name = other.Name.String()
			}
		}
		return peerOf(v, gateway) != nil
	}) {
		all, _ := findStations() // without announcements, the containers' next frames teach the switches
		all.announce(ctx)
		all.close()
	}
	if wait.Until(ctx, time.Second, func() bool { // the gateway has moved too
		g := peerOf(p.Mesh.View.Load(), gateway)
		return g != nil && int(g.Port) != h.Snapshot.gatewayPort()
	}) {
		_ = p.Mesh.Submit(ctx, peer.Forget{Targets: []string{h.Snapshot.gatewayAt(h.Gateway)}}) // fails only when ctx ends
	}
}

// peerOf returns a host if it is reachable, or nil.
func peerOf(v *peer.View, h hostAt) *peer.PeerView {
	name, _ := peer.ParseName(h.Name) // no peer has the zero name
	return v.Peer(name)
}
