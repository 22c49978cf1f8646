package firewall

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// The kernel judges a TCP segment by those that it has seen, so a gap in tracking can end a connection. Two rules prevent that:
//
//   - Once something has needed tracking, the host keeps it until no tracked bridged connection is left. A firewall's reload therefore
//     changes nothing. runtime.KeepTracking records this state for the next daemon.
//   - Whenever the exemption begins or ends, the entries of bridged connections are deleted. The kernel takes up a connection that it does
//     not know, but takes all segments of one with a stale entry for invalid.

// recheckDelay is the least time between two searches for the connections that keep tracking on. Each reads the kernel's whole table.
const recheckDelay = 30 * time.Second

// tracking is the state that decides whether bridged packets are tracked.
type tracking struct {
	adopted bool           // an earlier daemon's rules have been read
	active  bool           // the kernel tracks connections, or did so earlier
	routed  bool           // the last rules were those of a host that routes for the network
	kept    bool           // something has needed tracking, and connections may still depend on it
	recheck time.Time      // see recheckDelay
	router  runtime.MAC    // see runtime.BridgedRules; zero unless Untrack has allowed the exemption
	subnets []netip.Prefix // see NoteAddresses
}

// Untrack exempts bridged packets from connection tracking, unless something depends on tracking them. It says what does, or returns "".
// It calls before, which must switch the flow cache off, before it ends the exemption.
//
// Until the first call, a host that routes for the network tracks them and any other does not. The caller must repeat the call after each
// change of the rules, of the exposed addresses or of the bridge.
func (fw *Firewall) Untrack(before func()) (why string) {
	fw.watchAll.Store(true)
	fw.mu.Lock()
	defer fw.mu.Unlock()
	t := &fw.tracking
	if !fw.exposing || !t.adopted { // an earlier daemon may have left the host exposed
		return "the host's rules are not written yet"
	}
	was := *t
	if why = fw.needsTracking(); why != "" {
		t.kept, t.recheck = true, time.Time{}
	} else {
		fw.releaseTracking()
	}
	if !t.kept {
		t.router = fw.bridgeMAC()
	} else if why = "the host tracks bridged packets, because " + cmp.Or(why, "connections that began earlier may depend on it"); !t.router.IsZero() {
		before()
		fw.forgetBridged() // the cache hides segments even where no rule exempts them
		t.router = runtime.MAC{}
	}
	if t.kept != was.kept || t.router != was.router {
		if _, err := fw.assertRules(); err != nil {
			t.kept, t.router = was.kept, was.router // so that the next call tries again
			return err.Error()
		}
	}
	return why
}

// Retrack undoes Untrack, for a time in which nobody reads the rules of other programs. The flow cache must be off. It only logs a failure.
func (fw *Firewall) Retrack() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if fw.tracking.router.IsZero() || !fw.exposing || !fw.routes() {
		return
	}
	fw.tracking.router = runtime.MAC{}
	if _, err := fw.assertRules(); err != nil {
		fw.log.Warn("cannot track bridged packets again; new rules that read connections do not apply to them", "err", err)
	}
}

// routes reports whether the host routes for the network.
func (fw *Firewall) routes() bool { return len(fw.exposed)+len(fw.forwardings) > 0 }

// trackingRules brings the state of tracking up to date, and returns its rules.
func (fw *Firewall) trackingRules() []runtime.Rule {
	t, keep := &fw.tracking, runtime.KeepTracking(fw.bridge)
	if !t.adopted {
		seen, err := fw.readRules()
		t.adopted, t.kept = err == nil, err != nil || slices.Contains(seen.Own[keep.Place], keep.Label)
		t.active = seen.exempts()
	}
	t.active = t.active || fw.ns.TracksConnections() // Watch notices when tracking begins
	if !fw.routes() {
		t.kept = t.kept || t.routed && t.router.IsZero()
		if !fw.watchAll.Load() { // nobody calls Untrack
			fw.releaseTracking()
		}
	}
	t.routed = fw.routes()
	switch {
	case !t.active:
		return nil
	case t.kept:
		return []runtime.Rule{keep}
	}
	return runtime.BridgedRules(fw.bridge, fw.exposed, fw.forwardings, t.router)
}

// releaseTracking allows the exemption again if the kernel tracks no bridged connection.
func (fw *Firewall) releaseTracking() {
	if t := &fw.tracking; t.kept && !time.Now().Before(t.recheck) {
		if t.kept = fw.tracksBridged(); t.kept {
			t.recheck = time.Now().Add(recheckDelay)
		}
	}
}

