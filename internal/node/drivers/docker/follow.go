package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Engine manages the networks of a container engine.
type Engine interface {
	// Networks lists the networks of a driver, or all networks if driver is "".
	Networks(ctx context.Context, driver string) ([]runtime.EngineNetwork, error)
	CreateNetwork(ctx context.Context, n runtime.EngineNetwork) (id string, err error)
	RemoveNetwork(ctx context.Context, id string) error
	// NetworkUsed reports whether any container, running or stopped, is in a network.
	NetworkUsed(ctx context.Context, id string) (bool, error)
	// NetworkUsers returns the names of a network's containers.
	NetworkUsers(ctx context.Context, id string) ([]string, error)
	Allocator(ctx context.Context) (runtime.Allocator, error)
}

// known links one of the engine's networks to its counterpart in the catalogue. It is saved as JSON.
type known struct {
	Name    string
	Listed  string `json:"Common"` // its ID in the catalogue
	Segment uint16
	Options runtime.NetworkOptions
	Ours    bool // weave allocates its addresses
	Fault   string
	Chosen  bool `json:",omitempty"` // it was created on this host without a subnet
	Leaving bool `json:",omitempty"` // weave has begun to remove it from the engine

	Imported netip.Prefix `json:",omitzero"` // its subnet, if it stems from Import

	outOfRange string // see Nets.outOfRange
}

const (
	// syncInterval is the time between syncs if nothing triggers one.
	syncInterval = time.Minute
	// syncTimeout limits one sync.
	syncTimeout = 20 * time.Second
	// syncPoll is the polling interval of syncUntil.
	syncPoll = 10 * time.Millisecond
	// retryDelay is the pause after a failed sync.
	retryDelay = 2 * time.Second
	// deleteGrace is how long dockerd may take to call DeleteNetwork after it stops listing a network.
	deleteGrace = 10 * time.Second
)

// The texts of Sync's failures.
const (
	textSync   = "cannot synchronise Docker's networks with other hosts, so a network may be missing here or there"
	textAside  = "cannot reserve the subnets of other hosts' networks, so Docker may choose overlapping ones"
	textShadow = "a local Docker network has the name of a weave network, so this host's containers cannot join that one"
)

// Poke triggers a sync.
func (n *Nets) Poke() { queue.Wake(n.poke) }

// notice triggers a sync if an event of the engine may call for one.
func (n *Nets) notice(change runtime.Change) {
	switch change {
	case runtime.Watching:
		n.restarted.Store(true)
		n.Poke()
	case runtime.NetworksChanged:
		n.Poke()
	case runtime.Died, runtime.Removed:
		if len(n.misfits()) > 0 || change == runtime.Removed && n.awaitsRemovals() {
			n.Poke()
		}
	}
}

// syncUntil triggers syncs until done returns true or ctx ends.
func (n *Nets) syncUntil(ctx context.Context, done func() bool) error {
	for !done() {
		n.Poke()
		if !wait.Sleep(ctx, syncPoll) {
			return ctx.Err()
		}
	}
	return nil
}

// Follow keeps the engine's networks and the catalogue in sync until ctx ends.
func (n *Nets) Follow(ctx context.Context) error {
	changed, stop := n.cfg.Catalogue.Watch()
	defer stop()
	next := time.NewTimer(0)
	defer next.Stop()
	var first sync.Once
	var failing time.Time // since when all syncs have failed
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
			failing = time.Time{}
			failure.Note(n.cfg.Log, nil, textSync)
		case n.cfg.Reachable != nil && !n.cfg.Reachable():
			next.Reset(retryDelay)
			failing = time.Time{}
			n.endFailures()
		case failing.IsZero(): // a sync may cross a change in Docker, or its stop
			next.Reset(retryDelay)
			failing = time.Now()
			n.cfg.Log.Info("cannot synchronise Docker's networks with other hosts; retrying", "err", err)
		default:
			next.Reset(retryDelay)
			if time.Since(failing) >= retryDelay {
				failure.Note(n.cfg.Log, err, textSync)
			}
		}
	}
}

