package policies

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/stack/filter"
)

// maxUnmatched is the number of values that the warnings about one policy name.
const maxUnmatched = 10

// groupWarnings warns of what may be mistyped in a new policy: the groups without members, and the values in other groups
// that match nothing. No host knows the stopped containers of the others, so these look the same.
func (l *Enforcer) groupWarnings(doc *filter.Document) []string {
	sizes := l.membersOf(doc).Sizes()
	var empty []string
	var others []filter.Group
	for i, g := range doc.Groups {
		if sizes[i] == 0 && !slices.ContainsFunc(g.Terms, filter.Term.OnlySubnets) { // a plain subnet also matches unknown addresses
			empty = append(empty, g.Name)
		} else {
			others = append(others, g)
		}
	}
	return append(emptyWarnings(empty), unmatchedWarnings(others, l.vocabulary())...)
}

// emptyWarnings returns the warning about some groups without members, if there are any.
func emptyWarnings(groups []string) []string {
	const with = "with 'weave ps' and the names and labels of containers"
	list := strings.Join(groups, ", ")
	switch len(groups) {
	case 0:
		return nil
	case 1:
		return []string{fmt.Sprintf("nothing that runs is in group %s: unless its containers are stopped, compare its line %s", list, with)}
	}
	return []string{fmt.Sprintf("nothing that runs is in groups %s: unless their containers are stopped, compare their lines %s", list, with)}
}

// unmatchedWarnings returns a warning for each value in some groups that matches nothing.
func unmatchedWarnings(groups []filter.Group, known filter.Vocabulary) (warnings []string) {
	for _, g := range groups {
		for _, v := range known.Unmatched(g) {
			if len(warnings) == maxUnmatched {
				return append(warnings, "further values in groups match nothing that runs")
			}
			text := fmt.Sprintf("%s %q in group %s matches nothing that runs", v.Criterion, v.Pattern, g.Name)
			if best := known.Closest(g, v); best != "" {
				text += fmt.Sprintf("; did you mean %q?", best)
			}
			warnings = append(warnings, text)
		}
	}
	return warnings
}

// vocabulary returns the names and labels of all endpoints, and the names of all hosts.
func (l *Enforcer) vocabulary() filter.Vocabulary {
	known := filter.Vocabulary{}
	for k, e := range l.Table.All() {
		known.Add(l.Table.ForFilter(k, e))
	}
	for name, nickname := range l.Hosts() {
		known.Add(filter.Endpoint{Peer: name.String(), Nickname: nickname})
	}
	return known
}
