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
	// Has reports whether an address is its own.
	Has(a netip.Addr) bool
	// Means returns what it means by NAME.SUFFIX: the visible addresses of TARGET.DOMAIN. There is at least one, unless the name is
	// kept for a holder that is down. visible is nil if it means no such name. The suffix may be "" or the domain.
	Means(name, suffix string) (target string, visible func(netip.Addr) bool)
	// Barred reports whether its other server must not be asked for a name, because it would give a wrong address.
	Barred(name string) bool
}

// Claim returns the name to resolve for a query, and the addresses that may be in the answer. visible is nil if the query is for the asker's
// other server.
//
// Every name in the domain is claimed. Outside it, only the asker's neighbours' addresses, services and reverse names are, so that other
// records of the same name stay public. A barred name is claimed without addresses.
func (x *Index) Claim(d Domain, name string, qtype uint16, by Asker) (full string, visible func(netip.Addr) bool) {
	if subnet, ok := parseReverseZone(name); ok {
		if _, named := x.Pointer(subnet.Addr()); named && subnet.IsSingleIP() && qtype == TypePTR && by.Sees(subnet.Addr()) {
			return name, by.Sees
		}
		return "", nil
	}
	service, host := "", name
	if parts := strings.SplitN(name, ".", 3); len(parts) == 3 && strings.HasPrefix(name, "_") && strings.HasPrefix(parts[1], "_") {
		service, host = strings.TrimSuffix(name, parts[2]), parts[2]
	}
	if name == string(d) || d.Holds(name) {
		if full, visible = x.meant(d, strings.TrimSuffix(host, "."+string(d)), string(d), by); visible == nil {
			return name, by.Sees
		}
		return service + full, visible
	}
	if service == "" && qtype != TypeA && qtype != TypeAAAA || service != "" && qtype != TypeSRV {
		return "", nil
	}
	for end := len(host); end > 0; end = strings.LastIndexByte(host[:end], '.') {
		full, visible = x.meant(d, host[:end], strings.TrimPrefix(host[end:], "."), by)
		if visible != nil && (service == "" || x.serves(service+full, visible)) {
			return service + full, visible
		}
	}
	if service == "" && by.Barred(name) {
		return name + "." + string(d), func(netip.Addr) bool { return false }
	}
	return "", nil
}

// meant returns Asker.Means with a qualified name. That name has allPrefix if the given one has it, or if the asker is one of its unfit
// holders: a replica must find itself and the others before it can become healthy.
func (x *Index) meant(d Domain, name, suffix string, by Asker) (full string, visible func(netip.Addr) bool) {
	target, visible := by.Means(name, suffix)
	rest, all := strings.CutPrefix(name, allPrefix)
	if all = all && visible == nil && !strings.Contains(rest, "."); all { // tasks.example.org may be a site
		target, visible = by.Means(rest, suffix)
	}
	if visible == nil {
		return "", nil
	}
	full = target + "." + string(d)
	if all || slices.ContainsFunc(x.under(full), func(o Owned) bool { return o.Health != "" && o.Health != Away && by.Has(o.Addr) }) {
		if x.Name([]byte(allPrefix+full)) == nil { // a container in any network may have that very name
			full = allPrefix + full
		}
	}
	return full, visible
}

// serves reports whether a service has a visible target.
func (x *Index) serves(name string, visible func(netip.Addr) bool) bool {
	return slices.ContainsFunc(x.service([]byte(name), TypeSRV).Targets, func(t Target) bool { return visible(t.Addr) })
}

// Shows reports whether a canonical name has a visible address. A single-label name is looked up in the domain.
func (x *Index) Shows(d Domain, name string, visible func(netip.Addr) bool) bool {
	s, _ := x.holders([]byte(d.Qualify(name)))
	return s != nil && slices.ContainsFunc(s.Entries, func(o Owned) bool { return visible(o.Addr) })
}

// MayClaim reports, without a catalogue, whether Claim may hold for a name. suffixes are the domain and those that the asker may mean. It
// misses the names with a dot that are registered as such.
func MayClaim(name string, suffixes []string) bool {
	_, reverse := parseReverseZone(name)
	short := name != "" && !strings.Contains(strings.TrimPrefix(name, allPrefix), ".")
	return reverse || short || slices.ContainsFunc(suffixes, func(s string) bool { return Domain(s).Holds(name) })
}
