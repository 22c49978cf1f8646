package ports

import (
	"errors"
	"maps"
	"net/netip"
	"slices"

	"weave.example/weave/runtime"
)

// Guards is the part of a Wiring that keeps containers to their addresses.
type Guards interface {
	// Allow replaces the addresses that an interface may use besides its own. It does not enter the namespace.
	Allow(a runtime.Attachment) error
	// Forgeries returns what the guards have dropped of late, by runtime.Target.HostPort.
	Forgeries() (map[string]runtime.Forgery, error)
}

// Allow replaces the addresses that an owner's ports may use besides their own. allowed returns them for a port, and must not call ps.
func (ps *Ports) Allow(ownerID string, allowed func(Port) []netip.Prefix) error {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var errs []error
	for _, was := range ps.Of(ownerID) {
		now := was
		now.Allowed = allowed(was)
		if slices.Equal(was.Allowed, now.Allowed) {
			continue
		}
		if g, ok := ps.wiring(now.Segment).(Guards); ok {
			errs = append(errs, g.Allow(ps.desired(now)))
		}
		ps.replace(was, now) // also after an error, since the guard's repair applies it
	}
	return errors.Join(errs...)
}

// MayUse reports whether a port's guard lets frames from an address pass.
func (ps *Ports) MayUse(p Port, a netip.Addr) bool {
	return !ps.guarded(p) || p.Allows(a) || a.IsUnspecified() || a == runtime.LinkLocal(p.MAC) || slices.Contains(Addrs(p.Addresses), a)
}

// MayUseMAC is like MayUse for a MAC address.
func (ps *Ports) MayUseMAC(p Port, mac runtime.MAC) bool {
	return !ps.guarded(p) || p.MAC.IsZero() || mac == p.MAC
}

// Allows reports whether an address is among those that a port may use besides its own.
func (p Port) Allows(a netip.Addr) bool {
	return slices.ContainsFunc(p.Allowed, func(s netip.Prefix) bool { return s.Contains(a) })
}

// A Forger is a port whose guard has dropped frames of late. The Forgery lists only sources that the port may not use.
type Forger struct {
	Port    Port
	Forgery runtime.Forgery
}

// Forgers lists the ports whose guards have dropped frames of late. It omits those that may use all sources by now. While ports are
// changing it returns the last list, so that the status does not wait for the disk or a namespace. The caller must not change the list.
func (ps *Ports) Forgers() []Forger {
	if ps.mu.TryLock() { // keeps the segments open
		ps.forgers.Store(new(ps.readForgers()))
		ps.mu.Unlock()
	}
	if list := ps.forgers.Load(); list != nil {
		return *list
	}
	return nil
}

func (ps *Ports) readForgers() (list []Forger) {
	for _, segment := range slices.Sorted(maps.Keys(ps.count)) {
		g, ok := ps.wiring(segment).(Guards)
		if !ok {
			continue
		}
		all, err := g.Forgeries()
		if err != nil {
			ps.Log.Debug("cannot read what the guards have dropped", "segment", segment, "err", err)
		}
		for _, name := range slices.Sorted(maps.Keys(all)) {
			p, known := ps.list[key{segment, name}]
			f := all[name]
			listed := len(f.Addrs)
			f.Addrs = slices.DeleteFunc(f.Addrs, func(a netip.Addr) bool { return ps.MayUse(p, a) })
			f.MACs = slices.DeleteFunc(f.MACs, func(mac runtime.MAC) bool { return ps.MayUseMAC(p, mac) })
			if known && (listed == 0 || len(f.Addrs)+len(f.MACs) > 0) {
				list = append(list, Forger{p, f})
			}
		}
	}
	return list
}
