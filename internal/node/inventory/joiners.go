package inventory

import (
	"cmp"
	"reflect"
	"slices"

	"weave.example/weave/internal/api/left"
	"weave.example/weave/runtime"
)

// SetJoiners replaces the joiners that are outdated by those that an engine has found.
func (t *Residents) SetJoiners(outdated func(id string) bool, found []runtime.Container) {
	t.mu.Lock()
	was := t.joiners
	now := slices.DeleteFunc(slices.Clone(was), func(c runtime.Container) bool { return outdated(c.ID) })
	now = append(now, found...)
	slices.SortFunc(now, func(a, b runtime.Container) int { return cmp.Compare(a.ID, b.ID) })
	changed := len(was)+len(now) > 0 && !reflect.DeepEqual(was, now)
	t.joiners = now
	if changed && !t.reset {
		if err := left.SaveJoiners(t.run, now); err != nil {
			t.noteSaved(err)
		}
	}
	t.mu.Unlock()
	if !changed {
		return
	}
	owners := t.joinedBy(slices.Concat(was, now))
	for _, f := range t.onChange {
		f(owners...)
	}
}

// joinedBy returns the owner IDs whose namespaces some joiners may enter.
func (t *Residents) joinedBy(joiners []runtime.Container) (owners []string) {
	refs := map[string]bool{}
	for _, c := range joiners {
		refs[c.Joined()] = true
		owners = append(owners, c.Joined())
	}
	for _, r := range t.All() {
		if refs[r.ID] || refs[r.Name] {
			owners = append(owners, cmp.Or(t.OwnerOf(r.ID), r.ID))
		}
	}
	for _, p := range t.ports.Endpoints() {
		if p.Endpoint.ID == p.OwnerID() { // its container is still starting
			owners = append(owners, p.OwnerID())
		}
	}
	slices.Sort(owners)
	return slices.Compact(owners)
}

// Joiners returns the containers that enter the namespace of a container or an owner whenever they start, also by way of each other. They
// may run already. Only the ID and the name in of matter.
func (t *Residents) Joiners(of runtime.Container) (all []runtime.Container) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	rest := slices.Clone(t.joiners)
	t.mu.Unlock()
	if len(rest) == 0 {
		return nil
	}
	refs := map[string]bool{of.ID: true, of.Name: true}
	for _, r := range t.Beside(of.ID) {
		refs[r.ID] = true
		refs[r.Name] = true
	}
	for had := -1; had != len(all); {
		had = len(all)
		rest = slices.DeleteFunc(rest, func(c runtime.Container) bool {
			if !refs[c.Joined()] {
				return false
			}
			refs[c.ID] = true
			refs[c.Name] = true
			all = append(all, c)
			return true
		})
	}
	return all
}
