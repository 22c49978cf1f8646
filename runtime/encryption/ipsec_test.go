package encryption

import (
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

var here = netip.MustParseAddr("192.0.2.1")

// there returns the address of the n-th peer.
func there(n int) netip.Addr { return netip.AddrFrom4([4]byte{198, 51, 100, byte(n)}) }

// kernelIPsec models the kernel's policies and states, with the oracle's checks.
type kernelIPsec struct {
	t        *rapid.T
	policies map[IPsecPolicy]bool
	states   map[IPsecState]bool
}

func (k *kernelIPsec) seen() IPsecSeen {
	var s IPsecSeen
	for p := range k.policies {
		s.Policies = append(s.Policies, p)
	}
	for st := range k.states {
		s.States = append(s.States, st)
	}
	return s
}

// step applies a step as the kernel would. Adding an existing entry or removing a missing one fails.
func (k *kernelIPsec) step(s IPsecStep) {
	switch s.Op {
	case AddPolicy, RemovePolicy:
		if k.policies[s.Policy] != (s.Op == RemovePolicy) {
			k.t.Fatalf("%s is refused", s)
		}
		k.policies[s.Policy] = s.Op == AddPolicy
		if s.Op == RemovePolicy {
			delete(k.policies, s.Policy)
		}
	default:
		if k.states[s.State] != (s.Op == RemoveState) {
			k.t.Fatalf("%s is refused", s)
		}
		k.states[s.State] = true
		if s.Op == RemoveState {
			delete(k.states, s.State)
		}
	}
}

// guarded reports whether all policies for a peer exist.
func (k *kernelIPsec) guarded(peer netip.Addr, port uint16) bool {
	return k.policies[IPsecPolicy{peer, port, Inward}] && k.policies[IPsecPolicy{peer, port, Outward}] && k.policies[IPsecPolicy{peer, port, Backward}]
}

func (k *kernelIPsec) count(to func(IPsecState) bool) int {
	n := 0
	for s := range k.states {
		if to(s) {
			n++
		}
	}
	return n
}

func drawIPsec(t *rapid.T, label string) []IPsec {
	var out []IPsec
	for n := range 3 {
		if !rapid.Bool().Draw(t, label+" wants the peer") {
			continue
		}
		s := IPsec{Local: here, Peer: there(n)}
		for range rapid.IntRange(0, 3).Draw(t, label+" generations") {
			s.In = append(s.In, ESPKey{SPI: rapid.Uint32Range(256, 260).Draw(t, "spi in")})
		}
		slices.SortFunc(s.In, func(a, b ESPKey) int { return int(a.SPI) - int(b.SPI) })
		s.In = slices.Compact(s.In)
		if rapid.Bool().Draw(t, label+" seals") {
			s.Out = &ESPKey{SPI: rapid.Uint32Range(300, 303).Draw(t, "spi out")}
		}
		out = append(out, s)
	}
	return out
}

// From any kernel state to any desired one, even on another port: traffic that is protected before and after is protected in between, no
// state exists without its policies, traffic with keys before and after always has keys, and the result is exactly the desired state.
func TestPlanIPsec(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		k := &kernelIPsec{t: t, policies: map[IPsecPolicy]bool{}, states: map[IPsecState]bool{}}
		before, after := drawIPsec(t, "before"), drawIPsec(t, "after")
		const port = 6784
		for _, s := range PlanIPsec(port, before, k.seen()) {
			k.step(s)
		}
		seals := map[netip.Addr]bool{}
		for _, s := range before {
			seals[s.Peer] = s.Out != nil
		}
		for _, s := range PlanIPsec(port, after, k.seen()) {
			k.step(s)
			k.check(before, after, seals)
		}
		if left := PlanIPsec(port, after, k.seen()); len(left) > 0 {
			t.Fatalf("left to do: %v", left)
		}
		wanted := 0
		for _, s := range after {
			wanted += len(s.In)
			if s.Out != nil {
				wanted++
			}
		}
		if len(k.policies) != 3*len(after) || len(k.states) != wanted {
			t.Fatalf("%d policies and %d states for %d shields with %d keys", len(k.policies), len(k.states), len(after), wanted)
		}
		for _, s := range PlanIPsec(port, nil, k.seen()) {
			k.step(s)
		}
		if len(k.policies)+len(k.states) > 0 {
			t.Fatalf("left: %v", k.seen())
		}
	})
}

func (k *kernelIPsec) check(before, after []IPsec, seals map[netip.Addr]bool) {
	for _, s := range after {
		was := slices.ContainsFunc(before, func(b IPsec) bool { return b.Peer == s.Peer })
		if was && !k.guarded(s.Peer, 6784) {
			k.t.Fatalf("%v is not guarded", s.Peer)
		}
		outward := func(st IPsecState) bool { return st.To == s.Peer }
		if was && seals[s.Peer] && s.Out != nil && k.count(outward) == 0 {
			k.t.Fatalf("nothing seals for %v", s.Peer)
		}
	}
	for s := range k.states {
		if !k.guarded(s.To, 6784) && !k.guarded(s.From, 6784) {
			k.t.Fatalf("state %v without its policies", s)
		}
	}
}

