package enginenets

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/node/queue"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// Catalogue is what all hosts agree on about networks.
type Catalogue interface {
	// Create makes a network everywhere, or joins the one that has its name. What n leaves out is chosen.
	Create(ctx context.Context, n runtime.Network) (Common, error)
	Remove(ctx context.Context, id string) error
	List() []Common
	// SetUse says how many containers this host has in a network.
	SetUse(id string, containers int)
	// Places is where subnets are taken from that nobody asked for, and how long their prefixes are.
	Places() (pool netip.Prefix, bits int)
	// Watch returns a channel that is poked when List has changed.
	Watch() (changed <-chan struct{}, stop func())
}

// Common is a network that is the same on all hosts. Its ID is the catalogue's.
type Common struct {
	runtime.Network
	Segment uint16
	Fault   string // why it is not to be used; "" = it is fine
	Loses   bool   // the fault is an older network with its name or subnet
	Swarm   bool   // it is a swarm's, whose nodes get it from its managers
}

// Engine is who has networks of its own.
type Engine interface {
	// Networks lists those of a driver, or for "" of all.
	Networks(ctx context.Context, driver string) ([]runtime.Network, error)
	CreateNetwork(ctx context.Context, n runtime.Network) (id string, err error)
	RemoveNetwork(ctx context.Context, id string) error
	// NetworkUsed tells whether a container is in a network, or will be when it starts.
	NetworkUsed(ctx context.Context, id string) (bool, error)
}

// known is one of the engine's networks with its counterpart in the catalogue.
type known struct {
	Name    string
	Common  string // id
	Segment uint16
	Options runtime.NetworkOptions
	Ours    bool // we give out its addresses
	Fault   string
	Chosen  bool `json:",omitempty"` // it was created here, and its user named no subnet
	Foreign bool // another host made it, and nobody here has asked for it
}

const (
	// syncInterval is how often notes are compared although nothing was told.
	syncInterval = time.Minute
	// syncPatience bounds one comparison.
	syncPatience = 20 * time.Second
	// afresh is the pause after a failure.
	afresh = 2 * time.Second
	// deleteTime is how long dockerd may take from no longer listing a network to calling DeleteNetwork.
	deleteTime = 10 * time.Second
)

// Poke has notes compared soon.
func (n *Nets) Poke() { queue.Wake(n.poke) }

// Follow keeps the engine's networks and the catalogue alike until ctx ends.
func (n *Nets) Follow(ctx context.Context) error {
	changed, stop := n.cfg.Catalogue.Watch()
	defer stop()
	next := time.NewTimer(0)
	defer next.Stop()
	var first sync.Once
	failing := false
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-n.poke:
		case <-next.C:
		}
		err := n.Sync(ctx)
		switch {
		case ctx.Err() != nil:
		case err == nil:
			first.Do(func() { close(n.Synced) })
			next.Reset(syncInterval)
		default:
			if !failing {
				n.cfg.Log.Warn("Docker's networks and those of other hosts may differ; trying again and again", "err", err)
			}
			next.Reset(afresh)
		}
		failing = err != nil
	}
}

