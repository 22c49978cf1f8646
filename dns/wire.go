package dns

import (
	"fmt"
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/gossip"
)

// sizeOf returns the bytes that a record counts against its origin's limit.
func sizeOf(r *Record) int {
	size := 32 + len(r.Name) + len(r.OwnerID) + 16*len(r.Services)
	for _, host := range r.Hosts {
		size += 32 + len(host)
	}
	return size
}

// sameValue reports whether two records with one key are equal.
func sameValue(a, b *Record) bool {
	return a.Name == b.Name && a.Health == b.Health && a.Role == b.Role && slices.Equal(a.Services, b.Services) && slices.Equal(a.Hosts, b.Hosts)
}

func writeEntry(e entry) []byte {
	r := e.Value
	w := &WireEntry{
		Name: r.Name, Ident: r.OwnerID, Address: r.Addr.AsSlice(), Version: e.Version, Dead: e.Removed,
		Health: r.Health, Role: uint32(r.Role), Hosts: r.Hosts,
	}
	if IsWildcard(r.Name) {
		w.Name = swapPrefix(r.Name, WildcardPrefix, wirePrefix)
		w.Role = uint32(Alias) // so that a peer without wildcards prefers every other name in a reverse look-up
	}
	for _, s := range r.Services {
		w.Services = append(w.Services, &WireService{Name: s.Name, Proto: s.Proto, Port: uint32(s.Port)})
	}
	return gossip.MarshalProto(w)
}

// readEntry decodes and validates an entry from another peer.
func (c *Core) readEntry(data []byte) (entry, error) {
	var w WireEntry
	if err := proto.Unmarshal(data, &w); err != nil {
		return entry{}, fmt.Errorf("%w: %w", gossip.ErrMessage, err)
	}
	r := &Record{Name: w.Name, OwnerID: w.Ident, Health: w.Health, Role: Role(min(w.Role, 255)), Hosts: w.Hosts}
	r.Name = swapPrefix(r.Name, wirePrefix, WildcardPrefix)
	r.Addr, _ = netip.AddrFromSlice(w.Address) // check rejects an invalid address
	for _, s := range w.Services {
		// A port above 65535 becomes 0, which check rejects.
		r.Services = append(r.Services, Service{Name: s.Name, Proto: s.Proto, Port: uint16(min(s.Port, 65536))})
	}
	if !c.cfg.Domain.Holds(Canonical(r.Name)) {
		return entry{}, fmt.Errorf("%w: %q is not in %s", ErrRecord, r.Name, c.cfg.Domain)
	}
	r.Hosts = slices.DeleteFunc(r.Hosts, func(host string) bool { return !c.cfg.Domain.Holds(Canonical(host)) })
	return entry{Key: r.key(), Value: r, Version: w.Version, Removed: w.Dead}, r.check()
}
