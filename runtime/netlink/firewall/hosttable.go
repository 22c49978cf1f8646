package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// The host table is named after the bridge:
//
//	table inet weave {
//		chain postrouting { type nat hook postrouting priority srcnat; policy accept; ... }
//		chain forward     { type filter hook forward priority filter; policy accept; ... }
//		chain prerouting  { type nat hook prerouting priority -99; policy accept; ... }   with services
//		chain output      { type nat hook output priority -99; policy accept; ... }
//		chain input       { type filter hook input priority filter; policy accept; ... }
//		chain transit     { type filter hook postrouting priority filter; policy accept; ... }   see forwarding.go
//		...                                                                                  see ports.go
//	}
//
// An accept in one chain does not stop another from dropping. The accepting rules are therefore also put at the head of every foreign
// forward or input chain that drops by default, but behind the jump to the administrator's DOCKER-USER. They are encoded as iptables would encode them, because iptables otherwise refuses to touch
// its table. A comment marks weave's rules in all tables.
const ruleAttempts = 3 // tries to read and change the rules while other programs change them too

// foreignFamilies are the families whose foreign chains can drop weave's packets.
var foreignFamilies = map[nftables.TableFamily]runtime.Family{
	nftables.TableFamilyIPv4: runtime.IPv4, nftables.TableFamilyIPv6: runtime.IPv6, nftables.TableFamilyINet: runtime.Inet,
}

// packetFilter is the actual state of the host's rules.
type packetFilter struct {
	runtime.PacketFilter
	chains []*nftables.Chain  // parallel to Others
	ours   [][]*nftables.Rule // weave's rules in each of them
	behind []uint64           // handle of the rule that must stay ahead of them, or 0
	ports  map[string]int     // use counts of the port chains, by name
	copied bool               // the host table is from a saved ruleset

	warnings []string
}

func (fw *Firewall) table() nft.Table { return nft.Table{Family: nft.FamilyInet, Name: fw.bridge} }

// comment returns the comment for weave's rule with a label.
func (fw *Firewall) comment(label string) string {
	return "made by weave for " + fw.bridge + ": " + label
}

// label returns a rule's label, and whether the rule is weave's. iptables-save and iptables-restore turn a comment into a match.
func (fw *Firewall) label(r *nftables.Rule) (string, bool) {
	text, _ := userdata.GetString(r.UserData, userdata.TypeComment)
	for _, e := range r.Exprs {
		if m, ok := e.(*expr.Match); ok && m.Name == "comment" {
			if info, ok := m.Info.(*xt.Comment); ok {
				text = string(*info)
			}
		}
	}
	return strings.CutPrefix(text, fw.comment(""))
}

// EnableRules makes the host table wanted from now on, without writing it. SetExposed and the next repair write it.
func (fw *Firewall) EnableRules() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.exposing = true
}

// RouteFrom sets the outside sources that may route into the network, see runtime.EntryRules. It takes effect with SetExposed.
func (fw *Firewall) RouteFrom(sources []netip.Prefix) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.sources = runtime.Add(nil, sources)
}

// SetExposed writes the rules for the host's addresses on the bridge. Without addresses some rules remain, see runtime.ExposeRules. The
// warnings name foreign rules that are in the way.
func (fw *Firewall) SetExposed(exposed []runtime.Exposure) (warnings []string, err error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	fw.exposing, fw.exposed = true, slices.Clone(exposed)
	fw.listLinks()
	if warnings, err = fw.assertRules(); err != nil {
		return nil, err
	}
	return slices.Concat(warnings, fw.lockedWarnings(), fw.legacyWarnings()), nil
}

// PassSites lets packets from these sites cross the bridge unchanged, see runtime.SiteRules. It writes nothing before the host table is
// wanted.
func (fw *Firewall) PassSites(sites []runtime.Site) (err error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	changed := !slices.Equal(fw.sites, sites)
	if fw.sites = slices.Clone(sites); changed && fw.exposing {
		_, err = fw.assertRules() // the warnings are those of SetExposed
	}
	return err
}

