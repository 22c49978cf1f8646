package filter

import (
	"maps"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// A Value is one value in a line of a group.
type Value struct {
	Criterion string // name, peer, client or label
	Pattern   string
}

// A Vocabulary holds the values that some endpoints have, by criterion. A label is KEY=VALUE.
type Vocabulary map[string]map[string]bool

// Add adds the values of an endpoint and of its containers, including stopped ones.
func (v Vocabulary) Add(e Endpoint) {
	v.add("peer", e.Peer, e.Nickname)
	v.add("client", e.Client)
	for _, c := range slices.Concat([]Container{{Names: e.Names, Labels: e.Labels}}, e.Containers, e.Stopped) {
		v.add("name", c.Names...)
		v.add("name", (&Endpoint{Labels: c.Labels}).composeServices()...)
		for key, value := range c.Labels {
			v.add("label", key+"="+value)
		}
	}
}

func (v Vocabulary) add(criterion string, values ...string) {
	if v[criterion] == nil {
		v[criterion] = map[string]bool{}
	}
	for _, value := range values {
		if value != "" {
			v[criterion][value] = true
		}
	}
}

// Unmatched returns the values of a group that match nothing in the vocabulary, each regardless of its line's other criteria. The names web
// and web-* stand for one service, so either one suffices.
func (v Vocabulary) Unmatched(g Group) (list []Value) {
	matched := map[Value]bool{}
	for _, value := range g.values() {
		if v.has(value) {
			matched[value.stem()] = true
		} else {
			list = append(list, value)
		}
	}
	return slices.DeleteFunc(list, func(value Value) bool { return matched[value.stem()] })
}

// stem returns a name without a final * and the separator before that.
func (v Value) stem() Value {
	if start, open := strings.CutSuffix(v.Pattern, "*"); open && v.Criterion == "name" {
		v.Pattern = strings.TrimRight(start, "-_.")
	}
	return v
}

func (v Vocabulary) has(want Value) bool {
	if !strings.ContainsAny(want.Pattern, "*?") {
		return v[want.Criterion][want.Pattern]
	}
	for value := range v[want.Criterion] {
		if glob(want.Pattern, value) {
			return true
		}
	}
	return false
}

// Closest returns what a user has likely meant by an unmatched value of a group, or "". That is nothing which the group lists too.
func (v Vocabulary) Closest(g Group, unmatched Value) string {
	others := slices.Sorted(maps.Keys(v[unmatched.Criterion]))
	for _, listed := range g.values() {
		if listed.Criterion == unmatched.Criterion {
			others = slices.DeleteFunc(others, func(value string) bool { return glob(listed.Pattern, value) })
		}
	}
	return spelling.Closest(unmatched.Pattern, others)
}

// values returns the values of the group's lines, each once and without subnets.
func (g *Group) values() (list []Value) {
	seen := map[Value]bool{}
	add := func(criterion string, patterns ...string) {
		for _, pattern := range patterns {
			value := Value{criterion, pattern}
			if !seen[value] {
				seen[value] = true
				list = append(list, value)
			}
		}
	}
	for _, t := range g.Terms {
		add("name", t.Names...)
		add("peer", t.Peers...)
		add("client", t.Clients...)
		for _, l := range t.Labels {
			add("label", l.Key+"="+l.Value)
		}
	}
	return list
}
