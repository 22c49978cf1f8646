package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// stranger adds another program's forward chain with these rules.
func stranger(t *testing.T, h *Firewall, family nftables.TableFamily, table, chain string, policy nftables.ChainPolicy, rules ...[]expr.Any) *nftables.Chain {
	t.Helper()
	conn := library(t, h.ns)
	in := conn.AddTable(&nftables.Table{Name: table, Family: family})
	c := conn.AddChain(&nftables.Chain{
		Table: in, Name: chain, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter, Policy: &policy,
	})
	for _, r := range rules {
		conn.AddRule(&nftables.Rule{Table: in, Chain: c, Exprs: r})
	}
	must(t, conn.Flush())
	return c
}

// oursIn returns the labels of weave's rules in a chain, and the number of other rules.
func oursIn(t *testing.T, h *Firewall, c *nftables.Chain) (labels []string, theirs int) {
	t.Helper()
	conn := library(t, h.ns)
	rules, err := conn.GetRules(c.Table, c)
	must(t, err)
	ours, others := h.split(rules)
	return h.labels(ours), len(others)
}

func flush(t *testing.T, h *Firewall) {
	t.Helper()
	conn := library(t, h.ns)
	conn.FlushRuleset()
	must(t, conn.Flush())
}

func eventually(t *testing.T, limit time.Duration, check func() error) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	deadline := time.Now().Add(limit)
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		<-tick.C
	}
}

var (
	reject  = []expr.Any{&expr.Counter{}, &expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED}}
	letPass = []expr.Any{&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept}}
)

// The administrator's rules in DOCKER-USER come before weave's, and Docker's own after them.
func TestExposeBehindDockerUser(t *testing.T) {
	h := host(t)
	conn := library(t, h.ns)
	conn.AddChain(&nftables.Chain{Table: conn.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamilyIPv4}), Name: "DOCKER-USER"})
	must(t, conn.Flush())
	jump := []expr.Any{&expr.Counter{}, &expr.Verdict{Kind: expr.VerdictJump, Chain: "DOCKER-USER"}}
	c := stranger(t, h, nftables.TableFamilyIPv4, "filter", "FORWARD", nftables.ChainPolicyDrop, jump, letPass)
	expose(t, h, "10.2.1.10/24")
	rules, err := conn.GetRules(c.Table, c)
	must(t, err)
	if got := h.labels(rules); !slices.Equal(got, []string{"", "within", "from 10.2.1.0/24", "to 10.2.1.0/24", ""}) {
		t.Errorf("the chain has %q", got)
	}
}

// Chains that drop by policy or by their last rule get weave's rules, and other chains are left alone. A reset restores all of them.
func TestExposeBesideOthers(t *testing.T) {
	h := host(t)
	drops, passes := nftables.ChainPolicyDrop, nftables.ChainPolicyAccept
	docker := stranger(t, h, nftables.TableFamilyIPv4, "filter", "FORWARD", drops, letPass)
	six := stranger(t, h, nftables.TableFamilyIPv6, "filter", "FORWARD", drops)
	firewalld := stranger(t, h, nftables.TableFamilyINet, "firewalld", "filter_FORWARD", passes, letPass, reject)
	quiet := stranger(t, h, nftables.TableFamilyINet, "counts", "forward", passes, []expr.Any{&expr.Counter{}})
	if w := expose(t, h, "10.2.1.10/24", "fd00:1::10/64"); len(w) > 0 {
		t.Error(w)
	}
	v4, v6 := []string{"within", "from 10.2.1.0/24", "to 10.2.1.0/24"}, []string{"from fd00:1::/64", "to fd00:1::/64"}
	check := func(c *nftables.Chain, want []string, theirs int) {
		t.Helper()
		if got, others := oursIn(t, h, c); !slices.Equal(got, want) || others != theirs {
			t.Errorf("in %s %s: %v and %d of theirs, want %v and %d", c.Table.Name, c.Name, got, others, want, theirs)
		}
	}
	for range 2 { // idempotent
		check(docker, v4, 1)
		check(six, append([]string{"within"}, v6...), 0)
		check(firewalld, append(slices.Clone(v4), v6...), 2)
		check(quiet, nil, 1)
		expose(t, h, "10.2.1.10/24", "fd00:1::10/64")
	}
	expose(t, h)
	check(docker, []string{"within"}, 1)
	h.ResetRules()
	check(docker, nil, 1)
	check(six, nil, 0)
	check(firewalld, nil, 2)
	check(quiet, nil, 1)
}

// Correct rules are not rewritten: none gets a new handle.
func TestExposeChangesNothingTwice(t *testing.T) {
	h := host(t)
	c := stranger(t, h, nftables.TableFamilyIPv4, "filter", "FORWARD", nftables.ChainPolicyDrop)
	handles := func() (out []uint64) {
		conn := library(t, h.ns)
		for _, in := range []*nftables.Chain{c, {Table: libraryTable(h.table()), Name: "postrouting"}, {Table: libraryTable(h.table()), Name: "forward"}} {
			rules, err := conn.GetRules(in.Table, in)
			must(t, err)
			for _, r := range rules {
				out = append(out, r.Handle)
			}
		}
		return out
	}
	expose(t, h, "10.2.1.10/24")
	before := handles()
	expose(t, h, "10.2.1.10/24")
	must(t, h.RepairRules())
	if now := handles(); !slices.Equal(now, before) || len(now) != 3+3+6 {
		t.Errorf("handles %v, before %v", now, before)
	}
}

