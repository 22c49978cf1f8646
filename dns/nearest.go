package dns

import (
	"bytes"
	"net/netip"
	"slices"
	"strings"
)

// NearestPrefix before a name stands for its fit holders on the host that answers. If the asker sees none, it stands for the name itself.
// The Index does not know its host, so the caller of CutNearest or Meaning chooses among the holders.
const NearestPrefix = "nearest."

// CutNearest returns a canonical name without NearestPrefix, and reports whether it has cut that. The prefix may follow the labels of a
// service. It stays if the name that begins with it has a visible address, or if the rest has none. A rest of a single label is looked up in
// the domain. CutNearest allocates only for the name of a service.
func (x *Index) CutNearest(d Domain, name []byte, visible func(netip.Addr) bool) (rest []byte, ok bool) {
	host := name
	for range 2 { // _service._proto
		if bytes.HasPrefix(host, []byte("_")) {
			_, host, _ = bytes.Cut(host, []byte("."))
		}
	}
	if !bytes.HasPrefix(host, []byte(NearestPrefix)) {
		return name, false
	}
	service := name[:len(name)-len(host)]
	rest = host[len(NearestPrefix):]
	full := host
	if len(service) == 0 && bytes.IndexByte(rest, '.') < 0 {
		var room [MaxName]byte
		full = append(room[:0], host...)
		full = append(full, '.')
		full = append(full, d...)
	}
	switch {
	case !d.holdsBytes(full), x.Name(full).shows(visible), !x.Name(full[len(NearestPrefix):]).shows(visible):
		return name, false
	case len(service) == 0:
		return rest, true
	case x.Name(name).shows(visible): // a name may begin with an underscore
		return name, false
	}
	return slices.Concat(service, rest), true
}

// A BridgedAsker is an Asker that can tell which names its other server has for containers. NearestPrefix hides none of them.
type BridgedAsker interface {
	Asker
	// Bridged reports whether that server has NAME or NAME.NETWORK.
	Bridged(name string) bool
}

// meantNearest is like meant for a name that begins with NearestPrefix, and returns the meaning of the rest. visible is nil if the name
// lacks the prefix, or belongs to somebody as it is.
func (x *Index) meantNearest(d Domain, name, suffix string, by Asker) (full string, visible func(netip.Addr) bool) {
	rest, ok := strings.CutPrefix(name, NearestPrefix)
	qualified := suffix == string(d)
	if !ok || !qualified && strings.Contains(rest, ".") { // nearest.example.org may be a site
		return "", nil
	}
	target, visible := by.Means(rest, suffix)
	if visible == nil || x.Name([]byte(name+"."+string(d))).shows(by.Sees) {
		return "", nil
	}
	if b, ok := by.(BridgedAsker); ok && !qualified && b.Bridged(name) {
		return "", nil
	}
	return x.withAll(target+"."+string(d), false, by), visible
}