// endFailures ends the failures of Sync, which cannot tell whether they last.
func (n *Nets) endFailures() {
	n.syncing.Lock()
	defer n.syncing.Unlock()
	failure.Note(n.cfg.Log, nil, textSync)
	failure.Note(n.cfg.Log, nil, textAside)
	n.noteShadows(nil)
}

// Sync reconciles the engine's networks with the catalogue once.
func (n *Nets) Sync(ctx context.Context) error {
	n.syncing.Lock()
	defer n.syncing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	all, err := n.cfg.Engine.Networks(ctx, "")
	if err != nil {
		n.poolsRead = time.Time{} // dockerd may be restarting
		return err
	}
	n.reportLocals(all)
	if err := n.syncGateway(ctx, all); err != nil { // Docker's own choice usually works
		n.cfg.Log.Info("cannot create Docker's gateway network; Docker will choose its subnet", "err", err)
	}
	var there []runtime.EngineNetwork
	others := map[string]string{} // the drivers of all other networks, by network name
	for _, net := range all {
		if slices.Contains(n.cfg.Drivers, net.Driver) {
			there = append(there, net)
		} else {
			others[net.Name] = net.Driver
		}
	}
	n.first = n.unlisted == nil
	has := n.forgetUnlisted(ctx, there) // names that the engine still has, or that must stay free
	listed := map[string]networks.Network{}
	for _, c := range n.cfg.Catalogue.List() {
		listed[c.ID] = c
	}
	setAside := func() {
		if err := n.setAside(ctx, all); ctx.Err() == nil {
			failure.Note(n.cfg.Log, err, textAside)
		}
	}
	setAside()
	var errs []error
	for _, net := range there {
		if k, _ := n.lookup(net.ID); net.Name == networks.Default || k.Imported.IsValid() {
			removed, err := n.reconcileDefault(ctx, net)
			has[net.Name] = has[net.Name] || !removed
			errs = append(errs, err)
			continue
		}
		removed, err := n.reconcile(ctx, net, listed)
		has[net.Name] = has[net.Name] || !removed
		errs = append(errs, err)
	}
	if slices.ContainsFunc(n.cfg.Catalogue.List(), func(c networks.Network) bool { return listed[c.ID].ID == "" }) {
		setAside() // takeOver may free a new network's subnet in Docker's allocator
	}
	for _, s := range n.cfg.Store.List(askedPrefix) {
		if name := strings.TrimPrefix(s.Key, askedPrefix); !has[name] && !n.exists(name) {
			n.unask(name)
		}
	}
	shadows := map[string]string{}
	shadowed := func(name string) bool {
		driver, yes := others[name]
		if yes {
			shadows[name] = driver
		}
		return yes
	}
	if !shadowed(networks.Default) && !has[networks.Default] {
		_, err := n.createInEngine(ctx, networks.Network{Name: networks.Default, Subnet: n.cfg.Default, Options: map[string]string{runtime.OptionShared: "true"}})
		errs = append(errs, err)
	}
	for _, c := range n.cfg.Catalogue.List() {
		if !has[c.Name] && c.Fault == "" && !c.Swarm() && !shadowed(c.Name) {
			_, err := n.createInEngine(ctx, c)
			errs = append(errs, err)
		}
		errs = append(errs, n.takeOver(ctx, c))
	}
	n.noteShadows(shadows)
	n.noteLow()
	return errors.Join(errs...)
}

// noteShadows replaces the failures of the networks that one of another driver hides. drivers has that driver by their names. The caller
// holds n.syncing.
func (n *Nets) noteShadows(drivers map[string]string) {
	for name := range n.shadows {
		if _, lasts := drivers[name]; !lasts {
			failure.Note(n.cfg.Log, nil, textShadow, "network", name)
		}
	}
	for name, driver := range drivers {
		failure.Note(n.cfg.Log, fmt.Errorf("it has the driver %s; run 'docker network rm %s'", driver, name), textShadow, "network", name)
	}
	n.shadows = drivers
}

