package ports

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// Interface returns a port's MAC address and IP addresses from the kernel, or false if it has no interface. For a port whose namespace is
// not known it returns the recorded values.
func (ps *Ports) Interface(p Port) (runtime.MAC, []netip.Prefix, bool, error) {
	if p.Unplaced() {
		return p.MAC, p.Addresses, true, nil
	}
	ps.mu.Lock()
	w := ps.wiring(p.Segment)
	ps.mu.Unlock()
	if w == nil {
		return runtime.MAC{}, nil, false, nil
	}
	return w.Interface(p.Target)
}

// Broken reports whether the interface of a port cannot carry traffic. It may enter the namespace.
func (ps *Ports) Broken(p Port) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	w := ps.wiring(p.Segment)
	return w != nil && !p.Unplaced() && w.Broken(p.Target)
}

// reserveTimeout is how long an engine may take from reserving or leasing a port to using it.
const reserveTimeout = time.Minute

// Returned lists the leased ports that Docker has moved from their containers back to the host. Docker has then told a stand-in for this
// daemon, because Reclaim removes an interface before that. It checks the ports of one owner, or all if ownerID is "".
func (ps *Ports) Returned(ownerID string) []Port {
	list := ps.Of(ownerID)
	if ownerID == "" {
		list = ps.Endpoints()
	}
	return slices.DeleteFunc(list, func(p Port) bool { return p.Unplaced() || p.FreeEnd() == "" })
}

// Lost forgets and returns the ports that have gone without notice. It checks the ports of one owner, or all if ownerID is "".
func (ps *Ports) Lost(ownerID string) (lost []Port) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	list := slices.Values(ps.Of(ownerID))
	if ownerID == "" {
		list = maps.Values(ps.list)
		ps.removeIdle(time.Now())
	}
	for p := range list {
		if !ps.lives(p) || ps.removeDeserted(p) || ps.removeUnmoved(p) {
			ps.Log.Info("a container is gone", "target", p.Target.Text, "owner", p.OwnerID(), "segment", p.Segment)
			ps.forget(p)
			lost = append(lost, p)
		} else {
			ps.releaseAbandoned(p)
		}
	}
	return lost
}

func (ps *Ports) lives(p Port) bool {
	switch w := ps.wiring(p.Segment); {
	case !p.Unwired:
		return w == nil || w.Lives(p.Target)
	case time.Since(p.since) < reserveTimeout:
		return true
	case p.Endpoint.Sandbox == "":
		return !p.Leased()
	}
	_, err := ps.Default.Resolve(p.Endpoint.Sandbox)
	return err == nil
}

// removeDeserted removes the interface of a container that has ended while its namespace lingers, and reports whether it did. Podman's
// service may hold a namespace for minutes, and the interface would answer for the container's addresses. Drivers release their ports
// themselves.
func (ps *Ports) removeDeserted(p Port) bool {
	w := ps.wiring(p.Segment)
	return w != nil && p.Endpoint.ID == "" && runtime.IsEngineID(p.ID) && netlink.Deserted(p.Target) && w.RemovePort(p.Target.HostPort()) == nil
}

// removeUnmoved removes a leased interface that Docker has not moved in time, and reports whether it did.
func (ps *Ports) removeUnmoved(p Port) bool {
	w := ps.wiring(p.Segment)
	return w != nil && p.Unplaced() && p.Age() >= reserveTimeout && p.FreeEnd() != "" && w.RemovePort(p.Target.HostPort()) == nil
}

// ForgetReused forgets the ports of a dead namespace whose inode t has reused. Without namespace cookies, it assumes reuse if t lacks the
// port's interface, unless the port belongs to the container ownerID. It returns the owner that has no port left as a result, or "".
func (ps *Ports) ForgetReused(t runtime.Target, ownerID string) (string, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	gone := ""
	for _, p := range ps.find(indexKey{space: t.ID}) {
		if p.OwnerID() == ownerID && (runtime.IsEngineID(ownerID) || t.Cookie != 0) {
			continue
		}
		reused, certain := p.Target.Reused(t)
		if w := ps.wiring(p.Segment); !certain && w != nil {
			_, _, present, err := w.Interface(inherit(t, p.Target))
			if err != nil {
				return "", err
			}
			reused = !present
		}
		if reused {
			if ps.forget(p); !ps.Has(p.OwnerID()) {
				gone = p.OwnerID()
			}
		}
	}
	return gone, nil
}