// PassHostLinks writes the rules for the host's interfaces in segments, see runtime.HostLinkRules. It writes nothing before the host table
// is wanted.
func (fw *Firewall) PassHostLinks(links []runtime.HostLink) (err error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	had := fw.hostLinks
	changed := !reflect.DeepEqual(had, links)
	if fw.hostLinks = slices.Clone(links); changed && fw.exposing {
		_, err = fw.assertRules() // the warnings are those of SetExposed
	}
	if err != nil { // so that the next call tries again
		fw.hostLinks = had
	}
	return err
}

// assertRules adds missing rules and removes unwanted ones, in the host table first. It then turns on the IP forwarding that they
// need. The warnings name foreign chains that cannot be read, and forwarding that stays off.
func (fw *Firewall) assertRules() (warnings []string, err error) {
	var rules []runtime.Rule
	var ports []runtime.PortChain
	confined := fw.confined()
	if fw.exposing {
		ports = runtime.PortChains(fw.ports())
		own := runtime.OwnAddresses(fw.bridge, fw.exposed, fw.hostLinks)
		if fw.gatewayMTU != 0 {
			rules = append(rules, runtime.GatewayClamp(fw.gatewayMTU))
		}
		if fw.gateway {
			rules = append(rules, runtime.GatewayRules(fw.bridges())...)
		}
		// The rules for forwarded ports come first, before another rule masquerades their packets.
		rules = append(rules, runtime.ForwardRules(fw.bridge, fw.exposed, own, fw.sources, fw.ports())...)
		rules = append(rules, runtime.SiteRules(fw.bridge, fw.exposed, fw.forwardings, fw.sites)...)
		rules = append(rules, runtime.HostLinkRules(fw.bridge, fw.hostLinks)...)
		rules = append(rules, runtime.ExposeRules(fw.bridge, fw.exposed)...)
		rules = append(rules, runtime.EntryRules(fw.bridge, fw.exposed, fw.sources, fw.bridges())...)
		rules = append(rules, runtime.AddressRules(fw.bridge, own, fw.sources)...)
		rules = append(rules, runtime.TransitRules(confined, fw.bridges())...)
		rules = append(rules, runtime.GuardRules(fw.bridge, fw.exposed, fw.namePorts())...)
		rules = append(rules, fw.dockerRules()...)
		rules = append(rules, fw.trackingRules()...)
	}
	for try := range ruleAttempts {
		if warnings, err = fw.changeRules(rules, ports, try == ruleAttempts-1); err == nil {
			fw.untracks = slices.ContainsFunc(rules, func(r runtime.Rule) bool { return r.Place == runtime.Raw && r.Verdict == runtime.NoTrack })
			fw.confines = confined
			return append(warnings, fw.startForwarding()...), fw.policy.updateReach()
		}
	}
	return nil, err
}

// changeRules reads the rules and corrects them. The host table and each foreign chain have their own transaction, so a table that another
// program owns does not block the rest. It fails if the rules change in between. With rebuild, a change to the host table replaces all of
// it.
func (fw *Firewall) changeRules(rules []runtime.Rule, ports []runtime.PortChain, rebuild bool) (warnings []string, err error) {
	seen, err := fw.readRules()
	if err != nil {
		return nil, err
	}
	warnings = seen.warnings
	repair := runtime.CheckFilter(rules, seen.PacketFilter)
	b := fw.tableChange(seen, rules, ports, repair.Own || seen.copied, rebuild)
	if repair.Own = b.Len() > 0; repair.Own {
		if err := fw.commitTable(b, seen, rules); err != nil {
			return nil, err
		}
		fw.removeStaleFlows()
	}
	fw.forwarded = fw.ports()
	locked := map[nft.Table]string{}
	wrote := 0
	for _, i := range repair.Others {
		c := seen.chains[i]
		err := fw.writeForeign(c, seen.ours[i], seen.behind[i], seen.Others[i].Wanted(rules))
		if errors.Is(err, unix.EPERM) { // the table has the owner flag, so only its creator may change it
			locked[tableOf(c)] = fw.lockedAdvice(tableOf(c), c.Name)
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("change chain %s of the nftables table %s: %w", c.Name, c.Table.Name, err)
		}
		wrote++
	}
	fw.noteLocked(locked)
	if repair.Own || wrote > 0 {
		fw.log.Info("wrote the host's firewall rules", "own table", repair.Own, "chains of others", wrote)
	}
	return warnings, nil
}