// A step's text names its subject and never the key.
func TestIPsecStepText(t *testing.T) {
	s := IPsecStep{Op: AddState, State: IPsecState{here, there(1), 0x1234}, Key: [ESPKeyLen]byte{1, 2, 3}}
	if got, want := s.String(), "add state 192.0.2.1 → 198.51.100.1 0x00001234"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	s = IPsecStep{Op: RemovePolicy, Policy: IPsecPolicy{there(1), 6784, Inward}}
	if got, want := s.String(), "remove policy in 198.51.100.1"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// Valid accepts only two unicast addresses of one IP version.
func TestIPsecValid(t *testing.T) {
	for text, ok := range map[[2]string]bool{
		{"192.0.2.1", "192.0.2.2"}: true, {"2001:db8::1", "2001:db8::2"}: true, {"fe80::1", "fe80::2"}: true,
		{"192.0.2.1", "192.0.2.1"}: false, {"127.0.0.1", "127.0.0.2"}: false, {"192.0.2.1", "2001:db8::2"}: false,
		{"0.0.0.0", "192.0.2.2"}: false, {"192.0.2.1", "224.0.0.1"}: false, {"::ffff:192.0.2.1", "::ffff:192.0.2.2"}: false,
		{"fe80::1%eth0", "fe80::2%eth0"}: false,
	} {
		s := IPsec{Local: netip.MustParseAddr(text[0]), Peer: netip.MustParseAddr(text[1])}
		if err := s.Valid(); (err == nil) != ok {
			t.Errorf("%v: %v", text, err)
		}
	}
	if (IPsec{}).Valid() == nil {
		t.Error("nothing is valid")
	}
}

// A restarted daemon keeps the states that it finds until it has its own keys. The previous outbound state stays briefly.
func TestAdopt(t *testing.T) {
	policies := []IPsecPolicy{{there(1), 6784, Outward}, {there(1), 6784, Inward}, {there(1), 6784, Backward}}
	in, out, other := IPsecState{there(1), here, 300}, IPsecState{here, there(1), 400}, IPsecState{there(1), there(9), 500}
	seen := IPsecSeen{Policies: policies, States: []IPsecState{in, out, other}}
	drop := func(s IPsecState, peer netip.Addr) IPsecStep {
		return IPsecStep{Op: RemoveState, Peer: peer, State: s}
	}
	gone := drop(other, there(1)) // of a local address that is gone
	for _, c := range []struct {
		name string
		s    IPsec
		want []IPsecStep
	}{
		{"adopts", IPsec{Adopt: true}, []IPsecStep{gone}},
		{"does not", IPsec{}, []IPsecStep{drop(out, there(1)), drop(in, there(1)), gone}},
		{"has keys to open with", IPsec{Adopt: true, In: []ESPKey{{SPI: 301}}}, []IPsecStep{
			{Op: AddState, Peer: there(1), State: IPsecState{there(1), here, 301}}, gone,
		}},
		{"has a key to seal with", IPsec{Adopt: true, Out: &ESPKey{SPI: 401}}, []IPsecStep{
			{Op: AddState, Peer: there(1), State: IPsecState{here, there(1), 401}}, gone,
		}},
		{"keeps what sealed until now, and adds nothing of it", IPsec{Out: &ESPKey{SPI: 401}, Spent: []ESPKey{{SPI: 399}, {SPI: 400}}}, []IPsecStep{
			{Op: AddState, Peer: there(1), State: IPsecState{here, there(1), 401}}, drop(in, there(1)), gone,
		}},
	} {
		c.s.Local, c.s.Peer = here, there(1)
		if got := PlanIPsec(6784, []IPsec{c.s}, seen); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// Exclusive peers share one inward policy for all addresses of their IP version. It goes with the last of them.
func TestPlanExclusive(t *testing.T) {
	const port = 6784
	v6 := IPsec{Local: netip.MustParseAddr("2001:db8::1"), Peer: netip.MustParseAddr("2001:db8::2"), Exclusive: true}
	want := []IPsec{{Local: here, Peer: there(1), Exclusive: true}, {Local: here, Peer: there(2), Exclusive: true}, v6}
	var seen IPsecSeen
	for _, s := range PlanIPsec(port, want, seen) {
		seen.Policies = append(seen.Policies, s.Policy)
	}
	all4 := IPsecPolicy{netip.IPv4Unspecified(), port, Inward}
	all6 := IPsecPolicy{netip.IPv6Unspecified(), port, Inward}
	if len(seen.Policies) != 3*len(want)+2 || !slices.Contains(seen.Policies, all4) || !slices.Contains(seen.Policies, all6) {
		t.Errorf("want three policies for each peer, and one for each IP version: %v", seen.Policies)
	}
	steps := PlanIPsec(port, want[1:2], seen)
	removes := func(p IPsecPolicy) bool {
		return slices.Contains(steps, IPsecStep{Op: RemovePolicy, Peer: p.Peer, Policy: p})
	}
	if removes(all4) || !removes(all6) {
		t.Errorf("want only the policy for IPv4 to stay: %v", steps)
	}
}
