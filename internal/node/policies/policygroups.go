package policies

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/stack/filter"
)

// emptyGroupWarnings warns about groups without members in a policy that was just set, since a name or label may be mistyped. It skips
// groups with a plain subnet, which also matches unknown addresses.
func (l *Loop) emptyGroupWarnings(doc *filter.Document) []string {
	shown := l.Shown.Load()
	if shown == nil {
		return nil
	}
	var empty []string
	for _, g := range doc.Groups {
		bySubnet := slices.ContainsFunc(g.Terms, filter.Term.OnlySubnets)
		for _, now := range shown.Groups {
			if now.Name == g.Name && now.Addresses == 0 && !bySubnet {
				empty = append(empty, g.Name)
			}
		}
	}
	switch len(empty) {
	case 0:
		return nil
	case 1:
		return []string{fmt.Sprintf("nobody is in group %s now: compare its line with 'weave ps' and the names and labels of containers", empty[0])}
	}
	return []string{fmt.Sprintf("nobody is in groups %s now: compare their lines with 'weave ps' and the names and labels of containers", strings.Join(empty, ", "))}
}
