package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/names"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// A Finder finds containers and namespaces.
type Finder struct {
	Self      string // the peer's name
	Engines   inventory.Engines
	Records   *inventory.Records
	Ports     *ports.Ports
	Names     *names.Server // nil if names are not served
	Directory func() *directory.Directory
	Alive     func(owner string) bool                                                  // see names.Registrar
	OwnerOf   func(ctx context.Context, t runtime.Target, want string) (string, error) // see Releaser
}

// meaning is one thing that a user's target may mean.
type meaning struct {
	directory.Entry
	container *runtime.Container // an engine's answer
	owner     string             // or an owner ID with a port here
	elsewhere bool               // or a registered name without a container here; with none of these, a namespace
}

// Find resolves a user's target: a path, or a container, a namespace or a pid of this host. It asks the engines, because the container
// need not be attached.
func (f *Finder) Find(ctx context.Context, text string) (p inventory.Location, err error) {
	if strings.Contains(text, "/") {
		p, err = f.locateNamespace(ctx, text)
	} else {
		for _, e := range f.Engines {
			e.ConnectNow(ctx, inventory.InspectTimeout) // it may have just started
		}
		found, by, asked := f.meanings(ctx, text, 1, (*inventory.Engine).Inspect)
		p, err = f.locateAmong(ctx, text, found, by, asked)
	}
	if errors.Is(err, netlink.ErrNoTarget) && !strings.HasPrefix(text, "/") {
		return f.locateListed(ctx, text, err)
	}
	return p, err
}

// locateListed finds a container by the spellings that neither an engine nor the name server resolves. Its error wraps missing if this host
// has none.
func (f *Finder) locateListed(ctx context.Context, text string, missing error) (inventory.Location, error) {
	d := f.Directory()
	ref := d.Parse(text)
	service := strings.Contains(text, "/")
	if service {
		missing = reworded{missing, fmt.Sprintf("no running container is called %q, and no file; 'weave ps --all-hosts' lists the attached ones", text)}
	}
	var here []string
	for _, e := range d.Exact(ref) {
		switch {
		case e.Kind != api.EndContainer:
		case e.Peer != f.Self:
			missing = reworded{netlink.ErrNoTarget, fmt.Sprintf("%s is on %s, not on this host; run the command there, or see 'weave ps --all-hosts'", text, e.Host())}
		case f.Ports.Has(e.ID):
			here = append(here, e.ID)
		}
	}
	if here == nil && service { // it may not be attached yet
		running, _ := f.running(ctx, text)
		for _, c := range running {
			here = append(here, c.ID)
		}
	}
	if here == nil {
		return inventory.Location{}, missing
	}
	p, err := f.locateOwner(ctx, text, here)
	p.Network = ref.Network
	return p, err
}

// locateOwner returns the location of the only one among the owner IDs that a word stands for.
func (f *Finder) locateOwner(ctx context.Context, text string, owners []string) (inventory.Location, error) {
	owners = slices.Compact(slices.Sorted(slices.Values(owners)))
	if len(owners) > 1 {
		var choices []string
		for _, id := range owners {
			name := f.Records.NameOf(id)
			for _, p := range f.Ports.Of(id) {
				name = cmp.Or(name, p.Target.Text)
			}
			choices = append(choices, cmp.Or(name, id))
		}
		slices.Sort(choices)
		why := fmt.Sprintf("%q names %d containers on this host; choose one of them: %s", text, len(owners), api.Some(choices))
		return inventory.Location{}, replicas{reworded{ports.ErrAmbiguous, why}, owners}
	}
	if id := owners[0]; runtime.IsEngineID(id) && id != text {
		return f.Find(ctx, id)
	}
	return f.locateAmong(ctx, text, []meaning{{owner: owners[0]}}, directory.ByID, "")
}

// reworded is an error with a text that helps users more than that of its cause.
type reworded struct {
	cause error
	text  string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.cause }

// replicas is the error for a word that stands for several containers of this host.
type replicas struct {
	reworded
	owners []string
}

// meanings returns the best meanings of a target, containers first. asked is as in askEngines.
func (f *Finder) meanings(ctx context.Context, text string, minPrefix int, inspect inspector) (found []meaning, by directory.Match, asked string) {
	all, asked := f.askEngines(ctx, text, inspect)
	if _, ref, named := strings.Cut(text, ":"); named && len(all) > 0 {
		text = ref
	} else {
		all = append(all, f.otherMeanings(text)...)
	}
	found, by = directory.Choose(text, minPrefix, all, func(m meaning) directory.Entry { return m.Entry })
	return found, by, asked
}

// otherMeanings returns what a target may mean besides the engines' containers.
func (f *Finder) otherMeanings(text string) (all []meaning) {
	if id := f.recorded("", text); id != "" { // attached by a network plugin
		all = append(all, meaning{ID: id, Name: f.Records.NameOf(id), owner: id})
	}
	if f.isNamespace(text) || len(f.Names.Registered(text)) > 0 && !f.Ports.Has(text) { // dns-add accepts any word as an owner
		all = append(all, meaning{Name: text})
	}
	for _, r := range f.Names.Lookup(text) {
		m := meaning{Names: []string{text}}
		same := func(own dns.Record) bool { return own.Addr == r.Addr }
		if f.Alive(r.OwnerID) && slices.ContainsFunc(f.Names.Registered(r.OwnerID), same) && (runtime.IsEngineID(r.OwnerID) || f.Ports.Has(r.OwnerID)) {
			m.owner = r.OwnerID
		} else {
			m.elsewhere = true
		}
		if !slices.ContainsFunc(all, func(had meaning) bool { return had.Names != nil && had.owner == m.owner }) {
			all = append(all, m)
		}
	}
	return all
}

