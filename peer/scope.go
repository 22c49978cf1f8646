package peer

import (
	"maps"
	"slices"
)

// Scope says which peers this host may exchange data with while it has no control connection to them. The kernel path needs it, because
// that path outlives connections and daemons. A Scope is immutable.
type Scope struct {
	NoDiscovery bool     // see Config.NoDiscovery
	Targets     []string // the addresses of the targets, "host:port"; set only without discovery
	Dropped     []string // the addresses of forgotten targets
	Excluded    []Name   // forgotten and expelled peers
}

// ConnOrigin describes how the latest control connection with a peer was established.
type ConnOrigin struct {
	Dialled  string     `json:",omitempty"` // "host:port"; "" if the peer dialled
	Reserved bool       `json:",omitempty"` // this host ran without discovery
	Secrets  []SecretID `json:",omitempty"` // the passwords that the peer accepted
}

func (t ConnOrigin) equal(o ConnOrigin) bool {
	return t.Dialled == o.Dialled && t.Reserved == o.Reserved && slices.Equal(t.Secrets, o.Secrets)
}

// FirstScope returns the Scope of a Mesh that starts with these targets. It uses only the ports and NoDiscovery of cfg.
func FirstScope(cfg Config, targets []string) Scope {
	k := newDialler(cfg)
	return Scope{NoDiscovery: cfg.NoDiscovery, Targets: k.dialsOnly(cfg, targets)}
}

// dialsOnly returns the addresses that a host without discovery dials, or nil with discovery.
func (k *dialler) dialsOnly(cfg Config, targets []string) (addresses []string) {
	if !cfg.NoDiscovery {
		return nil
	}
	for _, t := range targets {
		addresses = append(addresses, k.addressesOf(t)...)
	}
	return addresses
}

func (m *Mesh) scope() Scope {
	k := &m.dialler
	s := Scope{
		NoDiscovery: m.cfg.NoDiscovery, Targets: k.dialsOnly(m.cfg, k.targets),
		Dropped: slices.Sorted(maps.Keys(k.dropped)), Excluded: slices.Collect(maps.Keys(k.forgotten)),
	}
	for _, r := range m.topo.rulings {
		if _, reused := m.topo.pins[r.Name]; r.Refused && !reused {
			s.Excluded = append(s.Excluded, r.Name)
		}
	}
	s.Excluded = slices.Concat(s.Excluded, m.topo.overdue, m.topo.expiredNames())
	slices.SortFunc(s.Excluded, Name.Compare)
	return s
}

// Excludes reports whether a peer was forgotten or expelled.
func (s Scope) Excludes(n Name) bool { return slices.Contains(s.Excluded, n) }

// bars returns why a peer is not expected back after its connection has ended, or "" if it is. tie is nil if no connection is known. A peer
// that dialled a host without discovery is expected back, because only that peer knows whether it will dial again.
func (s Scope) bars(n Name, tie *ConnOrigin) string {
	switch {
	case s.Excludes(n), tie != nil && slices.Contains(s.Dropped, tie.Dialled):
		return "it was forgotten or expelled"
	case s.NoDiscovery && tie != nil && (!tie.Reserved || tie.Dialled != "" && !slices.Contains(s.Targets, tie.Dialled)):
		return textUnconnected
	}
	return ""
}

const textUnconnected = "no connection with it, and --no-discovery"
