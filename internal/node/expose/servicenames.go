package expose

import (
	"fmt"
	"slices"
	"strings"
)

// nameConflicts warns if an imported service's name also belongs to other owners. A lookup then returns any of them.
func (s *Services) nameConflicts(name string) []string {
	if name == "" || s.host.Names == nil {
		return nil
	}
	var v4, v6 []string
	for _, r := range s.host.Names.Lookup(name) {
		switch {
		case r.Ident == serviceOwner:
		case r.Addr.Is4():
			v4 = append(v4, r.Addr.String())
		default:
			v6 = append(v6, r.Addr.String())
		}
	}
	if len(v4) == 0 {
		v4 = v6
	}
	if len(v4) == 0 {
		return nil
	}
	slices.Sort(v4)
	return []string{fmt.Sprintf("%s is the name of %s too, and containers find either: 'weave service remove %[1]s', and import it by another name, if that is not meant",
		name, strings.Join(slices.Compact(v4), ", "))}
}
