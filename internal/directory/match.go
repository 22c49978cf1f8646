package directory

import (
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// Match is the way in which a name means an Entry. A greater one takes precedence.
type Match int

// The matches, as the package's comment lists them.
const (
	NoMatch Match = iota
	ByIDPrefix
	ByHost
	ByLabel
	ByRegisteredName
	ByName
	ByID
	ByAddress
)

// MinIDPrefix is the length from which a name may be the start of an ID if it is looked up on all hosts, or again and again. A shorter one
// is more likely the name of a container that is not there at the moment.
const MinIDPrefix = 6

// Choose returns the items whose entries match a name best, in their order. The start of an ID needs at least minPrefix characters.
func Choose[T any](name string, minPrefix int, items []T, describe func(T) Entry) (chosen []T, by Match) {
	for _, item := range items {
		switch m := describe(item).match(name, minPrefix); {
		case m > by:
			chosen, by = []T{item}, m
		case m == by && m != NoMatch:
			chosen = append(chosen, item)
		}
	}
	return chosen, by
}

func (e Entry) match(name string, minPrefix int) Match {
	bare, container := strings.TrimSuffix(name, "."), e.Kind != api.EndHost && e.Kind != api.EndClient
	is := func(other string) bool { return strings.EqualFold(other, bare) }
	begins := func(other string) bool { label, _, _ := strings.Cut(other, "."); return is(label) }
	space, pod, slash := strings.Cut(bare, "/")
	switch {
	case bare == "":
	case e.ID == name:
		return ByID
	case container && e.Name == name:
		return ByName
	case slices.ContainsFunc(e.Names, is), e.Kind != api.EndHost && is(e.Name):
		return ByRegisteredName
	case slash && (is(e.Service) || container && strings.EqualFold(e.Name, pod+"."+space)): // a pod is called NAME.NAMESPACE
		return ByRegisteredName
	case slices.ContainsFunc(e.Names, begins):
		return ByLabel
	case e.Kind == api.EndHost && (is(e.Nickname) || is(e.Peer)):
		return ByHost
	case container && len(name) >= minPrefix && strings.HasPrefix(e.ID, name):
		return ByIDPrefix
	}
	return NoMatch
}
