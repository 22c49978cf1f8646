package dns

import (
	"net/netip"
	"slices"
	"strings"
)

// Asker is a client that has another server for all names but those of its networks.
type Asker interface {
	// Sees reports whether an address is in one of its networks.
	Sees(a netip.Addr) bool
	// Means returns the addresses that it means by NAME.SUFFIX, where NAME.DOMAIN is in the catalogue, or nil if it means none. The suffix
	// may be "".
	Means(name, suffix string) func(netip.Addr) bool
	// Barred reports whether its other server must not be asked for a name, because it would give a wrong address.
	Barred(name string) bool
}

// Claim returns the name to resolve for a query, and the addresses that may be in the answer. visible is nil if the query is for the asker's
// other server. Every name in the domain is claimed, and so is a name with its services or an address that the asker may see.
// Any other name that is barred is claimed without addresses.
func (x *Index) Claim(d Domain, name string, qtype uint16, by Asker) (full string, visible func(netip.Addr) bool) {
	if name == string(d) || d.Holds(name) {
		return name, by.Sees
	}
	if subnet, ok := parseReverseZone(name); ok {
		if _, named := x.Pointer(subnet.Addr()); named && subnet.IsSingleIP() && qtype == TypePTR && by.Sees(subnet.Addr()) {
			return name, by.Sees
		}
		return "", nil
	}
	service := ""
	if parts := strings.SplitN(name, ".", 3); len(parts) == 3 && strings.HasPrefix(name, "_") && strings.HasPrefix(parts[1], "_") {
		service, name = strings.TrimSuffix(name, parts[2]), parts[2]
	}
	for end := len(name); end > 0 && !aboutZones(qtype); end = strings.LastIndexByte(name[:end], '.') {
		full = name[:end] + "." + string(d)
		if x.Name([]byte(full)) == nil {
			continue
		}
		if visible = by.Means(name[:end], strings.TrimPrefix(name[end:], ".")); visible != nil && x.Shows(d, full, visible) {
			return service + full, visible
		}
	}
	if !aboutZones(qtype) && by.Barred(name) {
		return service + name + "." + string(d), func(netip.Addr) bool { return false }
	}
	return "", nil
}

// Shows reports whether a canonical name has a visible address. A single-label name is looked up in the domain.
func (x *Index) Shows(d Domain, name string, visible func(netip.Addr) bool) bool {
	return slices.ContainsFunc(x.under(d.Qualify(name)), func(o Owned) bool { return visible(o.Addr) })
}

// MayClaim reports, without a catalogue, whether Claim may hold for a name. suffixes are the domain and those that the asker may mean. It
// misses the names with a dot that are registered as such.
func MayClaim(name string, suffixes []string) bool {
	_, reverse := parseReverseZone(name)
	return reverse || name != "" && !strings.Contains(name, ".") || slices.ContainsFunc(suffixes, func(s string) bool { return Domain(s).Holds(name) })
}
