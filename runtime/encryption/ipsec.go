package encryption

import (
	"fmt"
	"net/netip"
	"slices"
)

// IPsec is the desired protection of the VXLAN packets between this host and one address of a peer. While it is in the kernel, packets pass
// in ESP or not at all, even if there are no keys.
type IPsec struct {
	Local, Peer netip.Addr
	In          []ESPKey // all are accepted inbound
	Out         *ESPKey  // outbound key; nil blocks outbound packets
	Spent       []ESPKey // recent outbound keys, which packets in the kernel may still need
	// Used lists the SPIs of the keys that the kernel was given before. Their states are kept, but never added: a new outbound state would
	// repeat sequence numbers, which are the nonces, and a new inbound one would accept replays.
	Used []uint32
	// Adopt keeps the states of an earlier daemon, so that traffic survives a restart. A new Out takes over from an adopted outbound state,
	// because the kernel uses the newest.
	Adopt bool
	// Exclusive requires ESP from all addresses of Peer's IP version. The VXLAN device then accepts no stranger's packets even while the
	// host's nftables rules are flushed. It would also learn routes from them, and answer in clear text.
	Exclusive bool
}

// Valid returns an error unless Local and Peer are two unicast addresses of the same IP version.
func (s IPsec) Valid() error {
	for _, a := range []netip.Addr{s.Local, s.Peer} {
		if !a.IsValid() || a.IsUnspecified() || a.IsMulticast() || a.IsLoopback() || a.Zone() != "" || a.Is4In6() {
			return fmt.Errorf("IPsec between %v and %v: %v is not the address of a host on a network", s.Local, s.Peer, a)
		}
	}
	if s.Local.Is4() != s.Peer.Is4() || s.Local == s.Peer {
		return fmt.Errorf("IPsec between %v and %v: not two addresses of one family", s.Local, s.Peer)
	}
	return nil
}

// Direction is the direction of a policy.
type Direction uint8

// The directions.
const (
	Inward Direction = iota + 1
	Outward
	// Backward is the way of ICMP errors about Inward packets. A closed port or a firewall refuses a packet after it has been decrypted, and
	// the error would quote it in clear.
	Backward
)

// String names the direction in errors.
func (d Direction) String() string { return [...]string{"", "in", "out", "icmp"}[d] }

// IPsecPolicy requires ESP for the UDP packets from or to a peer's address, with any address of this host. Port is the destination port in
// both directions. A Backward policy blocks instead.
type IPsecPolicy struct {
	Peer      netip.Addr // the unspecified address stands for all, see IPsec.Exclusive
	Port      uint16
	Direction Direction
}

// IPsecState identifies a security association. It does not contain the key.
type IPsecState struct {
	From, To netip.Addr
	SPI      uint32
}

// IPsecSeen holds the daemon's policies and states in the kernel.
type IPsecSeen struct {
	Policies []IPsecPolicy
	States   []IPsecState
}

// IPsecOp is the operation of an IPsecStep.
type IPsecOp uint8

// The operations, in the order they are done.
const (
	AddPolicy IPsecOp = iota + 1
	AddState
	RemoveState
	RemovePolicy
)

// String names the operation in errors.
func (o IPsecOp) String() string {
	return [...]string{"", "add policy", "add state", "remove state", "remove policy"}[o]
}

// IPsecStep changes one policy or one state.
type IPsecStep struct {
	Op     IPsecOp
	Peer   netip.Addr      // invalid in a RemoveState for an unknown peer
	Policy IPsecPolicy     // of AddPolicy and RemovePolicy
	State  IPsecState      // of AddState and RemoveState
	Key    [ESPKeyLen]byte // of AddState
}

// String describes the step. It omits the key.
func (s IPsecStep) String() string {
	if s.Op == AddPolicy || s.Op == RemovePolicy {
		return fmt.Sprintf("%s %s %s", s.Op, s.Policy.Direction, s.Policy.Peer)
	}
	return fmt.Sprintf("%s %s → %s %#08x", s.Op, s.State.From, s.State.To, s.State.SPI)
}

