package containers

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	networkloop "weave.example/weave/internal/node/networks"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// withdrawnPrefix begins the keys of withdrawals in the state file. OWNER/SEGMENT follows it.
const withdrawnPrefix = "withdrawn/"

// A withdrawal records an interface that weave has taken from a running container. It is saved as JSON. It ends with the namespace, when
// the engine releases the endpoint, or when the namespace is attached again.
type withdrawal struct {
	Boot    string
	Key     string `json:",omitempty"` // set if its container became known later
	Since   time.Time
	Port    ports.Port
	Network string // its name
	Reason  string
	Reset   bool   // a reset has caused it
	Record  record // the container's; made up for a plain namespace
}

func withdrawalKey(owner string, segment uint16) string {
	return fmt.Sprintf("%s%s/%d", withdrawnPrefix, owner, segment)
}

func (w *withdrawal) key() string {
	return cmp.Or(w.Key, withdrawalKey(w.Port.OwnerID(), w.Port.Segment))
}

// loadWithdrawals reads the withdrawals of this boot.
func (cs *Containers) loadWithdrawals() {
	store.Load(cs.Store, withdrawnPrefix, func(_ string, w withdrawal) bool {
		if w.Boot != BootID() {
			return false
		}
		cs.cutOff.withdrawn.Store(w.key(), &w)
		return true
	})
}

// withdrawals returns the withdrawals that match.
func (cs *Containers) withdrawals(match func(*withdrawal) bool) (list []*withdrawal) {
	for _, value := range cs.cutOff.withdrawn.Range {
		if w := value.(*withdrawal); match(w) {
			list = append(list, w)
		}
	}
	return list
}

// endWithdrawals deletes the withdrawals that match.
func (cs *Containers) endWithdrawals(match func(*withdrawal) bool) {
	for _, w := range cs.withdrawals(match) {
		if cs.cutOff.withdrawn.CompareAndDelete(w.key(), w) {
			cs.Store.Keep(store.Save{Key: w.key()})
		}
	}
}

// lasts reports whether the namespace of a withdrawal still exists.
func (cs *Containers) lasts(w *withdrawal) bool {
	if w.Port.Starting() && w.Port.Unplaced() {
		return time.Since(w.Since) < revealTimeout
	}
	t := w.Port.Target
	if w.Port.Endpoint.Driver == ports.Plugin && t.Kind == runtime.ByPID { // the process may be the plugin's, which ends early
		return !netlink.Deserted(t) && cmp.Or(cs.Ports.OwnerIn(t), w.Port.OwnerID()) == w.Port.OwnerID()
	}
	return cs.stillRunning(t)
}

// keptOff reports whether only Renew or the user may attach a namespace to the default network.
func (cs *Containers) keptOff(t runtime.Target) bool {
	return slices.ContainsFunc(cs.withdrawals(cs.ofNamespace(t, 0)), func(w *withdrawal) bool { return !w.Reset || w.Port.Endpoint.ID != "" })
}

// ofEndpoint matches the withdrawal of a driver's endpoint.
func ofEndpoint(id string) func(*withdrawal) bool {
	return func(w *withdrawal) bool { return id != "" && w.Port.Endpoint.ID == id }
}

// ofNamespace matches the withdrawal of a namespace from a segment.
func (cs *Containers) ofNamespace(t runtime.Target, segment uint16) func(*withdrawal) bool {
	return func(w *withdrawal) bool { return w.Port.Target.ID == t.ID && w.Port.Segment == segment && cs.lasts(w) }
}

// Withdrawn reports whether weave has taken the interface of an endpoint, and shows that as a problem.
func (cs *Containers) Withdrawn(endpoint string) bool {
	return len(cs.withdrawals(ofEndpoint(endpoint))) > 0
}

// holdTimeout limits holdBriefly.
const holdTimeout = 250 * time.Millisecond

// holdBriefly is Hold for a host that is joining. It gives up, because the holder may wait for an address that comes only after the join.
func (cs *Containers) holdBriefly(ctx context.Context, id string) (release func(), held bool) {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	release, err := cs.Hold(ctx, id)
	return release, err == nil
}

// Withdraw removes an owner's interface in a segment with its names and addresses, and reports that as a problem.
func (cs *Containers) Withdraw(ctx context.Context, owner string, segment uint16, reason string) (err error) {
	if p, found := cs.Ports.Endpoint(owner); found { // its container may have become known since the caller listed it
		owner = p.OwnerID()
	}
	if release, held := cs.holdBriefly(ctx, owner); held {
		defer release()
	}
	for _, p := range cs.Ports.Of(owner) {
		if p.Segment == segment {
			err = errors.Join(err, cs.withdraw(ctx, p, reason))
		}
	}
	return err
}