// reconcile finds or creates the catalogue's counterpart of one of the engine's networks. It removes the engine's network if no host
// wants it, or if it must be recreated.
func (n *Nets) reconcile(ctx context.Context, net runtime.EngineNetwork, listed map[string]networks.Network) (removed bool, err error) {
	k, _ := n.lookup(net.ID)
	if n.isDeleted(net.ID) {
		return false, nil
	}
	c, there := listed[k.Listed]
	for _, winner := range listed { // two hosts may have created the same network during a partition
		if c.Fault != "" && winner.Fault == "" && winner.Name == c.Name && sameSubnets(winner.ForEngine(), net) {
			c = winner
		}
	}
	if c.Removed && c.Use[n.cfg.Self] > 0 { // its remover had not heard of these containers
		if successor, err := n.cfg.Catalogue.Create(ctx, net); err == nil {
			c = successor
		}
	}
	if there && !(c.Winner != "" && k.Chosen) {
		n.record(net, c)
		return false, n.reportWish(ctx, net, c)
	}
	_, asked := n.asked(net.Name)
	abandoned := !there && addresses.Abandoned(n.cfg.Store, k.Listed)
	used, err := n.cfg.Engine.NetworkUsed(ctx, net.ID)
	switch {
	case err != nil:
		return false, err
	case there && (used || n.cfg.Catalogue.Remove(ctx, c.ID) != nil): // it cannot move to another subnet
		n.record(net, c)
		return false, nil
	case !there && k.Listed != "" && !used && (!asked || abandoned): // one that this host wants is published again
		if err = n.remove(ctx, net.ID); err == nil {
			n.cfg.Log.Info("a network was removed on another host", "network", net.Name)
		}
		return err == nil, err
	case abandoned:
		n.record(net, n.successor(net, k.Listed))
		return false, nil
	}
	return n.publish(ctx, net, used)
}

// successor returns the network that has taken the place of an abandoned one. If the engine's containers cannot start there, it returns the
// abandoned one with a fault.
func (n *Nets) successor(net runtime.EngineNetwork, abandoned string) networks.Network {
	if c := n.cfg.Catalogue.List().Find(net.Name); c != nil && sameSubnets(c.ForEngine(), net) {
		return *c
	}
	return networks.Network{ID: abandoned, Fault: addresses.AbandonedFault("docker", net.Name)}
}

// publish adds one of the engine's networks to the catalogue. If used is set, the network has containers and cannot be replaced.
func (n *Nets) publish(ctx context.Context, net runtime.EngineNetwork, used bool) (removed bool, err error) {
	joins := n.exists(net.Name)
	elsewhere := net
	if elsewhere.Subnets = nil; !joins && n.autoSubnet(net) && net.IPAM != "default" { // it keeps the size that the user asked for
		elsewhere.Subnets = []runtime.NetworkSubnet{{Prefix: netip.PrefixFrom(netip.IPv4Unspecified(), net.Subnets[0].Prefix.Bits())}}
	}
	tries := []runtime.EngineNetwork{net}
	switch {
	case used || !n.autoSubnet(net):
	case !joins && n.mustMove(net):
		tries = []runtime.EngineNetwork{elsewhere, net}
	default:
		tries = append(tries, elsewhere)
	}
	var c networks.Network
	for _, try := range tries {
		if c, err = n.cfg.Catalogue.Create(ctx, try); err == nil {
			break
		}
	}
	if err != nil {
		fault := "the network " + net.Name + " cannot be on all hosts: " + err.Error()
		if k, _ := n.lookup(net.ID); k.Fault != fault {
			n.cfg.Log.Warn(fault)
		}
		n.record(net, networks.Network{Fault: fault})
		return false, nil
	}
	if k, _ := n.lookup(net.ID); k.Listed == "" {
		n.ask(net)
	}
	// Docker's own allocator would repeat the addresses that it allocated on the first host.
	if !sameSubnets(c.ForEngine(), net) || joins && !used && !slices.Contains(n.cfg.Drivers, net.IPAM) {
		n.cfg.Log.Info("a network is recreated to match other hosts", "network", net.Name, "subnet", c.Subnet)
		if err = n.remove(ctx, net.ID); err == nil { // its client is about to start containers
			_, err = n.createInEngine(ctx, c)
		}
		return false, err
	}
	if n.record(net, c); n.isDeleted(net.ID) {
		_ = n.cfg.Catalogue.Remove(ctx, c.ID) // DeleteNetwork may have done it
	}
	return false, nil
}