// isNamespace reports whether text is the name of a namespace, or the pid of a process outside the host's. It may have gone since it was
// attached.
func (f *Finder) isNamespace(text string) bool {
	t, err := f.Ports.Resolve(text)
	if err != nil {
		return f.Ports.Named(text) != ""
	}
	host, _ := netlink.Resolve("/proc/self/ns/net")
	return t.ID != host.ID
}

// locateAmong returns the location for the result of meanings.
func (f *Finder) locateAmong(ctx context.Context, text string, found []meaning, by directory.Match, asked string) (inventory.Location, error) {
	found = slices.DeleteFunc(found, func(m meaning) bool { return m.elsewhere })
	switch {
	case len(found) == 0:
	case by == directory.ByRegisteredName:
		var owners []string
		for _, m := range found {
			owners = append(owners, cmp.Or(m.owner, m.ID))
		}
		return f.locateOwner(ctx, text, owners)
	case found[0].container != nil:
		c, err := oneContainer(text, found)
		if err != nil {
			return inventory.Location{}, err
		}
		return f.Of(ctx, c)
	case found[0].owner != "":
		for _, p := range f.Ports.Of(found[0].owner) {
			p.Target.Link = ""
			p.Target.Port = ""
			return inventory.Location{Target: p.Target, Owner: p.OwnerID(), NameOwner: p.OwnerID()}, nil
		}
	}
	p, err := f.locateNamespace(ctx, text)
	if !errors.Is(err, netlink.ErrNoTarget) {
		return p, err
	}
	if asked != "" {
		err = fmt.Errorf("unable to inspect container %s: no such container (%s), and %w", text, asked, err)
	}
	if by == directory.ByRegisteredName {
		err = fmt.Errorf("%w; the name %s belongs to no container of this host, see 'weave status dns'", err, text)
	}
	return p, err
}

// oneContainer chooses among the engines' containers that match equally well. It prefers a running one.
func oneContainer(text string, found []meaning) (runtime.Container, error) {
	one := *found[0].container
	for _, m := range found[1:] {
		switch c := m.container; {
		case c == nil:
		case c.ID == one.ID, c.Running && !one.Running:
			one = *c
		case c.Running == one.Running:
			return one, api.Invalid(fmt.Sprintf("both %s and %s have a container %s: say %[1]s:%[3]s or %[2]s:%[3]s", one.Engine, c.Engine, text))
		}
	}
	return one, nil
}

// FindRunning is like Find but fails for a stopped container. Its errors have passed ports.UserError.
func (f *Finder) FindRunning(ctx context.Context, text string) (inventory.Location, error) {
	p, err := f.Find(ctx, text)
	return p, ports.UserError(cmp.Or(err, p.NotRunning()))
}

// AddressesOf returns the addresses of the container or namespace of this host that has a name or an ID as its own, or nil. The name is
// looked up again and again, so a short word is never the start of an ID.
func (f *Finder) AddressesOf(ctx context.Context, text string) []netip.Addr {
	if found, by, asked := f.meanings(ctx, text, directory.MinIDPrefix, (*inventory.Engine).Recall); len(found) > 0 && by != directory.ByRegisteredName {
		if p, err := f.locateAmong(ctx, text, found, by, asked); err == nil && f.Ports.Has(p.Owner) {
			return ports.Addrs(ports.AddressesOf(f.Ports.Of(p.Owner)))
		}
	}
	return nil
}

// locateNamespace resolves a namespace without asking the engines.
func (f *Finder) locateNamespace(ctx context.Context, text string) (inventory.Location, error) {
	t, err := f.Ports.Resolve(text)
	if err != nil {
		return inventory.Location{}, err
	}
	owner, err := f.OwnerOf(ctx, t, t.OwnerID())
	return inventory.Location{Target: t, Owner: owner, NameOwner: owner}, err
}

// Of returns the location of a container.
func (f *Finder) Of(ctx context.Context, c runtime.Container) (inventory.Location, error) {
	p := inventory.Location{Container: &c, Owner: cmp.Or(c.Joined(), c.ID), NameOwner: c.ID}
	if c.OnHost() {
		return p, netlink.ErrHostNamespace
	}
	if !c.Running {
		return p, nil
	}
	t, err := f.Ports.ResolvePID(c.PID)
	if errors.Is(err, netlink.ErrNoTarget) {
		return p, api.Invalid(fmt.Sprintf("Container %s died", c.ID))
	}
	if err != nil {
		return p, err
	}
	p.Target = t
	p.Owner, err = f.OwnerOf(ctx, t, p.Owner)
	return p, err
}

// PortsOf returns the ports of all containers, or of the namespace, that a word stands for. An unknown word is an error.
func (f *Finder) PortsOf(ctx context.Context, text string) (list []ports.Port, _ error) {
	p, err := f.Find(ctx, text)
	if errors.Is(err, netlink.ErrHostNamespace) {
		return nil, nil
	}
	if several, is := errors.AsType[replicas](err); is {
		for _, id := range several.owners {
			list = append(list, f.Ports.Of(id)...)
		}
		return list, nil
	}
	return f.Ports.Of(f.Ports.OwnerIn(p.Target)), ports.UserError(err)
}