// Sync compares notes once.
func (n *Nets) Sync(ctx context.Context) error {
	n.comparing.Lock()
	defer n.comparing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, syncPatience)
	defer cancel()
	all, err := n.cfg.Engine.Networks(ctx, "")
	if err != nil {
		return err
	}
	if err := n.makeGateway(ctx, all); err != nil { // Docker makes one that will do as a rule
		n.cfg.Log.Info("Docker chooses the subnet of its gateway for containers", "err", err)
	}
	var there []runtime.Network
	others := map[string]string{} // drivers of networks that are not ours, by name
	for _, net := range all {
		if slices.Contains(n.cfg.Drivers, net.Driver) {
			there = append(there, net)
		} else {
			others[net.Name] = net.Driver
		}
	}
	common := map[string]Common{}
	var subnets []netip.Prefix
	pool, _ := n.cfg.Catalogue.Places()
	for _, c := range n.cfg.Catalogue.List() {
		if common[c.ID] = c; c.Segment != 0 && !pool.Overlaps(c.Subnets[0].Prefix) {
			subnets = append(subnets, c.Subnets[0].Prefix)
		}
	}
	if err := n.cfg.SetAside(subnets); err != nil {
		n.cfg.Log.Warn("Docker may choose subnets that other hosts use", "err", err)
	}
	var errs []error
	has := map[string]bool{} // names that the engine still has
	for _, net := range there {
		if net.Name == n.cfg.Local {
			n.note(net, Common{})
			continue
		}
		removed, err := n.meet(ctx, net, common)
		has[net.Name] = has[net.Name] || !removed
		errs = append(errs, err)
	}
	for _, name := range n.forgetBut(there) {
		has[name] = true
	}
	if n.cfg.Local != "" && !n.hidden(n.cfg.Local, others) && !slices.ContainsFunc(there, func(net runtime.Network) bool { return net.Name == n.cfg.Local }) {
		local := runtime.Network{Name: n.cfg.Local, Subnets: []runtime.NetworkSubnet{{Prefix: n.cfg.Default}}, Options: map[string]string{OptionShared: "true"}}
		_, err := n.make(ctx, Common{Network: local})
		errs = append(errs, err)
	}
	for _, c := range n.cfg.Catalogue.List() {
		if !has[c.Name] && c.Fault == "" && !c.Swarm && !n.hidden(c.Name, others) {
			_, err := n.make(ctx, c)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// hidden tells of a network that this host cannot have, as the engine has another one of that name. n.comparing is held.
func (n *Nets) hidden(name string, others map[string]string) bool {
	driver, yes := others[name]
	if yes && !n.hides[name] {
		n.cfg.Log.Warn("containers of this host cannot be in a network of others: Docker has its own one of that name; remove that to have the common one",
			"network", name, "driver", driver)
	}
	n.hides[name] = yes
	return yes
}

// makeGateway makes docker_gwbridge as Docker would (moby/moby, libnetwork), with another subnet.
func (n *Nets) makeGateway(ctx context.Context, there []runtime.Network) error {
	const name = "docker_gwbridge"
	const bridge = "com.docker.network.bridge."
	if slices.ContainsFunc(there, func(net runtime.Network) bool { return net.Name == name }) || n.cfg.Overlap(Gateway) != "" {
		return nil
	}
	_, err := n.cfg.Engine.CreateNetwork(ctx, runtime.Network{
		Name: name, Driver: "bridge", Subnets: []runtime.NetworkSubnet{{Prefix: Gateway}},
		Options: map[string]string{bridge + "name": name, bridge + "enable_icc": "false", bridge + "enable_ip_masquerade": "true"},
	})
	return err
}

// meet finds the catalogue's counterpart of one of the engine's networks, or makes it. It removes the engine's network if that was removed
// elsewhere, or has to be made anew.
func (n *Nets) meet(ctx context.Context, net runtime.Network, common map[string]Common) (removed bool, err error) {
	k, _ := n.lookup(net.ID)
	if n.isDeleted(net.ID) {
		return false, nil
	}
	c, there := common[k.Common]
	if w, won := winner(c, common); won && sameSubnets(w.Network, net) { // both were made while their hosts did not hear of each other
		c = w
	}
	if there && !(c.Loses && k.Chosen) {
		n.note(net, c)
		return false, nil
	}
	used, err := n.cfg.Engine.NetworkUsed(ctx, net.ID)
	switch {
	case err != nil:
		return false, err
	case there && (used || n.cfg.Catalogue.Remove(ctx, c.ID) != nil): // it cannot move to another subnet
		n.note(net, c)
		return false, nil
	case !there && k.Common != "" && !used: // otherwise stopped containers know its id, and it comes back everywhere
		if err = n.remove(ctx, net.ID); err == nil {
			n.cfg.Log.Info("a network was removed on another host", "network", net.Name)
		}
		return err == nil, err
	}
	return n.publish(ctx, net, used)
}

// publish enters one of the engine's networks in the catalogue. used says that it has containers, so that it cannot be replaced.
func (n *Nets) publish(ctx context.Context, net runtime.Network, used bool) (removed bool, err error) {
	joins := n.exists(net.Name)
	c, err := n.cfg.Catalogue.Create(ctx, net)
	if elsewhere := net; err != nil && !used && n.chose(net) {
		elsewhere.Subnets = nil
		c, err = n.cfg.Catalogue.Create(ctx, elsewhere)
	}
	if err != nil {
		fault := "the network " + net.Name + " cannot be on all hosts: " + err.Error()
		if k, _ := n.lookup(net.ID); k.Fault != fault {
			n.cfg.Log.Warn(fault)
		}
		n.note(net, Common{Fault: fault})
		return false, nil
	}
	// Docker's own allocator would give out the addresses that it has given out on the first host.
	if !sameSubnets(c.Network, net) || joins && !used && !slices.Contains(n.cfg.Drivers, net.IPAM) {
		n.cfg.Log.Info("a network is made anew to agree with other hosts", "network", net.Name, "subnet", c.Subnets[0].Prefix)
		err = n.remove(ctx, net.ID)
		return err == nil, err
	}
	if n.note(net, c); n.isDeleted(net.ID) {
		_ = n.cfg.Catalogue.Remove(ctx, c.ID) // DeleteNetwork may have done it
	}
	return false, nil
}

func (n *Nets) isDeleted(id string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.deleted[id]
}

// winner is the network that counts in place of one with a fault: it has the same name.
func winner(c Common, common map[string]Common) (Common, bool) {
	if c.Fault == "" {
		return c, false
	}
	for _, o := range common {
		if o.Name == c.Name && o.Fault == "" {
			return o, true
		}
	}
	return c, false
}

// chose reports whether weave or Docker chose a network's subnet, so that another would do as well. Docker does not say so: its choice is one of
// its default pools, shown with a gateway.
func (n *Nets) chose(net runtime.Network) bool {
	if len(net.Subnets) != 1 || len(net.Reserved) > 0 {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s := net.Subnets[0]
	of := func(pool string, bits int) bool {
		return s.Prefix.Bits() == bits && netip.MustParsePrefix(pool).Overlaps(s.Prefix)
	}
	return n.known[net.ID].Chosen || n.chosen[s.Prefix] ||
		net.IPAM == "default" && s.Gateway == s.Prefix.Addr().Next() && !s.Range.IsValid() && (of("172.16.0.0/12", 16) || of("192.168.0.0/16", 20))
}

func (n *Nets) exists(name string) bool {
	return slices.ContainsFunc(n.cfg.Catalogue.List(), func(c Common) bool { return c.Name == name })
}

func sameSubnets(a, b runtime.Network) bool {
	return slices.EqualFunc(a.Subnets, b.Subnets, func(x, y runtime.NetworkSubnet) bool { return x.Prefix == y.Prefix })
}

// make has the engine know a network of the catalogue.
func (n *Nets) make(ctx context.Context, c Common) (id string, err error) {
	n.making.Store(&c.Subnets[0].Prefix)
	defer n.making.Store(nil)
	net := c.Network
	net.Driver, net.IPAM = n.cfg.Drivers[0], n.cfg.Drivers[0]
	if id, err = n.cfg.Engine.CreateNetwork(ctx, net); err != nil {
		return "", err
	}
	net.ID = id
	n.note(net, c)
	n.mu.Lock()
	defer n.mu.Unlock()
	k := n.known[id]
	k.Foreign = c.ID != ""
	n.known[id] = k
	return id, nil
}

// remove takes a network from the engine only.
func (n *Nets) remove(ctx context.Context, id string) error {
	n.mu.Lock()
	n.removing[id] = true
	n.mu.Unlock()
	err := n.cfg.Engine.RemoveNetwork(ctx, id)
	n.mu.Lock()
	delete(n.removing, id)
	n.mu.Unlock()
	if err == nil {
		n.forget(id)
	}
	return err
}

// Withdraw takes from the engine what nobody uses there: it waits long for a driver that is not there. The next daemon brings it back,
// with another id; containers that do not run know theirs, so that these count.
func (n *Nets) Withdraw(ctx context.Context) {
	n.mu.Lock()
	all := maps.Clone(n.known)
	n.mu.Unlock()
	for id, k := range all {
		used, err := n.cfg.Engine.NetworkUsed(ctx, id)
		if used || err != nil || k.Common == "" && k.Name != n.cfg.Local {
			continue
		}
		if err := n.remove(ctx, id); err != nil {
			n.cfg.Log.Warn("Docker keeps a network whose driver ends", "network", k.Name, "err", err)
		}
	}
}

// Left tells whether the engine has networks of ours, as after Withdraw.
func (n *Nets) Left() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.known) > 0
}

// note remembers what a network of the engine is.
func (n *Nets) note(net runtime.Network, c Common) {
	k := known{Name: net.Name, Common: c.ID, Segment: c.Segment, Ours: slices.Contains(n.cfg.Drivers, net.IPAM), Fault: c.Fault, Chosen: n.chose(net)}
	k.Options, _ = runtime.ParseNetworkOptions(net.Options, net.IPv6) // the previous release accepted any value
	n.mu.Lock()
	had, ok := n.known[net.ID]
	k.Foreign = had.Foreign
	n.known[net.ID] = k
	for _, s := range net.Subnets {
		delete(n.chosen, s.Prefix)
	}
	n.mu.Unlock()
	if !ok || had != k {
		n.cfg.Store.KeepJSON(networkPrefix+net.ID, k)
		n.ReportUse()
	}
}

func (n *Nets) forget(id string) {
	n.mu.Lock()
	delete(n.known, id)
	n.mu.Unlock()
	n.cfg.Store.Keep(store.Save{Key: networkPrefix + id})
}

// forgetBut forgets networks that the engine does not list any more. It keeps those that DeleteNetwork may still come for, and returns their
// names. n.comparing is held.
func (n *Nets) forgetBut(there []runtime.Network) (leaving []string) {
	gone := func(id string, _ bool) bool {
		return !slices.ContainsFunc(there, func(net runtime.Network) bool { return net.ID == id })
	}
	n.mu.Lock()
	maps.DeleteFunc(n.deleted, gone)
	all := maps.Clone(n.known)
	n.mu.Unlock()
	was := n.unlisted
	n.unlisted = map[string]time.Time{}
	for id, k := range all {
		since, seen := was[id]
		switch {
		case !gone(id, true):
			continue
		case was == nil || k.Common == "" || seen && time.Since(since) >= deleteTime: // at the first look it went while no daemon ran
			n.forget(id)
			continue
		case !seen:
			since = time.Now()
			time.AfterFunc(deleteTime, n.Poke)
		}
		n.unlisted[id], leaving = since, append(leaving, k.Name)
	}
	return leaving
}