// exempts reports whether the host table exempts bridged packets from tracking.
func (p packetFilter) exempts() bool { return len(p.Own[runtime.Raw]) > 0 }

// commitTable commits a batch that gives the host table these rules. If the exemption begins or ends, it deletes the entries of bridged
// connections while the exemption holds. It goes by the seen rules, because another program may have flushed the table or loaded an old copy.
func (fw *Firewall) commitTable(b *nft.Batch, seen packetFilter, rules []runtime.Rule) error {
	exempts := slices.ContainsFunc(rules, func(r runtime.Rule) bool { return r.Verdict == runtime.NoTrack })
	switch {
	case exempts == seen.exempts() || fw.bridgeTracks() != "":
	case exempts:
		err := fw.commit(b)
		if err == nil {
			fw.forgetBridged()
		}
		return err
	default:
		fw.forgetBridged()
	}
	return fw.commit(b)
}

// bridgeTracks names a rule that makes the bridge itself track connections, or returns "". The exemption has no effect then.
func (fw *Firewall) bridgeTracks() string {
	return fw.findForeign(func(c *nftables.Chain) bool { return c.Table.Family == nft.FamilyBridge }, readsTracking)
}

// needsTracking says what depends on tracking bridged packets, or returns "".
func (fw *Firewall) needsTracking() string {
	if why := fw.bridgeTracks(); why != "" || !fw.routes() {
		return why
	}
	if !runtime.GetsReplies(fw.exposed, fw.forwardings, fw.sites) {
		return "replies to the packets that it routes may bypass it"
	}
	if name := fw.legacyInUse(); name != "" {
		return "weave cannot read the rules of " + name
	}
	if loose, _ := fw.ns.Sysctl("net/netfilter/nf_conntrack_tcp_loose"); loose == "0" {
		return "with nf_conntrack_tcp_loose at 0 the kernel cannot take up their connections later"
	}
	return cmp.Or(fw.findForeign(translatesDestination, fw.turnsBack), fw.findForeign(seesBridged, readsTracking))
}

func translatesDestination(c *nftables.Chain) bool {
	return c.Type == nftables.ChainTypeNAT && *c.Hooknum == nft.Prerouting
}

// readsTracking returns the part of a rule that depends on connection tracking, or "".
func readsTracking(_ nft.Table, rule []nft.RawExpr) string {
	for _, e := range rule {
		if name := partName(e); slices.Contains(trackingParts, name) {
			return name
		}
	}
	return ""
}

// trackingParts are the expressions, matches and targets that use a packet's connection.
var trackingParts = []string{"ct", "connlimit", "conntrack", "state", "connbytes", "connlabel", "connmark", "helper", "CONNMARK"}

// turnsBack returns the part of a rule that may translate a destination to one behind the bridge, or "". The reply to such a connection is
// only bridged, and must be translated too.
func (fw *Firewall) turnsBack(t nft.Table, rule []nft.RawExpr) string {
	for i, e := range rule {
		if name := partName(e); slices.Contains([]string{"nat", "redir", "DNAT", "NETMAP", "REDIRECT"}, name) {
			if to := natTarget(t, rule[:i+1]); !to.IsValid() || runtime.BehindBridge(fw.exposed, fw.sites, to) {
				return name
			}
		}
	}
	return ""
}

// natTarget returns the address to which the last expression of a rule translates. It is invalid unless there is exactly one.
func natTarget(t nft.Table, rule []nft.RawExpr) (to netip.Addr) {
	const minAt, maxAt, end = 4, 20, 36 // in struct nf_nat_range
	e := rule[len(rule)-1]
	if info := e.Bytes(unix.NFTA_TARGET_INFO); partName(e) == "DNAT" && len(info) >= end && bytes.Equal(info[minAt:maxAt], info[maxAt:end]) {
		if to, _ = netip.AddrFromSlice(info[minAt:maxAt]); t.Family == nftables.TableFamilyIPv4 {
			to, _ = netip.AddrFromSlice(info[minAt:][:4])
		}
	}
	if register := e.Number(unix.NFTA_NAT_REG_ADDR_MIN); e.Name == "nat" && register == e.Number(unix.NFTA_NAT_REG_ADDR_MAX) {
		for _, load := range slices.Backward(rule[:len(rule)-1]) { // constants are loaded last
			if load.Name != "immediate" {
				break
			}
			if load.Number(unix.NFTA_IMMEDIATE_DREG) == register {
				to, _ = netip.AddrFromSlice(load.Value(unix.NFTA_IMMEDIATE_DATA))
			}
		}
	}
	if to.IsUnspecified() { // only the port changes
		return netip.Addr{}
	}
	return to
}
