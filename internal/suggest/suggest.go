package suggest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/render"
	"weave.example/weave/stack/filter"
)

// Policy returns a policy for flows, below some comments. Denied flows stay denied, and the flows of nameless containers become so; the
// rules that would allow them are comments. The error says why `weave policy set` would refuse the text.
func Policy(flows []api.SeenFlow, comments []string) (string, error) {
	var b strings.Builder
	for _, text := range comments {
		fmt.Fprintf(&b, "# %s\n", render.OneLine(text))
	}
	all := newGroups(flows)
	all.write(&b)
	passed, denied, unnamed := reach{}, reach{}, reach{}
	for _, f := range flows {
		if f.Verdict != api.FlowDenied && !Nameless(f) {
			passed.add(all.rule(f), f.Port)
		}
	}
	for _, f := range flows {
		if r := all.rule(f); f.Verdict != api.FlowDenied && Nameless(f) {
			unnamed.add(r, f.Port)
		} else if !passed[r][f.Port] {
			denied.add(r, f.Port)
		}
	}
	b.WriteString("\n")
	write(&b, "allow", passed.rules())
	b.WriteString("default deny\n")
	if len(denied) > 0 {
		b.WriteString("\n# The policy in force denied these, and so does this one:\n")
		write(&b, "# allow", denied.rules())
	}
	if len(unnamed) > 0 {
		b.WriteString("\n# These are left out, because a container had no name, and the next one with its address would get its rights:\n")
		write(&b, "# allow", unnamed.rules())
	}
	_, _, err := filter.ParseNew(b.String())
	return b.String(), err
}

// Nameless reports whether an end of a flow is a container that only its address identifies.
func Nameless(f api.SeenFlow) bool { return nameless(f.From) || nameless(f.To) }

func nameless(e api.FlowEnd) bool { return e.Kind == api.EndContainer && e.Match == "" }

// service identifies the ends that form a group.
type service struct{ name, kind, match string }

func serviceOf(e api.FlowEnd) service { return service{e.Service, string(e.Kind), e.Match} }

type group struct {
	name     string
	criteria map[string]bool // one line each
}

type groups map[service]*group

// newGroups returns a group with a name of its own for each service in flows.
func newGroups(flows []api.SeenFlow) groups {
	all := groups{}
	for _, f := range flows {
		for _, e := range []api.FlowEnd{f.From, f.To} {
			if s := serviceOf(e); e.Kind != api.EndAddress && !nameless(e) {
				all[s] = cmp.Or(all[s], &group{criteria: map[string]bool{}})
				all[s].criteria[cmp.Or(e.Match, "subnet "+e.Address.String())] = true
			}
		}
	}
	taken := map[string]bool{}
	for _, s := range slices.SortedFunc(maps.Keys(all), func(a, b service) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.kind, b.kind), cmp.Compare(a.match, b.match))
	}) {
		name := filter.GroupName(s.name)
		for n := 2; taken[name]; n++ {
			name = fmt.Sprintf("%s-%d", filter.GroupName(s.name), n)
		}
		all[s].name, taken[name] = name, true
	}
	return all
}

func (all groups) write(b *strings.Builder) {
	width := 0
	for _, g := range all {
		width = max(width, len(g.name))
	}
	b.WriteString("\n")
	for _, g := range slices.SortedFunc(maps.Values(all), func(a, b *group) int { return cmp.Compare(a.name, b.name) }) {
		for _, criteria := range slices.Sorted(maps.Keys(g.criteria)) {
			fmt.Fprintf(b, "group %-*s  %s\n", width, g.name, render.OneLine(criteria))
		}
	}
}

// rule returns the rule for a flow, without its port.
func (all groups) rule(f api.SeenFlow) rule {
	operand := func(e api.FlowEnd) string {
		if g := all[serviceOf(e)]; g != nil {
			return g.name
		}
		return e.Address.WithZone("").String()
	}
	return rule{from: operand(f.From), to: operand(f.To), protos: render.OneLine(f.Proto)}
}

// A rule holds the parts of a line.
type rule [4]string

const from, to, protos, ports = 0, 1, 2, 3 // indexes into a rule

// reach holds the ports that were seen for each rule with one source, destination and protocol.
type reach map[rule]map[uint16]bool

func (all reach) add(r rule, port uint16) {
	if port == 0 && slices.Contains([]string{"tcp", "udp", "sctp"}, r[protos]) { // no rule can name that port, and one without any allows all
		return
	}
	if all[r] == nil {
		all[r] = map[uint16]bool{}
	}
	all[r][port] = true
}

// rules returns few rules that allow exactly the same.
func (all reach) rules() (list []rule) {
	for r, seen := range all {
		if seen[0] {
			list = append(list, r)
			continue
		}
		for some := range slices.Chunk(api.Texts(ranges(seen)), filter.MaxPerRule) {
			r[ports] = strings.Join(some, ",")
			list = append(list, r)
		}
	}
	list = join(join(join(list, protos), from), to)
	slices.SortFunc(list, func(a, b rule) int { return slices.Compare(a[:], b[:]) })
	return list
}

func ranges(seen map[uint16]bool) (list []filter.Ports) {
	for _, port := range slices.Sorted(maps.Keys(seen)) {
		if n := len(list); n > 0 && list[n-1].Last == port-1 {
			list[n-1].Last = port
		} else {
			list = append(list, filter.Ports{First: port, Last: port})
		}
	}
	return list
}

// join makes one rule of those that differ only in one part.
func join(list []rule, part int) (joined []rule) {
	values := map[rule][]string{}
	for _, r := range list {
		value := r[part]
		r[part] = ""
		values[r] = append(values[r], value)
	}
	for r, all := range values {
		slices.Sort(all)
		r[part] = strings.Join(all, ",")
		joined = append(joined, r)
	}
	return joined
}

// write writes rules in columns. A long list of groups does not widen its column.
func write(b *strings.Builder, action string, list []rule) {
	const widest = 40
	var width [2]int
	for _, r := range list {
		for part := range width {
			if len(r[part]) <= widest {
				width[part] = max(width[part], len(r[part]))
			}
		}
	}
	for _, r := range list {
		fmt.Fprintf(b, "%s %-*s -> %-*s  %s\n", action, width[from], r[from], width[to], r[to], strings.TrimSpace(r[protos]+" "+r[ports]))
	}
}
