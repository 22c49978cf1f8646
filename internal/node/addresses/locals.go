package addresses

import (
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/networks"
)

// SetLocals sets the subnets that this host uses outside of weave, as far as one source knows them, and reports whether they have changed.
// If two sources have the same subnet, the one whose name sorts first describes it.
func (l *Catalogue) SetLocals(source string, list []networks.Local) (changed bool) {
	list = networks.Reduce(list)
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Equal(l.locals[source], list) {
		return false
	}
	l.locals[source], l.newLocals = list, true
	l.Wake()
	return true
}

// allLocals returns the local subnets of all sources. The caller holds l.mu.
func (l *Catalogue) allLocals() (all []networks.Local) {
	for _, source := range slices.Sorted(maps.Keys(l.locals)) {
		all = append(all, l.locals[source]...)
	}
	return all
}

// Locals returns the subnets that this host uses outside of weave, and those that any host does.
func (l *Catalogue) Locals() (own, all []netip.Prefix) {
	v := l.View()
	return l.only(v).Taken(), v.Taken()
}

// only returns a view that has nothing but this host's local subnets.
func (l *Catalogue) only(v *networks.View) *networks.View {
	i := slices.IndexFunc(v.Hosts, func(h networks.HostLocals) bool { return h.Name == l.self })
	if i < 0 {
		return &networks.View{}
	}
	return &networks.View{Hosts: v.Hosts[i : i+1]}
}

// collisions returns the warnings that concern this host, in the order of the networks: it has created the network, or uses its subnet.
func (l *Catalogue) collisions(v *networks.View) (list []string) {
	own := l.only(v)
	for _, s := range v.Networks {
		among := own
		if s.Creator == l.self {
			among = v
		}
		if warning := among.Collision(&s); warning != "" && s.Fault == "" {
			list = append(list, warning)
		}
	}
	return list
}

// logCollisions logs each warning when it appears.
func (l *Catalogue) logCollisions(v *networks.View) {
	now := l.collisions(v)
	for _, warning := range now {
		if !slices.Contains(l.warned, warning) {
			l.log.Warn("a network's subnet is in use outside of weave", "reason", warning)
		}
	}
	l.warned = now
}

// describeCollisions adds this host's warnings to its problems.
func (l *Catalogue) describeCollisions(d *api.Description) {
	d.AddProblems(api.ProblemSubnet, l.collisions(l.View())...)
}
