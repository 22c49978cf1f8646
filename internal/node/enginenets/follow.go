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
	Foreign bool // another host made it, and nobody here has asked for it
}

const (
	// syncInterval is how often notes are compared although nothing was told.
	syncInterval = time.Minute
	// syncPatience bounds one comparison.
	syncPatience = 20 * time.Second
	// afresh is the pause after a failure.
	afresh = 2 * time.Second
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
	for _, c := range n.cfg.Catalogue.List() {
		common[c.ID] = c
	}
	var errs []error
	met := map[string]bool{} // of the catalogue
	for _, net := range there {
		if net.Name == n.cfg.Local {
			n.note(net, Common{})
			continue
		}
		id, err := n.meet(ctx, net, common)
		met[id] = true
		errs = append(errs, err)
	}
	n.forgetBut(there)
	if n.cfg.Local != "" && !n.hidden(n.cfg.Local, others) && !slices.ContainsFunc(there, func(net runtime.Network) bool { return net.Name == n.cfg.Local }) {
		local := runtime.Network{Name: n.cfg.Local, Subnets: []runtime.NetworkSubnet{{Prefix: n.cfg.Default}}, Options: map[string]string{OptionShared: "true"}}
		_, err := n.make(ctx, Common{Network: local})
		errs = append(errs, err)
	}
	for _, id := range slices.Sorted(maps.Keys(common)) {
		if c := common[id]; !met[id] && c.Fault == "" && !c.Swarm && !n.hidden(c.Name, others) {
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

// meet finds the counterpart of one of the engine's networks, or makes it. Where it was removed elsewhere the engine loses it too.
func (n *Nets) meet(ctx context.Context, net runtime.Network, common map[string]Common) (id string, err error) {
	k, ok := n.lookup(net.ID)
	if c, there := common[k.Common]; there {
		if w, won := winner(c, common); won && sameSubnets(w.Network, net) { // both were made while their hosts did not hear of each other
			c = w
		}
		n.note(net, c)
		return c.ID, nil
	}
	if ok && k.Common != "" {
		used, err := n.cfg.Engine.NetworkUsed(ctx, net.ID)
		if err != nil {
			return "", err
		}
		if !used {
			n.cfg.Log.Info("a network was removed on another host", "network", net.Name)
			return "", n.remove(ctx, net.ID)
		}
		// Containers of this host know it by its id, though none of them runs: so it comes back everywhere.
	}
	wanted := net
	if n.chose(net) {
		wanted.Subnets = nil
	}
	c, err := n.cfg.Catalogue.Create(ctx, wanted)
	if err != nil {
		n.cfg.Log.Warn("a network cannot be on all hosts", "network", net.Name, "err", err)
		n.note(net, Common{Fault: "the network " + net.Name + " cannot be on all hosts: " + err.Error()})
		return "", nil
	}
	if !sameSubnets(c.Network, net) { // it has the name of one that is older than this host's knowledge
		return "", n.remove(ctx, net.ID)
	}
	common[c.ID] = c
	n.note(net, c)
	return c.ID, nil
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

// chose tells whether the subnet was our choice, so that the catalogue's would do as well.
func (n *Nets) chose(net runtime.Network) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(net.Subnets) == 1 && n.chosen[net.Subnets[0].Prefix] && n.exists(net.Name)
}

func (n *Nets) exists(name string) bool {
	return slices.ContainsFunc(n.cfg.Catalogue.List(), func(c Common) bool { return c.Name == name })
}

func sameSubnets(a, b runtime.Network) bool {
	return slices.EqualFunc(a.Subnets, b.Subnets, func(x, y runtime.NetworkSubnet) bool { return x.Prefix == y.Prefix })
}

// make has the engine know a network of the catalogue.
func (n *Nets) make(ctx context.Context, c Common) (id string, err error) {
	n.making.Store(true)
	defer n.making.Store(false)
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

// sameTime is how long a network may take that another host has just made.
const sameTime = time.Second

// Same finds a network that another host has made, for a client that asks to create the same one. It returns the engine's id the first
// time only: from then on the network is there like any other. It returns "" if there is none, or a different one.
func (n *Nets) Same(ctx context.Context, name, driver string, subnets []string) string {
	wanted := func(c Common) bool {
		return c.Name == name && c.Fault == "" && !slices.ContainsFunc(subnets, func(text string) bool {
			return !slices.ContainsFunc(c.Subnets, func(s runtime.NetworkSubnet) bool { return s.Prefix.String() == text })
		})
	}
	if !slices.Contains(n.cfg.Drivers, driver) || !slices.ContainsFunc(n.cfg.Catalogue.List(), wanted) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, sameTime)
	defer cancel()
	look := time.NewTicker(awaitPoll)
	defer look.Stop()
	for {
		if id, there := n.adopt(name); there {
			return id
		}
		n.Poke()
		select {
		case <-ctx.Done():
			return ""
		case <-look.C:
		}
	}
}

// Provide makes a network on all hosts for a client that creates it, or joins the one that has its name, and returns the engine's id. That
// is "" where the engine has a network of that name, of which it has its own word to say.
func (n *Nets) Provide(ctx context.Context, net runtime.Network) (id string, err error) {
	n.comparing.Lock()
	defer n.comparing.Unlock()
	there, err := n.cfg.Engine.Networks(ctx, "")
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(there, func(o runtime.Network) bool { return o.Name == net.Name }) {
		id, _ = n.adopt(net.Name)
		return id, nil
	}
	joins := n.exists(net.Name)
	c, err := n.cfg.Catalogue.Create(ctx, net)
	if err != nil {
		return "", err
	}
	if id, err = n.make(ctx, c); err != nil {
		if !joins {
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTime)
			defer cancel()
			err = errors.Join(err, n.cfg.Catalogue.Remove(undo, c.ID))
		}
		return "", err
	}
	n.adopt(net.Name)
	return id, nil
}

// adopt makes a network this host's own; the id is "" if it was already.
func (n *Nets) adopt(name string) (id string, there bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, k := range n.known {
		if k.Name != name {
			continue
		}
		if !k.Foreign {
			return "", true
		}
		k.Foreign = false
		n.known[id] = k
		return id, true
	}
	return "", false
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
	k := known{Name: net.Name, Common: c.ID, Segment: c.Segment, Ours: slices.Contains(n.cfg.Drivers, net.IPAM), Fault: c.Fault}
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

// forgetBut forgets networks that the engine does not have any more.
func (n *Nets) forgetBut(there []runtime.Network) {
	n.mu.Lock()
	all := slices.Collect(maps.Keys(n.known))
	n.mu.Unlock()
	for _, id := range all {
		if !slices.ContainsFunc(there, func(net runtime.Network) bool { return net.ID == id }) {
			n.forget(id)
		}
	}
}