func (cs *Containers) withdraw(ctx context.Context, p ports.Port, reason string) error {
	owner := p.OwnerID()
	if id := cs.catalogueID(p.Endpoint); id != "" {
		if err := networkloop.Abandon(cs.Store, id); err != nil {
			return err
		}
	}
	w := cs.withdrawalOf(ctx, p, reason)
	text, _ := json.Marshal(w) // cannot fail with these types
	if err := cs.Store.Put(w.key(), text); err != nil {
		return err
	}
	cs.cutOff.withdrawn.Store(w.key(), w)
	if err := cs.removePort(ctx, p); err != nil {
		cs.endWithdrawals(func(other *withdrawal) bool { return other == w })
		return fmt.Errorf("remove the interface of %s: %w", w.Record.Name, err)
	}
	for _, id := range cs.sharing(owner) {
		cs.Names.UnregisterNames(ctx, id, p.Addresses)
		cs.forgetAddresses(id, func(a netip.Prefix) bool { return slices.Contains(p.Addresses, a) })
	}
	if p.Segment == 0 {
		cs.Addresses.GiveBack(ctx, owner, p.Addresses)
	}
	return errors.Join(cs.released(ctx, p, false), cs.Subnets.Free(ctx, p.Endpoint.Addresses...))
}

func (cs *Containers) removePort(ctx context.Context, p ports.Port) error {
	if p.Endpoint.ID == "" {
		return cs.Ports.Detach(ctx, p.Target, p.Segment, nil)
	}
	_, err := cs.Ports.Release(ctx, p.Endpoint.ID)
	return err
}

// withdrawalOf describes a port that is about to be removed.
func (cs *Containers) withdrawalOf(ctx context.Context, p ports.Port, reason string) *withdrawal {
	r, recorded := cs.recordOf(p.OwnerID())
	if !recorded {
		r = cs.inferRecord(ctx, p)
	}
	r.Name = cmp.Or(r.Name, p.Target.Text)
	network := cmp.Or(cs.networkOf(p.Segment, p.Endpoint).Name, cs.networkName(p.Segment))
	return &withdrawal{Boot: BootID(), Since: time.Now(), Port: p, Network: network, Reason: reason, Record: r}
}

// inferRecord returns the record that would attach a plain namespace as it is.
func (cs *Containers) inferRecord(ctx context.Context, p ports.Port) record {
	r := record{MAC: p.MAC, MTU: p.MTU, NoMulticastRoute: !p.MulticastRoute, WithoutDNS: !p.Intercepted}
	held, _ := cs.holdings(ctx) // without them, all addresses count as chosen
	for _, a := range runtime.Remove(p.Addresses, cs.Cfg.Addresses.Beside(p.Addresses)) {
		spec := api.AddressSpec{Prefix: a}
		for _, h := range held {
			if h.OwnerID == p.OwnerID() && h.CIDR == a && !h.Chosen {
				spec = api.AddressSpec{Allocate: true, Prefix: a.Masked()}
			}
		}
		if spec.Allocate && spec.Prefix == cs.Cfg.Addresses.DefaultSubnet { // which may change
			spec.Prefix = netip.Prefix{}
		}
		r.add([]api.AddressSpec{spec}, cs.Names.At(p.OwnerID(), a.Addr()))
	}
	return r
}

// sharing returns the recorded containers in an owner's namespace.
func (cs *Containers) sharing(owner string) []string {
	return slices.DeleteFunc(cs.recordedIDs(), func(id string) bool {
		r, _ := cs.recordOf(id)
		return r.Owner != owner
	})
}

// forgetAddresses keeps a container from returning to the addresses that match. It still asks for those that its user has chosen.
func (cs *Containers) forgetAddresses(id string, match func(netip.Prefix) bool) {
	r, recorded := cs.recordOf(id)
	if !recorded {
		return
	}
	r.Had = slices.DeleteFunc(r.Had, match)
	for i, at := range r.Places {
		if at.Got.IsValid() && match(at.Got) {
			r.Places[i].Got = netip.Prefix{}
		}
	}
	cs.saveRecord(id, r)
}