func (n *Nets) isDeleted(id string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.deleted[id]
}

// autoSubnet reports whether weave or Docker chose a network's subnet, so that another subnet would do as well. Docker does not report
// that; its choice is recognised as a subnet of its pools that has a gateway.
func (n *Nets) autoSubnet(net runtime.EngineNetwork) bool {
	if len(net.Subnets) != 1 || len(net.Reserved) > 0 {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s := net.Subnets[0]
	has := func(p runtime.SubnetPool) bool { return s.Prefix.Bits() == p.Bits && p.Base.Overlaps(s.Prefix) }
	return n.known[net.ID].Chosen || n.chosen[s.Prefix] ||
		net.IPAM == "default" && s.Gateway == s.Prefix.Addr().Next() && !s.Range.IsValid() && slices.ContainsFunc(n.pools, has)
}

func (n *Nets) exists(name string) bool {
	return slices.ContainsFunc(n.cfg.Catalogue.List(), func(c networks.Network) bool { return c.Name == name })
}

func sameSubnets(a, b runtime.EngineNetwork) bool {
	return slices.EqualFunc(a.Subnets, b.Subnets, func(x, y runtime.NetworkSubnet) bool { return x.Prefix == y.Prefix })
}

// createInEngine creates a network of the catalogue in the engine. The copy keeps the labels that a client on this host has given it.
func (n *Nets) createInEngine(ctx context.Context, c networks.Network) (id string, err error) {
	net := c.ForEngine()
	if labels, _ := n.asked(c.Name); len(labels) > 0 {
		net.Labels = labels
	}
	n.creating.Store(&net.Subnets)
	defer n.creating.Store(nil)
	net.Driver, net.IPAM = n.cfg.Drivers[0], n.cfg.Drivers[0]
	if id, err = n.cfg.Engine.CreateNetwork(ctx, net); err != nil {
		return "", err
	}
	net.ID = id
	n.record(net, c)
	return id, nil
}

// isCreating reports whether createInEngine is creating a network with this subnet. The catalogue has accepted such a network.
func (n *Nets) isCreating(p netip.Prefix) bool {
	list := n.creating.Load()
	return list != nil && slices.ContainsFunc(*list, func(s runtime.NetworkSubnet) bool { return s.Prefix == p })
}

// remove removes a network from the engine, but not from the catalogue.
func (n *Nets) remove(ctx context.Context, id string) error {
	n.mu.Lock()
	n.removing[id] = true
	k, linked := n.known[id]
	if linked {
		k.Leaving = true
		n.known[id] = k
	}
	n.mu.Unlock()
	if linked { // or the next daemon might take the removal for a client's
		n.cfg.Store.KeepJSON(networkPrefix+id, k)
	}
	err := n.cfg.Engine.RemoveNetwork(ctx, id)
	n.mu.Lock()
	delete(n.removing, id)
	n.mu.Unlock()
	if err == nil {
		n.unlink(id)
	}
	return err
}

// Withdraw removes unused networks from the engine, which would otherwise wait long for the stopped driver. The next daemon recreates them
// with new IDs. Stopped containers refer to a network's ID, so they count as users.
func (n *Nets) Withdraw(ctx context.Context) {
	n.stopping.Store(true)
	n.syncing.Lock()
	if err := n.setAside(ctx, nil); err != nil {
		n.cfg.Log.Info("cannot remove the routes that keep Docker from other hosts' subnets", "err", err)
	}
	n.syncing.Unlock()
	n.mu.Lock()
	all := maps.Clone(n.known)
	n.mu.Unlock()
	for id, k := range all {
		used, err := n.cfg.Engine.NetworkUsed(ctx, id)
		if used || err != nil || k.Imported.IsValid() || k.Listed == "" && k.Name != networks.Default {
			continue
		}
		if err := n.remove(ctx, id); err != nil {
			n.cfg.Log.Warn("cannot remove a network from Docker; it stays there without its driver", "network", k.Name, "err", err)
		}
	}
}

// HasNetworks reports whether the engine still has networks of this driver, for example after Withdraw.
func (n *Nets) HasNetworks() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.known) > 0
}

