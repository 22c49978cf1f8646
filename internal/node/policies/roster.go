package policies

import (
	"context"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/left"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// A Roster describes all that this host has on networks, as endpoints of the policy. It implements Endpoints.
type Roster struct {
	Ports     *ports.Ports
	Records   *inventory.Records
	Residents *inventory.Residents
	Names     *names.Server // nil if names are not served
	// NamesOf returns the DNS names that a container gets when it starts.
	NamesOf func(runtime.Container) []string
	// StateOf returns the policy.Profile.State of an owner or a container.
	StateOf func(id string) string
}

// Count returns how many containers and namespaces are attached.
func (r *Roster) Count() int { return r.Ports.Count() }

// Endpoints returns the attached containers and namespaces, and the host if it has an address.
func (r *Roster) Endpoints() (all []policy.Endpoint) {
	seen := map[string]bool{}
	for _, p := range r.Ports.All() {
		if id := p.OwnerID(); !seen[id] {
			seen[id] = true
			all = append(all, r.Endpoint(id))
		}
	}
	if host := r.host(); len(host.Addrs) > 0 {
		all = append(all, host)
	}
	return all
}

// Endpoint returns the endpoint of an owner ID. It has no addresses if the owner is not attached.
func (r *Roster) Endpoint(id string) policy.Endpoint {
	if id == api.HostOwner {
		return r.host()
	}
	e := policy.Endpoint{ID: id}
	list := r.Ports.Of(id)
	if len(list) == 0 {
		return e
	}
	for _, p := range list {
		one := policy.Interface(p.Segment, runtime.LinkLocal(p.MAC), p.Addresses)
		one.Allowed = p.Allowed
		e = e.With(one)
	}
	e.Profile = r.profile(id)
	return r.withMembers(called(e, r.containerOf(list[0]), r.Names.Of(id)), r.beside(list[0]), nil)
}

// profile describes an owner or a container, without its ID.
func (r *Roster) profile(id string) policy.Profile {
	c, _ := r.Residents.Get(id)
	return policy.Profile{State: r.StateOf(id), Image: c.Image, Ports: c.Exposed, Started: c.Started}
}

// Members returns an owner's container, and the others that run in its namespace. Only their IDs, names and labels are certain to be set.
func (r *Roster) Members(ownerID string) (all []runtime.Container) {
	list := r.Ports.Of(ownerID)
	if len(list) == 0 {
		return nil
	}
	all = append(all, r.containerOf(list[0]))
	for _, m := range r.beside(list[0]) {
		all = append(all, m.Container)
	}
	return all
}

// Stopped returns the containers that may start in an owner's namespace without notice. Some may run already.
func (r *Roster) Stopped(ownerID string) (all []filter.Container) {
	owner := runtime.Container{ID: ownerID, Name: r.Records.NameOf(ownerID)}
	if c := r.Records.Preview(ownerID); c != nil {
		owner = *c
	}
	for _, c := range r.Residents.Joiners(owner) {
		one := called(policy.Endpoint{}, c, r.Names.Spellings(r.Names.Qualify(r.NamesOf(c))))
		all = append(all, filter.Container{Names: one.Names, Labels: one.Labels})
	}
	return all
}

// Recorded returns the claims for a label of the containers that have a record.
func (r *Roster) Recorded(label string) (all []filter.Claim) {
	for _, id := range r.Records.IDs() {
		c := r.Records.Container(id)
		e := filter.Endpoint{Names: []string{c.Name}, Labels: c.Labels}
		if claim := e.Claim(label); claim.Value != "" {
			all = append(all, claim)
		}
	}
	return all
}

// Attachments returns an owner's interfaces, each with its namespace if that is known.
func (r *Roster) Attachments(ownerID string) (all []runtime.Attachment) {
	for _, p := range r.Ports.Of(ownerID) {
		p.Target = p.Namespace()
		all = append(all, p.Attachment)
	}
	return all
}

// Fence replaces the fence of a namespace.
func (r *Roster) Fence(ctx context.Context, a runtime.Attachment, f runtime.Fence) error {
	return r.Ports.Fence(ctx, a, f)
}

// beside returns the containers that run beside a port's owner.
func (r *Roster) beside(p ports.Port) []left.Resident {
	if p.Endpoint.ID == p.OwnerID() { // one of them is about to become the owner
		return nil
	}
	return r.Residents.Beside(p.OwnerID())
}

// withMembers returns an owner's endpoint with the names and labels of the other containers in its namespace. coming has further names by
// their IDs. Where labels disagree, the endpoint's own are those of the owner.
func (r *Roster) withMembers(e policy.Endpoint, others []left.Resident, coming map[string][]string) policy.Endpoint {
	if len(others) == 0 {
		return e
	}
	owner, _ := r.Residents.Get(e.ID)
	e.Containers = []policy.Container{{Names: e.Names, Labels: e.Labels, Pod: owner.Infra}}
	unknown := e.Labels[filter.UnknownLabel]
	for _, m := range others {
		one := called(policy.Endpoint{}, m.Container, append(r.Names.Of(m.ID), coming[m.ID]...))
		e = e.With(one)
		profile := r.profile(m.ID)
		profile.ID = m.ID
		e.Containers = append(e.Containers, policy.Container{Names: one.Names, Labels: one.Labels, Pod: m.Infra, Profile: profile})
		unknown += " " + one.Labels[filter.UnknownLabel]
	}
	if doubts := strings.Fields(unknown); len(doubts) > 0 {
		e.Labels = filter.Doubted(e.Labels, doubts...)
	}
	return e
}

func (r *Roster) host() policy.Endpoint {
	e := policy.Endpoint{ID: api.HostOwner, Names: r.Names.Of(api.HostOwner), Labels: map[string]string{filter.HostLabel: "true"}}
	separate := false
	for _, i := range r.Records.Host() {
		e = e.With(policy.Interface(i.Segment, runtime.LinkLocal(i.MAC), i.Addresses))
		separate = separate || i.Segment != 0
	}
	if !separate { // without links, the addresses count as reachable from every subnet of the default network
		e.Links = nil
	}
	return e
}

// Coming returns what a request will add to its owner's endpoint. The names are those of the container, which may be nil.
func (r *Roster) Coming(req ports.Request, container *runtime.Container, names []string) policy.Endpoint {
	e := policy.Interface(req.Segment, runtime.LinkLocal(req.MAC), req.Addresses)
	e.ID = req.Owner
	if req.Owner != api.HostOwner && !r.Ports.Has(req.Owner) {
		e.Profile.State = policy.StateNew
	}
	c := r.containerOf(req.Port())
	names = slices.Clone(names)
	ofMember := map[string][]string{}
	switch {
	case container == nil:
	case container.ID != req.Owner:
		ofMember[container.ID] = r.Names.Spellings(r.Names.Qualify(names))
		names = nil
	default:
		c = *container
		record, _ := r.Records.Get(c.ID)
		for _, x := range record.Extras {
			names = append(names, x.Name)
		}
	}
	others := r.beside(req.Port())
	if !req.Target.ID.IsZero() { // it may have no port yet
		others = slices.DeleteFunc(r.Residents.In(req.Target), func(m left.Resident) bool { return m.ID == req.Owner })
	}
	return r.withMembers(called(e, c, r.Names.Spellings(r.Names.Qualify(names))), others, ofMember)
}

// containerOf returns the name and labels of a port's owner. The labels say what its engine has yet to reveal.
func (r *Roster) containerOf(p ports.Port) runtime.Container {
	id := p.OwnerID()
	if _, recorded := r.Records.Get(id); recorded {
		return r.Records.Container(id)
	}
	if c := r.Records.Preview(id); c != nil { // it lacks the host name and the aliases
		return runtime.Container{Name: c.Name, Labels: filter.Doubted(c.Labels, filter.UnknownNames)}
	}
	if p.Endpoint.ID == id {
		return runtime.Container{Labels: filter.Doubted(nil, filter.UnknownNames, filter.UnknownLabels)}
	}
	return runtime.Container{Name: textOf(p)}
}

// called returns e with a container's name and labels, and with its DNS names.
func called(e policy.Endpoint, c runtime.Container, names []string) policy.Endpoint {
	if c.Name != "" {
		e.Names = []string{c.Name}
	}
	e.Names = append(e.Names, names...)
	e.Labels = c.Labels
	return e
}

// textOf returns the name that a plain namespace was attached with, or "" for a path or a pid.
func textOf(p ports.Port) string {
	if text := p.Target.Text; !runtime.IsEngineID(p.ID) && !strings.Contains(text, "/") && strings.Trim(text, "0123456789") != "" {
		return text
	}
	return ""
}

// Pods lists the pods that have an interface.
func (r *Roster) Pods() (out []api.PodAddresses) {
	for _, p := range r.Ports.All() {
		if pod, is := api.PodOf(r.Records.Container(p.ID).Labels, p.Endpoint.Addresses); is && p.Endpoint.Driver == ports.Plugin {
			out = append(out, pod)
		}
	}
	return out
}
