package docker

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
)

const (
	// auditInterval is the longest time between two audits. They ask Docker only after a change, or about a container that seems cut off.
	auditInterval = 5 * time.Second
	// membershipsPrefix begins the keys of memberships in the state file. The container's ID follows it.
	membershipsPrefix = "docker/memberships/"
)

// An audit finds the running containers that lack a weave network, because Docker has forgotten it or has got no interface for it.
// It also finds those that still have a network which they have left.
type audit struct {
	due      chan struct{}
	stale    atomic.Bool                         // Docker's networks may have changed, or containers may have been removed
	running  sync.Map                            // a *runtime.Container by its ID
	refused  atomic.Bool                         // the driver has failed a call; Docker sends no event for a failed connect
	problems atomic.Pointer[map[string][]string] // by container name

	staleNames atomic.Pointer[map[string][]string] // see Part.staleNames
	unmet      atomic.Pointer[[]string]            // see Part.unmetOptions
	broken     atomic.Pointer[[]string]            // see Part.findBroken

	// Audit owns the following.
	networks []runtime.EngineNetwork
	saved    map[string]memberships // by container ID
}

// note records a container's latest description.
func (a *audit) note(c runtime.Container) {
	if c.Running {
		a.running.Store(c.ID, &c)
	} else {
		a.running.Delete(c.ID)
	}
	queue.Wake(a.due)
}

// expectChange makes the audit read Docker's networks again, once Docker has stored the driver's answer. It sends no event for that.
func (a *audit) expectChange() {
	time.AfterFunc(retryDelay, func() {
		a.stale.Store(true)
		queue.Wake(a.due)
	})
}

// Lacks describes the networks that running containers lack, with their repairs, by container name. The caller must not change the map.
func (d *Part) Lacks() map[string][]string {
	if all := d.audit.problems.Load(); all != nil {
		return *all
	}
	return nil
}

// Audit keeps the problems of containers without their networks up to date, until ctx ends.
func (d *Part) Audit(ctx context.Context) error {
	if d.engine == nil || d.Cfg.Rootless {
		return nil
	}
	d.audit.saved = map[string]memberships{}
	load(d.Store, membershipsPrefix, d.audit.saved)
	tick := time.NewTicker(auditInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.audit.due:
		case <-tick.C:
		}
		d.outlets.repair()
		if !d.engine.Connected() {
			d.audit.problems.Store(nil)
			d.audit.unmet.Store(nil)
			d.audit.broken.Store(nil)
			continue
		}
		if d.audit.stale.Swap(false) && d.refreshAudit(ctx) != nil {
			d.audit.stale.Store(true)
		}
		d.audit.unmet.Store(new(d.unmetOptions()))
		d.audit.broken.Store(new(d.findBroken()))
		d.audit.problems.Store(new(d.auditAll(ctx)))
		d.audit.staleNames.Store(new(d.staleNames()))
	}
}

// textDropsOutlets is the problem of Docker's effect on root's Podman.
const textDropsOutlets = "Podman's containers in weave's networks have no outbound traffic and no published ports, because the policy of iptables' " +
	"chain FORWARD is DROP, as Docker sets it; run 'iptables -A FORWARD -i " + runtime.OutletBridge + " -j ACCEPT' and " +
	"'iptables -A FORWARD -o " + runtime.OutletBridge + " -m conntrack --ctstate ESTABLISHED,RELATED,DNAT -j ACCEPT'"

// findBroken describes what does not work in Docker's networks, in the hosts files of its containers, or because of its firewall.
func (d *Part) findBroken() []string {
	problems := d.repairHosts()
	if d.Bridge != nil && d.Bridge.DropsOutlets() {
		problems = append(problems, textDropsOutlets)
	}
	for _, n := range d.audit.networks {
		if fault := n.Options[optionFault]; fault != "" {
			problems = append(problems, fmt.Sprintf("the swarm's network %s cannot be used: %s", n.Name, fault))
			d.audit.stale.Store(true) // a new leader may end it without an event
		}
		if n.Name == runtime.GatewayBridge && d.outlets.needed() {
			problems = append(problems, brokenGateway(n))
		}
	}
	slices.Sort(problems)
	return problems
}