// readRules reads the host table and the foreign forward and input chains.
func (fw *Firewall) readRules() (seen packetFilter, err error) {
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return seen, err
	}
	defer conn.Close()
	exists, err := conn.Exists(fw.table())
	if err != nil {
		return seen, err
	}
	if exists {
		seen.Own = map[runtime.Place][]string{}
		if seen.ports, err = fw.listPortChains(conn); err != nil {
			return seen, err
		}
	}
	all, err := conn.Chains(nft.FamilyAny)
	if err != nil {
		return seen, err
	}
	watched := map[chainID]bool{}
	for _, c := range all {
		family, counts := foreignFamilies[c.Table.Family]
		own := tableOf(c) == fw.table()
		place := foreignPlace(c)
		if own && placeOf(c.Name) == 0 || !own && (place == 0 || !counts) {
			continue
		}
		rules, err := conn.Rules(tableOf(c), c.Name)
		if err != nil && own {
			return seen, err
		}
		if err != nil {
			seen.warnings = append(seen.warnings, fmt.Sprintf("chain %s of the nftables table %s cannot be read: %v", c.Name, c.Table.Name, err))
			continue
		}
		if own {
			seen.Own[placeOf(c.Name)] = fw.labels(rules)
			seen.copied = seen.copied || slices.ContainsFunc(rules, func(r *nftables.Rule) bool { return !nft.Original(r.UserData) })
			continue
		}
		watched[chainID{tableOf(c), c.Name}] = true
		ours, theirs := fw.split(rules)
		docker := slices.ContainsFunc(all, func(o *nftables.Chain) bool { return o.Name == dockersChain && tableOf(o) == tableOf(c) })
		seen.Others = append(seen.Others, runtime.Chain{Place: place, Family: family, Closed: closed(c, theirs), Docker: docker, Ours: fw.labels(ours)})
		seen.chains, seen.ours = append(seen.chains, c), append(seen.ours, ours)
		seen.behind = append(seen.behind, jumpToUsers(theirs))
	}
	fw.watched.Store(&watched)
	return seen, nil
}

// jumpToUsers returns the handle of the first rule if it leads to the chain in which Docker's users filter, and otherwise 0. Docker moves
// that rule to the head at every start.
func jumpToUsers(rules []*nftables.Rule) uint64 {
	toUsers := func(e expr.Any) bool { v, ok := e.(*expr.Verdict); return ok && v.Chain == "DOCKER-USER" }
	if len(rules) == 0 || !slices.ContainsFunc(rules[0].Exprs, toUsers) {
		return 0
	}
	return rules[0].Handle
}

// foreignPlace returns Foreign for a forward filter chain, ForeignInput for an input filter chain, and otherwise 0.
func foreignPlace(c *nftables.Chain) runtime.Place {
	switch {
	case c.Type != nftables.ChainTypeFilter || c.Hooknum == nil:
		return 0
	case *c.Hooknum == *nftables.ChainHookForward:
		return runtime.Foreign
	case *c.Hooknum == *nftables.ChainHookInput:
		return runtime.ForeignInput
	}
	return 0
}

// hooks are the base chains of the host table. A port that an engine publishes comes first, because weave's may be stale while no daemon runs.
var hooks = map[runtime.Place]struct {
	name string
	nft.Hook
}{
	runtime.Postrouting: {"postrouting", nft.Hook{NAT: true, Num: nft.Postrouting, Priority: nft.PrioritySNAT}},
	runtime.Forward:     {"forward", nft.Hook{Num: nft.Forward}},
	runtime.Prerouting:  {"prerouting", nft.Hook{NAT: true, Num: nft.Prerouting, Priority: nft.PriorityDNAT + 1}},
	runtime.Output:      {"output", nft.Hook{NAT: true, Num: nft.Output, Priority: nft.PriorityDNAT + 1}},
	runtime.Input:       {"input", nft.Hook{Num: nft.Input}},
	runtime.Raw:         {"raw", nft.Hook{Num: nft.Prerouting, Priority: nft.PriorityRaw}},
	runtime.Transit:     {"transit", nft.Hook{Num: nft.Postrouting}},
}

