package firewall

import (
	"bytes"
	"cmp"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// Untrack exempts bridged packets from connection tracking on a host that also routes for the network, unless something depends on
// tracking them. It says what does, or returns "". Until the first call such a host tracks them; see runtime.BridgedRules. The caller must
// repeat the call after each change of the rules or of the bridge.
func (fw *Firewall) Untrack() (why string) {
	fw.watchAll.Store(true)
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if !fw.exposing { // an earlier daemon may have left the host exposed
		return "the host's rules are not written yet"
	}
	var router runtime.MAC
	if len(fw.exposed)+len(fw.forwardings) > 0 {
		if why = fw.needsTracking(); why == "" {
			router = fw.bridgeMAC()
		} else {
			why = "the exposed host tracks bridged packets, because " + why
		}
	}
	if err := fw.setRouter(router); err != nil {
		return err.Error()
	}
	return why
}

// Retrack undoes Untrack, for a time in which nobody reads the rules of other programs. It only logs a failure.
func (fw *Firewall) Retrack() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if err := fw.setRouter(runtime.MAC{}); err != nil {
		fw.log.Warn("cannot track bridged packets again; new rules that read connections do not apply to them", "err", err)
	}
}

func (fw *Firewall) setRouter(router runtime.MAC) (err error) {
	if was := fw.router; router != was && fw.exposing {
		fw.router = router
		if _, err = fw.assertRules(); err != nil {
			fw.router = was
		}
	}
	return err
}

// needsTracking says what depends on tracking the bridged packets of a host that routes for the network, or returns "".
func (fw *Firewall) needsTracking() string {
	if !runtime.GetsReplies(fw.exposed, fw.forwardings, fw.sites) {
		return "replies to the packets that it routes may bypass it"
	}
	if name := fw.legacyInUse(); name != "" {
		return "weave cannot read the rules of " + name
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