// PlanIPsec returns the steps from the seen to the wanted state for the VXLAN packets of a port. Their order gives two guarantees:
//
//   - No packet that must be protected passes in clear text. Policies are added before states and removed after them.
//   - A key change loses no packet. Inbound states are added before outbound ones, and new states before old ones are removed.
//
// A state that is neither wanted nor adopted, such as one left by a crashed daemon, is removed.
func PlanIPsec(port uint16, want []IPsec, seen IPsecSeen) []IPsecStep {
	var policies []IPsecPolicy
	var inward, outward []IPsecStep
	used := map[IPsecState]bool{}
	peers, needed := map[netip.Addr]bool{}, map[IPsecState]bool{}
	adopts := map[[2]netip.Addr]bool{} // by source and destination
	for _, s := range want {
		if !peers[s.Peer] { // one peer may be paired with several local addresses
			policies = append(policies, IPsecPolicy{s.Peer, port, Outward}, IPsecPolicy{s.Peer, port, Inward}, IPsecPolicy{s.Peer, port, Backward})
		}
		all := IPsecPolicy{netip.PrefixFrom(s.Peer, 0).Masked().Addr(), port, Inward}
		if s.Exclusive && !slices.Contains(policies, all) {
			policies = append(policies, all)
		}
		peers[s.Peer] = true
		adopts[[2]netip.Addr{s.Peer, s.Local}], adopts[[2]netip.Addr{s.Local, s.Peer}] = s.Adopt, s.Adopt
		for _, k := range s.In {
			inward = append(inward, IPsecStep{Op: AddState, Peer: s.Peer, State: IPsecState{s.Peer, s.Local, k.SPI}, Key: k.Key})
		}
		if k := s.Out; k != nil {
			outward = append(outward, IPsecStep{Op: AddState, Peer: s.Peer, State: IPsecState{s.Local, s.Peer, k.SPI}, Key: k.Key})
		}
		for _, spi := range s.Used {
			used[IPsecState{s.Peer, s.Local, spi}] = true
			used[IPsecState{s.Local, s.Peer, spi}] = true
		}
		for _, k := range s.Spent {
			needed[IPsecState{s.Local, s.Peer, k.SPI}] = true
		}
	}
	steps := policySteps(AddPolicy, policies, seen.Policies)
	for _, s := range slices.Concat(inward, outward) {
		needed[s.State] = true
		if !used[s.State] && !slices.Contains(seen.States, s.State) {
			steps = append(steps, s)
		}
	}
	var last []IPsecStep // inbound states are removed after outbound ones
	for _, s := range seen.States {
		switch {
		case needed[s], adopts[[2]netip.Addr{s.From, s.To}]:
		case peers[s.To]:
			steps = append(steps, IPsecStep{Op: RemoveState, Peer: s.To, State: s})
		case peers[s.From]:
			last = append(last, IPsecStep{Op: RemoveState, Peer: s.From, State: s})
		default:
			last = append(last, IPsecStep{Op: RemoveState, State: s})
		}
	}
	return slices.Concat(steps, last, policySteps(RemovePolicy, seen.Policies, policies))
}

// policySteps returns a step for each policy in list that is not in except.
func policySteps(op IPsecOp, list, except []IPsecPolicy) (steps []IPsecStep) {
	for _, p := range list {
		if !slices.Contains(except, p) {
			steps = append(steps, IPsecStep{Op: op, Peer: p.Peer, Policy: p})
		}
	}
	return steps
}

// IPsecSupport holds, for each IP version, the reason why this kernel cannot encrypt, or "" if it can.
type IPsecSupport struct{ IPv4, IPv6 string }

// For returns the reason for the IP version of an address.
func (s IPsecSupport) For(a netip.Addr) string {
	if a.Unmap().Is4() {
		return s.IPv4
	}
	return s.IPv6
}