// Renew attaches a withdrawn owner again, and returns its first address. It refuses if an engine or the user has chosen the addresses.
func (cs *Containers) Renew(ctx context.Context, owner string, segment uint16) (netip.Prefix, error) {
	release, err := cs.Hold(ctx, owner)
	if err != nil {
		return netip.Prefix{}, err
	}
	defer release()
	list := cs.awaitIdentified(ctx, func(w *withdrawal) bool {
		return (w.key() == withdrawalKey(owner, segment) || w.Port.Endpoint.ID == owner) && cs.lasts(w)
	})
	if len(list) == 0 {
		return netip.Prefix{}, api.Invalid("it has stopped, or is attached already")
	}
	w := list[0]
	if w.Port.Endpoint.ID != "" || segment != 0 || w.Record.Places.Chosen() {
		return netip.Prefix{}, api.Invalid(cs.remedy(w))
	}
	p := location{target: w.Port.Target, owner: owner, nameOwner: owner}
	r, recorded := cs.recordOf(owner)
	if recorded {
		p.container = cs.containerOf(ctx, owner, r)
	} else {
		r = w.Record
		r.Places = slices.Clone(r.Places)
	}
	if err := cs.join(ctx, p, &r); err != nil {
		return netip.Prefix{}, fmt.Errorf("%w; correct that, and %s", err, cs.remedy(w))
	}
	for _, id := range cs.sharing(owner) {
		if other, _ := cs.recordOf(id); id != owner && len(other.Places) > 0 {
			p.nameOwner = id
			p.container = cs.containerOf(ctx, id, other)
			if p.container.Running {
				err = errors.Join(err, cs.join(ctx, p, &other))
			}
		}
	}
	return r.Places[0].Got, err
}

// containerOf describes a recorded container as its engine does. If that does not answer, the container is assumed to run.
func (cs *Containers) containerOf(ctx context.Context, id string, r record) *runtime.Container {
	if e := cs.Engine(r.Engine); e != nil {
		if c, err := e.inspect(ctx, id); err == nil {
			return &c
		}
	}
	return &runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Running: true}
}

func (cs *Containers) describeWithdrawn(w *withdrawal) string {
	return fmt.Sprintf("the container %s is cut off from the network %s, because %s; %s", w.Record.Name, w.Network, w.Reason, cs.remedy(w))
}

// remedy tells the user how to end a withdrawal.
func (cs *Containers) remedy(w *withdrawal) string {
	r := w.Record
	e := w.Port.Endpoint
	r.Engine = engineFor(r, e)
	fixed := slices.Contains(r.Fixed, w.Port.Segment)
	repeats := fixed || e.Driver != ports.Plugin && e.OwnsAddresses // a restart asks for the same address
	switch {
	case w.Port.Starting():
		return "its engine is still starting it, and 'weave status' then says what to do"
	case e.ID == "" && w.Port.Segment != 0:
		return fmt.Sprintf("run 'weave attach --network %d ADDRESS/LENGTH %s' with a free address", w.Port.Segment, r.Name)
	case e.ID == "" && r.Places.Chosen():
		return fmt.Sprintf("run 'weave attach ADDRESS/LENGTH %s' with a free address", r.Name)
	case e.ID == "" && r.Engine == "":
		return "run 'weave attach " + r.Name + "'"
	case e.ID == "" || cs.hasNetwork(w) && (!repeats || w.Reset && !cs.addressTaken(w)):
		return "run " + cs.restartCommand(r.Engine, r.Name)
	case fixed && cs.hasNetwork(w):
		return replaceFixed(r.Name) + textSharedNames
	case downCommand(r) != "":
		return "run '" + downCommand(r) + "'" + textSharedNames
	}
	return "remove " + r.Name + " and that network" + textSharedNames
}

// textSharedNames follows the advice to remove a container. Its successor may answer requests that are meant for the network's containers.
const textSharedNames = "; containers that are created anew share their names with those of other hosts"

// replaceFixed is the remedy for a container whose fixed address is in use. A restart would fail and leave it stopped.
func replaceFixed(name string) string {
	return "remove " + name + ", and create it again with another address"
}

// addressTaken reports whether an interface on any host has an address of a withdrawal.
func (cs *Containers) addressTaken(w *withdrawal) bool {
	had := addrsOf(w.Port.Addresses)
	for _, entry := range cs.Directory().Entries {
		for _, i := range entry.Interfaces {
			if entry.ID != w.Port.OwnerID() && slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return slices.Contains(had, p.Addr()) }) {
				return true
			}
		}
	}
	return false
}

// hasNetwork reports whether containers can still start in the engine's network of a withdrawn endpoint.
func (cs *Containers) hasNetwork(w *withdrawal) bool {
	all := cs.Catalogue.List()
	subnet := cs.Cfg.Addresses.DefaultSubnet
	if n := all.Find(w.Network); n != nil {
		subnet = n.Subnet
	} else if w.Network != networks.Default { // after a reset its engine creates it again, unless another has the subnet
		return w.Reset && !slices.ContainsFunc(all, func(n networks.Network) bool {
			return n.Segment != 0 && slices.ContainsFunc(w.Port.Addresses, n.Subnet.Overlaps)
		})
	}
	return runtime.InSubnet(w.Port.Addresses, subnet).IsValid()
}