// placeOf returns the place of a base chain of the host table, or 0 for any other name.
func placeOf(chain string) runtime.Place {
	for place, k := range hooks {
		if k.name == chain {
			return place
		}
	}
	return 0
}

func (fw *Firewall) split(rules []*nftables.Rule) (ours, theirs []*nftables.Rule) {
	for _, r := range rules {
		if _, is := fw.label(r); is {
			ours = append(ours, r)
		} else {
			theirs = append(theirs, r)
		}
	}
	return ours, theirs
}

// labels returns the labels of rules. A foreign rule yields its whole comment, which matches no label. Nor does a rule whose comment
// has become a match, so that it is written again: nft would save it without the comment, or in a form that does not load.
func (fw *Firewall) labels(rules []*nftables.Rule) []string {
	var out []string
	for _, r := range rules {
		comment, _ := userdata.GetString(r.UserData, userdata.TypeComment)
		out = append(out, strings.TrimPrefix(comment, fw.comment("")))
	}
	return out
}

// closed reports whether a chain drops the packets that no rule matches: by its policy, as with Docker and ufw, or by an unconditional last
// rule, as with firewalld.
func closed(c *nftables.Chain, rules []*nftables.Rule) bool {
	if c.Policy != nil && *c.Policy == nftables.ChainPolicyDrop {
		return true
	}
	if len(rules) == 0 {
		return false
	}
	for _, e := range rules[len(rules)-1].Exprs {
		switch e := e.(type) {
		case *expr.Counter, *expr.Log:
		case *expr.Reject:
			return true
		case *expr.Verdict:
			return e.Kind == expr.VerdictDrop
		case *expr.Target:
			return e.Name == "REJECT" || e.Name == "DROP"
		default:
			return false
		}
	}
	return false
}

// tableChange returns the batch that gives the host table these rules and ports. It is empty if the table has them, and removes the table
// if there are no rules. stale says that the base chains are not as wanted. The chains of unchanged ports stay, unless the table is damaged
// or rebuild is set.
func (fw *Firewall) tableChange(seen packetFilter, rules []runtime.Rule, ports []runtime.PortChain, stale, rebuild bool) *nft.Batch {
	b := fw.table().Batch()
	diff, intact := diffPorts(ports, seen.ports)
	switch {
	case !stale && intact && diff.none():
		return b
	case rebuild || !intact || len(ports) == 0 || len(seen.ports) == 0: // the map of ports is added and removed only with the table
		if seen.Own != nil {
			b.DelTable()
		}
		if len(rules) == 0 {
			return b
		}
		b.AddTable()
		if len(ports) > 0 {
			b.AddSet(portsMap)
		}
		fw.writeHooks(b, rules)
		diff = portDiff{add: ports}
	case stale:
		for place := range seen.Own {
			b.FlushChain(hooks[place].name)
			b.DelChain(hooks[place].name)
		}
		fw.writeHooks(b, rules)
	}
	fw.writePorts(b, diff)
	return b
}

// writeHooks adds the base chains that have rules, with those rules.
func (fw *Firewall) writeHooks(b *nft.Batch, rules []runtime.Rule) {
	made := map[runtime.Place]bool{}
	for _, r := range rules {
		k, ours := hooks[r.Place]
		if !ours {
			continue
		}
		if !made[r.Place] {
			made[r.Place] = true
			b.AddBaseChain(k.name, k.Hook)
		}
		b.CommentedRule(k.name, fw.comment(r.Label), ruleExpr(r, true))
	}
}

// writeForeign replaces weave's rules in a chain of another program.
func (fw *Firewall) writeForeign(c *nftables.Chain, ours []*nftables.Rule, behind uint64, want []runtime.Rule) error {
	b := tableOf(c).Batch()
	for _, r := range ours {
		b.DelRule(c.Name, r.Handle)
	}
	for _, r := range slices.Backward(want) { // each goes to the head
		b.InsertRule(c.Name, behind, fw.comment(r.Label), ruleExpr(r, c.Table.Family == nft.FamilyInet))
	}
	return nft.Commit(fw.ns, b)
}

func tableOf(c *nftables.Chain) nft.Table {
	return nft.Table{Family: c.Table.Family, Name: c.Table.Name}
}
