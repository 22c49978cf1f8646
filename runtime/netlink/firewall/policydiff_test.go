package firewall

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// contents dumps a policy's table: the rules of each chain in order, and the elements of each set.
func contents(t *testing.T, h *Firewall) string {
	t.Helper()
	rules := map[string][]string{}
	dump(t, h, unix.NFT_MSG_GETRULE, "", func(ad *mnl.AttributeDecoder) {
		chain, what := "", ""
		for ad.Next() {
			switch ad.Type() {
			case unix.NFTA_RULE_CHAIN:
				chain = ad.String()
			case unix.NFTA_RULE_EXPRESSIONS:
				what = fmt.Sprintf("%x", ad.Bytes())
			}
		}
		rules[chain] = append(rules[chain], what)
	})
	var out []string
	for chain, list := range rules {
		out = append(out, chain+": "+strings.Join(list, "\n    "))
	}
	seen, err := nft.Inspect(h.ns, h.policy.table())
	must(t, err)
	out = append(out, "counters: "+strings.Join(slices.Sorted(maps.Keys(seen.Counters)), " "))
	for _, set := range seen.Sets {
		if out = append(out, set); !strings.HasPrefix(set, "midway") && !strings.HasPrefix(set, "inflight") { // their elements expire
			out = append(out, set+": "+strings.Join(elementsOf(t, h, set), " "))
		}
	}
	slices.Sort(out)
	return strings.Join(out, "\n")
}

func elementsOf(t *testing.T, h *Firewall, set string) (out []string) {
	t.Helper()
	dump(t, h, unix.NFT_MSG_GETSETELEM, set, func(ad *mnl.AttributeDecoder) {
		for ad.Next() {
			if ad.Type() == unix.NFTA_SET_ELEM_LIST_ELEMENTS {
				ad.Nested(func(in *mnl.AttributeDecoder) error {
					for in.Next() {
						out = append(out, fmt.Sprintf("%x", in.Bytes()))
					}
					return nil
				})
			}
		}
	})
	slices.Sort(out)
	return out
}

// dump calls take with each raw message about the rules of the policy's table, or about the elements of one of its sets.
func dump(t *testing.T, h *Firewall, kind int, set string, take func(*mnl.AttributeDecoder)) {
	t.Helper()
	conn, err := mnl.Dial(unix.NETLINK_NETFILTER, &mnl.Config{NetNS: h.ns.FD()})
	must(t, err)
	defer conn.Close()
	ae := mnl.NewAttributeEncoder()
	ae.String(unix.NFTA_TABLE_NAME, h.policy.table().Name)
	if set != "" {
		ae.String(unix.NFTA_SET_ELEM_LIST_SET, set)
	}
	data, err := ae.Encode()
	must(t, err)
	got, err := conn.Execute(mnl.Message{
		Header: mnl.Header{Type: mnl.HeaderType(unix.NFNL_SUBSYS_NFTABLES<<8 | kind), Flags: mnl.Request | mnl.Dump},
		Data:   append([]byte{unix.NFPROTO_BRIDGE, 0, 0, 0}, data...),
	})
	must(t, err)
	for _, m := range got {
		ad, err := mnl.NewAttributeDecoder(m.Data[4:])
		must(t, err)
		take(ad)
	}
}

// shuffled returns a policy that shares most rules with last, so that some maps, unions and runs of its plan stay.
func shuffled(rng *rand.Rand, last *runtime.Policy) *runtime.Policy {
	p := &runtime.Policy{Allow: rng.IntN(2) == 0, Sides: []runtime.Side{{Text: "*", Any: true}}, Members: [][]netip.Addr{nil}}
	for i := range 40 {
		s := runtime.Side{Text: fmt.Sprint("g", i), Dynamic: true}
		if i%9 == 0 {
			for k := range 1 + rng.IntN(5) {
				s.Nets = append(s.Nets, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i), byte(2 * k), 0}), 24))
			}
		}
		var members []netip.Addr
		for range rng.IntN(3) {
			members = append(members, netip.AddrFrom4([4]byte{10, 200, 0, byte(rng.IntN(60))}), netip.AddrFrom16([16]byte{0: 0xfd, 15: byte(rng.IntN(60))}))
		}
		slices.SortFunc(members, netip.Addr.Compare)
		p.Sides, p.Members = append(p.Sides, s), append(p.Members, slices.Compact(members))
	}
	rule := func(i int) runtime.PolicyRule {
		r := runtime.PolicyRule{Text: fmt.Sprint("rule ", i), Allow: i%3 > 0, From: i % 41, To: (i * 7) % 41}
		if i < 500 { // the rule's content follows from its text
			r.Protos, r.Ports = []uint8{6, 17}[:1+i%2], []runtime.PortRange{{First: uint16(i), Last: uint16(i + i%5)}}
		} else if i%50 == 0 {
			r.Protos = []uint8{1, 47}
		}
		return r
	}
	if last != nil {
		p.Rules = slices.Clone(last.Rules)
	}
	for range 1 + rng.IntN(5) {
		if n := len(p.Rules); n > 0 {
			at := rng.IntN(n)
			p.Rules = slices.Delete(p.Rules, at, at+1)
		}
	}
	for len(p.Rules) < 150 {
		p.Rules = slices.Insert(p.Rules, rng.IntN(len(p.Rules)+1), rule(rng.IntN(1000)))
	}
	slices.SortStableFunc(p.Rules, func(a, b runtime.PolicyRule) int { return len(b.Ports) - len(a.Ports) }) // those with ports first
	return p
}