// refreshAudit reads Docker's networks, and deletes the memberships of removed containers.
func (d *Part) refreshAudit(ctx context.Context) error {
	networks, err := d.client.Networks(ctx, "")
	if err != nil {
		return err
	}
	d.audit.networks = networks
	d.outlets.noteNetworks(networks)
	if len(d.audit.saved) == 0 {
		return nil
	}
	all, err := d.client.All(ctx)
	if err != nil {
		return err
	}
	removed := maps.Clone(d.audit.saved)
	for _, c := range all {
		delete(removed, c.ID)
	}
	for id := range removed {
		delete(d.audit.saved, id)
		d.Store.Keep(store.Save{Key: membershipsPrefix + id})
	}
	return nil
}

// auditAll returns the problems of all running containers, and removes the interfaces of networks that they have left. It inspects each
// suspect again, which waits for a stop or a disconnection that is under way.
func (d *Part) auditAll(ctx context.Context) map[string][]string {
	problems := map[string][]string{}
	refused := d.audit.refused.Swap(false)
	networks := slices.DeleteFunc(slices.Clone(d.audit.networks), func(n runtime.EngineNetwork) bool { return !d.drives(n) })
	for id, noted := range d.audit.running.Range {
		was := *noted.(*runtime.Container)
		held := d.Ports.Of(was.ID) // before the inspection, which then is newer than all of them
		if len(d.auditOne(was, networks))+len(unlisted(was, held)) == 0 && !refused {
			continue
		}
		c, err := d.client.Inspect(ctx, was.ID)
		if err == nil && c.Running && d.audit.running.CompareAndSwap(id, noted, &c) { // otherwise an event causes another audit
			for _, e := range unlisted(c, held) {
				d.releaseDeleted(ctx, e)
			}
			problems[c.Name] = d.auditOne(c, networks)
		}
	}
	return problems
}

// unlisted returns those endpoints of a container's ports that Docker does not list for it. If Docker disconnects a container while the
// daemon starts, a stand-in gets the calls, and the repair of the interfaces may put one back.
func unlisted(c runtime.Container, held []ports.Port) (list []ports.Endpoint) {
	for _, p := range held {
		listed := slices.ContainsFunc(c.Endpoints, func(e runtime.Endpoint) bool { return e.ID == p.Endpoint.ID })
		if p.Leased() && !listed {
			list = append(list, p.Endpoint)
		}
	}
	return list
}

// drives reports whether this daemon is the driver of one of Docker's networks.
func (d *Part) drives(n runtime.EngineNetwork) bool {
	if nets := d.nets.Load(); nets != nil && slices.Contains(d.Cfg.Plugin.Drivers, n.Driver) {
		return true
	}
	return d.Catalogue.List().Find(n.ID) != nil // of a swarm
}

// auditOne updates a running container's memberships in weave's networks, and returns its problems.
func (d *Part) auditOne(c runtime.Container, networks []runtime.EngineNetwork) (problems []string) {
	was := d.audit.saved[c.ID]
	now := memberships{}
	maps.Copy(now, was)
	now.update(c, networks, d.Records.Had(c.ID), d.major.Load() >= 29)
	for _, n := range networks {
		switch e, listed := endpointIn(c, n.Name); {
		case !listed && now.lost(n.Name):
			problems = append(problems, notConnected(c.Name, n.Name, now[n.Name].Aliases, "Docker no longer lists for it"))
		case listed && e.ID == "":
			problems = append(problems, notConnected(c.Name, n.Name, e.Aliases, "Docker could not connect and will need for its next start"))
		case listed && !d.handedOver(e.ID) && !d.Withdrawals.Withdrawn(e.ID):
			problems = append(problems, fmt.Sprintf("the container %s has no interface in its network %s; run 'docker restart %[1]s'", c.Name, n.Name))
		}
	}
	if len(now) > 0 && !reflect.DeepEqual(was, now) {
		d.audit.saved[c.ID] = now
		d.Store.KeepJSON(membershipsPrefix+c.ID, now)
	}
	return problems
}

// handedOver reports whether an endpoint has an interface, and Docker has taken it.
func (d *Part) handedOver(endpoint string) bool {
	p, known := d.Ports.Endpoint(endpoint)
	return known && !p.Unwired && (!p.Unplaced() || p.FreeEnd() == "")
}