// iptables-save and -restore turn comments into matches. Such rules are still recognized.
func TestExposeKnowsRestoredRules(t *testing.T) {
	h := host(t)
	info := xt.Comment(h.comment("within"))
	rule := []expr.Any{&expr.Match{Name: "comment", Info: &info}, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept}}
	c := stranger(t, h, nftables.TableFamilyIPv4, "filter", "FORWARD", nftables.ChainPolicyDrop, rule, rule)
	expose(t, h)
	if got, theirs := oursIn(t, h, c); !slices.Equal(got, []string{"within"}) || theirs != 0 {
		t.Errorf("%v and %d others", got, theirs)
	}
	h.ResetRules()
	if got, theirs := oursIn(t, h, c); len(got)+theirs != 0 {
		t.Errorf("a reset left %v and %d others", got, theirs)
	}
}

// Two daemons on one host do not mistake each other's rules for their own.
func TestExposeBesideAnotherDaemon(t *testing.T) {
	h := host(t)
	c := stranger(t, h, nftables.TableFamilyIPv4, "filter", "FORWARD", nftables.ChainPolicyDrop)
	second := New(h.ns, "weave2", 0, h.log)
	expose(t, h, "10.2.1.10/24")
	expose(t, second, "10.3.1.10/24")
	second.ResetRules()
	if got, theirs := oursIn(t, h, c); len(got) != 3 || theirs != 0 {
		t.Errorf("the first one's are %v, beside %d", got, theirs)
	}
}

// The watch notices flushed rules and new chains.
func TestWatchRules(t *testing.T) {
	h := host(t)
	expose(t, h, "10.2.1.10/24")
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- h.Watch(ctx, h.RepairRules) }()
	own := &nftables.Chain{Table: libraryTable(h.table()), Name: "postrouting"}
	whole := func(c *nftables.Chain, n int) {
		t.Helper()
		began := time.Now()
		eventually(t, 5*time.Second, func() error {
			conn := library(t, h.ns)
			rules, err := conn.GetRules(c.Table, c)
			if err != nil || len(rules) != n {
				return fmt.Errorf("%d rules in %s %s, want %d (%w)", len(rules), c.Table.Name, c.Name, n, err)
			}
			return nil
		})
		t.Logf("%s %s whole after %v", c.Table.Name, c.Name, time.Since(began).Round(time.Millisecond))
	}
	whole(own, 3)
	for range 3 {
		flush(t, h)
		whole(own, 3)
	}
	whole(stranger(t, h, nftables.TableFamilyIPv4, "filter", "FORWARD", nftables.ChainPolicyDrop), 3)
	whole(stranger(t, h, nftables.TableFamilyINet, "firewalld", "filter_FORWARD", nftables.ChainPolicyAccept, reject), 3+1)
	open := stranger(t, h, nftables.TableFamilyINet, "later", "closed", nftables.ChainPolicyAccept)
	h.mu.Lock()
	_, err := h.assertRules()
	h.mu.Unlock()
	must(t, err)
	whole(open, 0)
	stranger(t, h, nftables.TableFamilyINet, "later", "closed", nftables.ChainPolicyAccept, reject)
	whole(open, 3+1)
	h.ResetRules()
	flush(t, h)
	stop()
	select {
	case err := <-ended:
		must(t, err)
	case <-time.After(5 * time.Second):
		t.Fatal("the watch does not end")
	}
	conn := library(t, h.ns)
	tables, err := conn.ListTables()
	must(t, err)
	if len(tables) > 0 {
		t.Errorf("rules came back after a reset: %s", tables[0].Name)
	}
}

// The engines' bridges are no sources. A new interface that only begins like Docker's bridges is exempt from their rule.
func TestRulesFollowBridges(t *testing.T) {
	h := host(t)
	h.RouteFrom([]netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")})
	_, err := h.SetExposed([]runtime.Exposure{{Prefix: netip.MustParsePrefix("10.2.1.1/24")}})
	must(t, err)
	var watching sync.WaitGroup
	watching.Go(func() { _ = h.Watch(t.Context(), h.RepairRules) })
	t.Cleanup(watching.Wait) // before the namespace closes
	labels := func() []string {
		conn := library(t, h.ns)
		rules, err := conn.GetRules(libraryTable(h.table()), &nftables.Chain{Table: libraryTable(h.table()), Name: "forward"})
		must(t, err)
		return h.labels(rules)
	}
	drops := []string{
		"nothing enters at docker0", "nothing enters at docker_gwbridge", "nothing enters at weaveout", "nothing enters at br-",
		"nothing enters at podman", "nothing enters at cni-podman", "routed from 10.0.0.0/8", "nothing enters", "nothing from ::/0",
	}
	if got := labels(); !slices.Equal(got, append([]string{"within", "answers", "led", "opened"}, drops...)) {
		t.Errorf("without bridges: %q", got)
	}
	for _, name := range []string{"br-lan", "podman1"} {
		must(t, h.ns.LinkAdd(&vnl.Bridge{Name: name}))
	}
	want := append([]string{"within", "answers", "led", "opened", "routed from 10.0.0.0/8 at br-lan", "nothing enters at br-lan"}, drops...)
	var got []string
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end) && !slices.Equal(got, want); {
		got = labels()
	}
	if !slices.Equal(got, want) {
		t.Errorf("with them: %q", got)
	}
}

// DNS passes a closed input chain of iptables. These rules use the port matches of iptables.
func TestNamesPassClosedInput(t *testing.T) {
	fw := host(t)
	conn, drop := library(t, fw.ns), nftables.ChainPolicyDrop
	input := conn.AddChain(&nftables.Chain{
		Table: conn.AddTable(&nftables.Table{Name: "filter", Family: nft.FamilyIPv4}), Name: "INPUT", Policy: &drop,
		Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	must(t, conn.Flush())
	expose(t, fw)
	if got, _ := oursIn(t, fw, input); !slices.Equal(got, []string{"names by udp", "names by tcp"}) {
		t.Errorf("weave's rules are %q", got)
	}
}