// Incremental changes of policies and members leave the same table as a full rewrite. Damage by other programs is noticed and repaired.
func TestPolicyDifferences(t *testing.T) {
	skip.UnderRace(t)
	h := host(t)
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // none: 0
	rng := rand.New(rand.NewPCG(seed, 1))
	var last *runtime.Policy
	kinds := map[string]int{}
	planOf := func(p *runtime.Policy) runtime.PolicyPlan {
		if h.policy.plain {
			return runtime.PlainPlan(p)
		}
		return runtime.PlanPolicy(p)
	}
	for step := range 18 {
		last = shuffled(rng, last)
		h.policy.plain = step/6 == 1 // as for an old kernel, and back
		plan := planOf(last)
		must(t, h.SetPolicy(last))
		for range rng.IntN(4) {
			c := runtime.PolicyChange{Side: 1 + rng.IntN(40), Addr: netip.AddrFrom4([4]byte{10, 200, 0, byte(rng.IntN(60))})}
			c.Added = !slices.Contains(h.policy.policy.Members[c.Side], c.Addr)
			must(t, h.ChangeMembers([]runtime.PolicyChange{c}))
		}
		if ok, err := h.policy.intact(); err != nil || !ok {
			seen, _ := nft.Inspect(h.ns, h.policy.table())
			t.Fatalf("step %d: %v: the table is not as it was written: %+v", step, err, shapeOf(seen))
		}
		if step%6 == 5 { // damage the table, possibly just before the next change
			breakTable(t, h, rng)
			if ok, err := h.policy.intact(); err != nil || ok {
				t.Fatalf("step %d: nobody notices that the table is broken: %v", step, err)
			}
			if step%4 == 1 {
				last = shuffled(rng, last)
				must(t, h.SetPolicy(last))
			}
			must(t, h.RepairRules())
			plan = planOf(h.policy.policy)
		}
		kinds["unions"] += len(plan.Unions)
		for _, p := range plan.Parts {
			kinds["leaves"] += len(p.Leaves)
		}
		changed := strings.Split(contents(t, h), "\n")
		for range 2 { // each takes the other edition
			seen, err := nft.Inspect(h.ns, h.policy.table())
			must(t, err)
			must(t, h.policy.writeAll(seen, false, plan))
		}
		again := strings.Split(contents(t, h), "\n")
		for i := range max(len(changed), len(again)) {
			if i >= len(changed) || i >= len(again) || changed[i] != again[i] {
				t.Fatalf("step %d: of the table that grew there is\n%s\nand made anew\n%s", step, changed[min(i, len(changed)-1)], again[min(i, len(again)-1)])
			}
		}
	}
	if kinds["unions"] == 0 || kinds["leaves"] == 0 {
		t.Errorf("a poor test: plans have %v", kinds)
	}
}

// breakTable deletes some rules, as another program could.
func breakTable(t *testing.T, h *Firewall, rng *rand.Rand) {
	t.Helper()
	b := h.policy.table().Batch()
	if rng.IntN(2) == 0 {
		b.FlushChain("known4")
	} else {
		for name := range h.policy.written.chains {
			if strings.HasPrefix(name, "run4") || name == "rules4" { // a plain plan has no runs
				b.FlushChain(name)
				break
			}
		}
	}
	must(t, h.commit(b))
}
