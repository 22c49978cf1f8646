package dns

import (
	"bytes"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

const (
	// WildcardPrefix before a name stands for all names below it, at any depth.
	WildcardPrefix = "*."
	// wirePrefix replaces WildcardPrefix between peers, because the protocol's names have no asterisk. A peer that does not know wildcards
	// passes such a name on like any other.
	wirePrefix = "_weave-wildcard."
)

// IsWildcard reports whether a name begins with WildcardPrefix.
func IsWildcard(name string) bool { return strings.HasPrefix(name, WildcardPrefix) }

// swapPrefix returns a name with the prefix to in place of from, if it has that.
func swapPrefix(name, from, to string) string {
	if rest, ok := strings.CutPrefix(name, from); ok {
		return to + rest
	}
	return name
}

// Check returns an error if a qualified name, which may be a wildcard, cannot be registered.
func (d Domain) Check(name string) error {
	name = Canonical(name)
	switch {
	case name == WildcardPrefix+string(d):
		return fmt.Errorf("%w: %s would capture short and outside names, because resolvers append %s to them; add a label, as in *.apps.%[3]s",
			ErrRecord, name, string(d))
	case strings.HasPrefix(name, wirePrefix):
		return fmt.Errorf("%w: names that begin with %q are reserved", ErrRecord, wirePrefix)
	}
	return checkPattern(name)
}

// checkPattern is like checkName, but accepts a wildcard.
func checkPattern(name string) error {
	if most := MaxName - len(wirePrefix) + len(WildcardPrefix); IsWildcard(name) && len(name) > most {
		return fmt.Errorf("%w: a wildcard has at most %d characters", ErrRecord, most)
	}
	return checkName(strings.TrimPrefix(name, WildcardPrefix))
}

// Match returns the closest visible wildcard that covers a canonical name, and reports whether there is one. Otherwise it returns the name,
// without allocating. NearestPrefix or the prefix "tasks." stays before the wildcard.
//
// No wildcard covers a name that has a visible address, or that begins with an underscore, as those of services do. Unlike in RFC 4592, a
// name does not hide the wildcard from the names above or below it.
func (x *Index) Match(d Domain, name []byte, visible func(netip.Addr) bool) (match []byte, ok bool) {
	for rest := name; ; {
		_, rest, _ = bytes.Cut(rest, []byte("."))
		if !d.holdsBytes(rest) || name[0] == '_' {
			return name, false
		}
		var room [len(WildcardPrefix) + MaxName]byte
		wildcard := append(room[:0], WildcardPrefix...)
		wildcard = append(wildcard, rest...)
		if !x.Name(wildcard).shows(visible) {
			continue
		}
		var prefix []byte
		if bytes.HasPrefix(name, []byte(allPrefix)) || bytes.HasPrefix(name, []byte(NearestPrefix)) {
			prefix = name[:bytes.IndexByte(name, '.')+1]
		}
		if x.Name(name).shows(visible) || x.Name(name[len(prefix):]).shows(visible) {
			return name, false
		}
		if len(prefix)+len(rest) == len(name) { // it is the only label that the asterisk stands for
			prefix = nil
		}
		return slices.Concat(prefix, wildcard), true
	}
}
