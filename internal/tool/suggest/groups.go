package suggest

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/stack/filter"
)

// Group returns the lines of criteria that match an end and its replicas, and no known end of another service. It returns nil if there
// are none.
func Group(e api.FlowEnd, known []api.KnownEnd) []string {
	all := newGroups([]api.FlowEnd{e}, known)
	if _, ok := all.operands[e]; !ok || e.Kind == api.EndAddress {
		return nil
	}
	return all.byService[serviceOf(e)].criteria()
}

// service identifies the ends that form a group.
type service struct{ kind, name, match string }

func serviceOf(e api.FlowEnd) service {
	if e.Kind == api.EndHost { // hosts may share a nickname
		return service{string(e.Kind), "", e.Peer}
	}
	return service{string(e.Kind), e.Service, e.Match}
}

// A membership says that an owner has been in a service. A container with a new name is in another, but no stranger to the first.
type membership struct {
	service
	owner [3]string
}

func ownerOf(e api.FlowEnd) [3]string {
	if e.Kind == api.EndClient {
		return [3]string{string(e.Kind), e.Service}
	}
	return [3]string{string(e.Kind), e.Peer, e.ID}
}

type group struct {
	name      string
	strangers map[string]string // by the criteria that were tried: an end of another service that they match, or ""
	narrowed  string            // why a line is not the service's usual one
}

// criteria returns the group's lines.
func (g *group) criteria() (lines []string) {
	for line, stranger := range g.strangers {
		if stranger == "" {
			lines = append(lines, line)
		}
	}
	slices.Sort(lines)
	return lines
}

// groups holds the groups for some ends.
type groups struct {
	known     []api.KnownEnd
	members   map[membership]bool
	byService map[service]*group
	operands  map[api.FlowEnd]string // what rules call an end; it is missing if nothing matches only its service
}

// newGroups returns a group with a name of its own for each service among ends.
func newGroups(ends []api.FlowEnd, known []api.KnownEnd) *groups {
	all := &groups{known: known, members: map[membership]bool{}, byService: map[service]*group{}, operands: map[api.FlowEnd]string{}}
	held := map[netip.Addr]bool{}
	for _, k := range known {
		held[k.Address] = true
		all.members[membership{serviceOf(k.FlowEnd), ownerOf(k.FlowEnd)}] = true
	}
	var admitted []api.FlowEnd
	for _, e := range ends {
		if e.Kind == api.EndAddress {
			if a := e.Address.WithZone(""); !held[a] && !a.Is4In6() { // a policy takes the latter for an IPv4 address
				all.operands[e] = a.String()
			}
			continue
		}
		s := serviceOf(e)
		g := cmp.Or(all.byService[s], &group{name: e.Service, strangers: map[string]string{}})
		if all.admit(g, e) {
			all.byService[s], admitted = g, append(admitted, e)
		}
	}
	for _, k := range known { // replicas that were idle
		if g := all.byService[serviceOf(k.FlowEnd)]; g != nil {
			all.admit(g, k.FlowEnd)
		}
	}
	all.name()
	for _, e := range admitted {
		all.operands[e] = all.byService[serviceOf(e)].name
	}
	return all
}

// admit gives a group the widest line that matches e and no other service. It reports whether there is one.
func (all *groups) admit(g *group, e api.FlowEnd) bool {
	lines := choices(e)
	for i, line := range lines {
		line = render.OneLine(line)
		if _, tried := g.strangers[line]; !tried {
			g.strangers[line] = all.stranger(line, serviceOf(e))
		}
		if g.strangers[line] == "" {
			return true
		}
		if i == 0 {
			g.narrowed = fmt.Sprintf("'%s' also matches %s", line, g.strangers[line])
		}
	}
	return false
}

// choices returns the lines that match an end, from the one that lasts longest to the narrowest.
func choices(e api.FlowEnd) []string {
	at := "subnet " + e.Address.String()
	switch {
	case e.Kind == api.EndHost && e.Match == "": // its owner has no label of a host
		return []string{at}
	case e.Match == "":
		return nil
	case e.Kind == api.EndHost:
		own := "peer " + filter.Pattern(e.Peer) + " label " + filter.HostLabel
		return []string{e.Match, own, own + " " + at}
	case e.Kind == api.EndClient:
		return []string{e.Match, e.Match + " " + at}
	}
	named := e.Match
	if byID := e.Name == e.ID || len(e.Name) == 12 && strings.HasPrefix(e.ID, e.Name); !byID && e.Name != "" && !strings.HasPrefix(named, "name ") {
		named += " name " + filter.Pattern(e.Name)
	}
	placed := named + " peer " + filter.Pattern(e.Peer)
	return []string{e.Match, named, named + " peer " + filter.Pattern(e.Host), placed, placed + " " + at}
}

// stranger returns a known end of another service than own that a line of criteria matches, or "".
func (all *groups) stranger(line string, own service) string {
	doc, _, err := filter.ParseNew("group g " + line + "\ndefault deny")
	if err != nil { // the line comes from another host
		return "anything"
	}
	for i := range all.known {
		k := &all.known[i]
		e := filter.Endpoint{Peer: k.Peer, Nickname: k.Host, Names: k.Names, Labels: k.Labels}
		if k.Kind == api.EndClient {
			e.Client = k.Service
		}
		if doc.Groups[0].Terms[0].Matches(&e, k.Address) && !all.members[membership{own, ownerOf(k.FlowEnd)}] {
			return k.String()
		}
	}
	return ""
}

// name turns the names of the services into valid and distinct ones.
func (all *groups) name() {
	taken, suffix := map[string]bool{}, map[string]int{}
	for _, s := range slices.SortedFunc(maps.Keys(all.byService), func(a, b service) int {
		return cmp.Or(cmp.Compare(all.byService[a].name, all.byService[b].name), cmp.Compare(a.kind, b.kind), cmp.Compare(a.match, b.match))
	}) {
		g := all.byService[s]
		base := filter.GroupName(g.name)
		for g.name = base; taken[g.name]; suffix[base]++ {
			g.name = fmt.Sprintf("%s-%d", base, suffix[base]+2)
		}
		taken[g.name] = true
	}
}

// write writes the groups that the rules for some flows name.
func (all *groups) write(b *strings.Builder, flows []api.SeenFlow) {
	used, width := map[string]*group{}, 0
	for _, f := range flows {
		for _, e := range []api.FlowEnd{f.From, f.To} {
			if g := all.byService[serviceOf(e)]; g != nil {
				used[g.name], width = g, max(width, len(g.name))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(used)) {
		if why := used[name].narrowed; why != "" {
			fmt.Fprintf(b, "# %s may need a line for each new replica, because %s.\n", name, render.OneLine(why))
		}
		for _, criteria := range used[name].criteria() {
			fmt.Fprintf(b, "group %-*s  %s\n", width, name, criteria)
		}
	}
}

// rule returns the rule for a flow, without its port. It reports false if the rule must name a container by its address.
func (all *groups) rule(f api.SeenFlow) (r rule, exact bool) {
	r[protos], exact = render.OneLine(f.Proto), true
	for part, e := range [...]api.FlowEnd{from: f.From, to: f.To} {
		if r[part] = all.operands[e]; r[part] == "" {
			r[part], exact = e.Address.WithZone("").String(), false
		}
	}
	return r, exact
}