// record saves the link between one of the engine's networks and its counterpart c.
func (n *Nets) record(net runtime.EngineNetwork, c networks.Network) {
	k := known{Name: net.Name, Listed: c.ID, Segment: c.Segment, Ours: slices.Contains(n.cfg.Drivers, net.IPAM), Fault: c.Fault, Chosen: n.autoSubnet(net)}
	k.Options, _ = runtime.ParseNetworkOptions(net.Options, net.IPv6) // an existing network may have any value
	k.outOfRange = n.outOfRange(net)
	n.mu.Lock()
	had, ok := n.known[net.ID]
	k.Imported = had.Imported
	n.known[net.ID] = k
	delete(n.created, net.ID)
	n.Alias(net.ID, k.Listed)
	for _, s := range net.Subnets {
		delete(n.chosen, s.Prefix)
	}
	n.mu.Unlock()
	if why := runtime.IgnoredOptions(net.Options, net.IPv6); len(why) > 0 && (!ok || n.first) { // once in each daemon
		n.cfg.Log.Warn("options of a network have no effect", "network", net.Name, "why", strings.Join(why, "; "))
	}
	if !ok || had != k {
		n.cfg.Store.KeepJSON(networkPrefix+net.ID, k)
		n.ReportUse()
	}
}

// unlink deletes what record has saved.
func (n *Nets) unlink(id string) {
	n.mu.Lock()
	delete(n.known, id)
	n.Alias(id, "")
	n.mu.Unlock()
	n.cfg.Store.Keep(store.Save{Key: networkPrefix + id})
}

// forgetUnlisted forgets the networks that the engine no longer lists. It keeps those for which DeleteNetwork may still be called. It
// returns their names, and those of the networks that a client may be replacing. The caller holds n.syncing.
func (n *Nets) forgetUnlisted(ctx context.Context, there []runtime.EngineNetwork) (leaving map[string]bool) {
	leaving = map[string]bool{}
	gone := func(id string, _ bool) bool {
		return !slices.ContainsFunc(there, func(net runtime.EngineNetwork) bool { return net.ID == id })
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
		case k.Leaving || seen && time.Since(since) >= deleteGrace:
			n.unlink(id)
			continue
		case k.Listed == "":
			n.forget(id)
			continue
		case n.first: // a client removed it while no daemon ran
			n.forget(id)
			_ = n.cfg.Catalogue.Remove(ctx, k.Listed) // it may stay for other hosts
			continue
		case !seen:
			since = time.Now()
			time.AfterFunc(deleteGrace, n.Poke)
		}
		n.unlisted[id] = since
		leaving[k.Name] = true
	}
	for name, at := range n.freed.Range {
		if time.Since(at.(time.Time)) < replaceTime {
			leaving[name.(string)] = true
		} else {
			n.freed.CompareAndDelete(name, at)
		}
	}
	return leaving
}
