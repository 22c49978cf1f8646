package runtime

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"strconv"
	"strings"
)

// Loan is an interface for an engine that wires its containers itself: the engine moves the free end into a container, names it and gives it
// its addresses.
type Loan struct {
	ID        string // the engine's, of the endpoint
	Segment   uint16
	MAC       MAC
	Addresses []netip.Prefix // that it will have
	MTU       int            // bytes; 0: the network's
	Guarded   bool           // it may use this MAC and these addresses only
}

const (
	// freePrefix starts the names of free ends on the common Ethernet, loanPrefix those of both ends in other segments.
	freePrefix  = HostPrefix + "cl"
	leasePrefix = HostPrefix + "s"
)

// Names returns the names of both ends: the free one in the host's network namespace, the port on the bridge. In a segment the bridge is in
// another namespace, and the names are the same. No port of the common Ethernet is called as HostVeth does: inodes of namespaces have 32
// bits, and so begin with 0 or 1 there.
func (l Loan) Names() (free, port string) {
	if l.Segment != 0 {
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(l.ID)) // never fails, hash.Hash
		name := leasePrefix + digits(sum.Sum64(), 8)
		return name, name
	}
	sum := sha256.Sum256([]byte(l.ID))
	hash := "e" + digits(binary.BigEndian.Uint64(sum[:]), 6)
	return freePrefix + hash, PortPrefix + hash
}

// digits writes the last n digits of a number in base 36.
func digits(number uint64, n int) string {
	span := uint64(1)
	for range n {
		span *= 36
	}
	text := strconv.FormatUint(number%span, 36)
	return strings.Repeat("0", n-len(text)) + text
}

// PlanLoan lists the steps that make one, with its free end in the namespace ns and its port on a bridge with that MTU.
func PlanLease(l Loan, bridge string, mtu int, ns Identity) []Step {
	l.MTU = Attachment{MTU: l.MTU}.FitMTU(mtu)
	free, port := l.Names()
	p := plan{ns: ns, host: port, inside: free, bridge: bridge, want: Attachment{MAC: l.MAC, MTU: l.MTU, PortMTU: mtu}}
	p.add(Step{Op: CreateVeth, Namespace: ns, Link: port, Peer: free, MAC: l.MAC, MTU: l.MTU})
	p.add(Step{Op: Tune, Link: port, Key: "net/ipv6/conf/%/disable_ipv6", Value: "1"})
	p.seen.Port = Port{Present: true, MTU: l.MTU}
	p.port()
	return p.steps
}

// PlanTuning lists the steps for what an interface loses when an engine moves it: its sysctls.
func PlanTuning(t Target) []Step {
	var steps []Step
	for _, s := range innerTuning {
		steps = append(steps, Step{Op: Tune, Namespace: t.ID, Link: t.Interface(), Key: s[0], Value: s[1]})
	}
	return steps
}
