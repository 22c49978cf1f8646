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

// A Meaning is what a query stands for.
type Meaning struct {
	Name    string                // the name to resolve; for a reverse name, the answer
	Visible func(netip.Addr) bool // the addresses that may be in the answer; nil if the query is for the asker's other server
	Nearest bool                  // see NearestPrefix, which Name lacks
}

// Meaning decides whether weave claims a query, and what it then stands for.
//
// Every name in the domain is claimed. Outside it, only the asker's neighbours' addresses, services and reverse names are, so that other
// records of the same name stay public. A barred name is claimed without addresses.
func (x *Index) Meaning(d Domain, name string, qtype uint16, by Asker) Meaning {
	if subnet, ok := parseReverseZone(name); ok {
		if subnet.IsSingleIP() && qtype == TypePTR && by.Sees(subnet.Addr()) {
			if pointer := x.pointerFor(d, subnet.Addr(), by); pointer != "" {
				return Meaning{Name: pointer, Visible: none}
			}
		}
		return Meaning{}
	}
	if match, ok := x.Match(d, []byte(name), by.Sees); ok {
		name = string(match)
	}
	service, host := "", name
	if parts := strings.SplitN(name, ".", 3); len(parts) == 3 && strings.HasPrefix(name, "_") && strings.HasPrefix(parts[1], "_") {
		service, host = strings.TrimSuffix(name, parts[2]), parts[2]
	}
	if name == string(d) || d.Holds(name) {
		short := strings.TrimSuffix(host, "."+string(d))
		if full, visible := x.meant(d, short, string(d), by); visible != nil {
			return Meaning{Name: service + full, Visible: visible}
		}
		if full, visible := x.meantNearest(d, short, string(d), by); visible != nil {
			return Meaning{Name: service + full, Visible: visible, Nearest: true}
		}
		rest, nearest := x.CutNearest(d, []byte(name), by.Sees)
		return Meaning{Name: string(rest), Visible: by.Sees, Nearest: nearest}
	}
	if service == "" && qtype != TypeA && qtype != TypeAAAA || service != "" && qtype != TypeSRV {
		return Meaning{}
	}
	var nearest Meaning // gives way to a container called nearest, in a network that is called like the rest
	for end := len(host); end > 0; end = strings.LastIndexByte(host[:end], '.') {
		suffix := strings.TrimPrefix(host[end:], ".")
		full, visible := x.meant(d, host[:end], suffix, by)
		if visible != nil && (service == "" || x.serves(service+full, visible)) {
			return Meaning{Name: service + full, Visible: visible}
		}
		if visible != nil {
			nearest = Meaning{}
			continue
		}
		full, visible = x.meantNearest(d, host[:end], suffix, by)
		if visible != nil && (service == "" || x.serves(service+full, visible)) {
			nearest = Meaning{Name: service + full, Visible: visible, Nearest: true}
		}
	}
	if service == "" && by.Barred(name) {
		return Meaning{Name: name + "." + string(d), Visible: none}
	}
	return nearest
}

func none(netip.Addr) bool { return false }

// meant returns Asker.Means with a qualified name, which has allPrefix if the given one has it or withAll adds it.
func (x *Index) meant(d Domain, name, suffix string, by Asker) (full string, visible func(netip.Addr) bool) {
	target, visible := by.Means(name, suffix)
	rest, all := strings.CutPrefix(name, allPrefix)
	if all = all && visible == nil && !strings.Contains(rest, "."); all { // tasks.example.org may be a site
		target, visible = by.Means(rest, suffix)
	}
	if visible == nil {
		return "", nil
	}
	return x.withAll(target+"."+string(d), all, by), visible
}

// withAll adds allPrefix to a qualified name if all is true, or if the asker is one of its unfit holders: a replica must find itself and the
// others before it can become healthy.
func (x *Index) withAll(full string, all bool, by Asker) string {
	if all || slices.ContainsFunc(x.under(full), func(o Owned) bool { return o.Health != "" && o.Health != Away && by.Has(o.Addr) }) {
		if x.Name([]byte(allPrefix+full)) == nil { // a container in any network may have that very name
			return allPrefix + full
		}
	}
	return full
}

// serves reports whether a service has a visible target.
func (x *Index) serves(name string, visible func(netip.Addr) bool) bool {
	return slices.ContainsFunc(x.service([]byte(name), TypeSRV).Targets, func(t Target) bool { return visible(t.Addr) })
}

// Shows reports whether a canonical name has a visible address. A single-label name is looked up in the domain.
func (x *Index) Shows(d Domain, name string, visible func(netip.Addr) bool) bool {
	s, _ := x.holders([]byte(d.Qualify(name)))
	return s.shows(visible)
}

// shows reports whether a set, which may be nil, has a visible address.
func (s *Set) shows(visible func(netip.Addr) bool) bool {
	return s != nil && slices.ContainsFunc(s.Entries, func(o Owned) bool { return visible(o.Addr) })
}

// MayClaim reports, without a catalogue, whether Meaning may claim a name. suffixes are the domain and those that the asker may mean. It
// misses the names with a dot that are registered as such.
func MayClaim(name string, suffixes []string) bool {
	_, reverse := parseReverseZone(name)
	rest, all := strings.CutPrefix(name, allPrefix)
	if !all {
		rest = strings.TrimPrefix(name, NearestPrefix)
	}
	short := name != "" && !strings.Contains(rest, ".")
	return reverse || short || slices.ContainsFunc(suffixes, func(s string) bool { return Domain(s).Holds(name) })
}
