package runtime

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"strconv"
	"strings"
)

// Lease describes a veth pair for an engine that configures its containers itself. The engine moves the free end into a container, names it
// and adds the addresses.
type Lease struct {
	ID        string // the engine's endpoint ID
	Segment   uint16
	MAC       MAC
	Addresses []netip.Prefix // that the engine will add
	MTU       int            // bytes; 0: the network's
	Guarded   bool           // it may use only this MAC address and these addresses
	Cached    bool           // see Attachment
}

const (
	// freePrefix starts the names of free ends on the default network. leasePrefix starts the names of both ends in other segments.
	freePrefix  = HostPrefix + "cl"
	leasePrefix = HostPrefix + "s"
)

// Names returns the names of the free end, in the host's namespace, and of the bridge port. In a segment the bridge is in another
// namespace, so both have the same name. A port on the default network cannot collide with a HostVeth: its suffix begins with "e", and that
// of a 32-bit inode with 0 or 1.
func (l Lease) Names() (free, port string) {
	if l.Segment != 0 {
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(l.ID)) // a hash.Hash never fails
		name := leasePrefix + digits(sum.Sum64(), 8)
		return name, name
	}
	sum := sha256.Sum256([]byte(l.ID))
	hash := "e" + digits(binary.BigEndian.Uint64(sum[:]), 6)
	return freePrefix + hash, PortPrefix + hash
}

// FreeName returns the name of the free end that belongs to a leased port, or "" if the port's name is no lease's.
func FreeName(port string) string {
	if hash, onDefault := strings.CutPrefix(port, PortPrefix+"e"); onDefault {
		return freePrefix + "e" + hash
	}
	if strings.HasPrefix(port, leasePrefix) {
		return port
	}
	return ""
}

// digits returns the last n digits of a number in base 36.
func digits(number uint64, n int) string {
	span := uint64(1)
	for range n {
		span *= 36
	}
	text := strconv.FormatUint(number%span, 36)
	return strings.Repeat("0", n-len(text)) + text
}

// PlanLease returns the steps that create the pair. The free end goes into the namespace ns, and the port on a bridge with that MTU.
func PlanLease(l Lease, bridge string, mtu int, ns Identity) []Step {
	l.MTU = Attachment{MTU: l.MTU}.FitMTU(mtu)
	free, port := l.Names()
	p := plan{ns: ns, host: port, inside: free, bridge: bridge, want: Attachment{MAC: l.MAC, MTU: l.MTU, PortMTU: mtu}}
	p.add(Step{Op: CreateVeth, Namespace: ns, Link: port, Peer: free, MAC: l.MAC, MTU: l.MTU})
	p.steps = append(p.steps, PortTuning(port)...)
	p.seen.Port = Port{Present: true, MTU: l.MTU}
	p.port()
	return p.steps
}

// PlanTuning returns the steps that restore the sysctls that an interface loses when an engine moves it.
func PlanTuning(t Target) []Step { return tuning(t.ID, t.Interface(), innerTuning) }
