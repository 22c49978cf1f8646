package runtime

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
)

func site(subnet, via string) Site {
	return Site{netip.MustParsePrefix(subnet), netip.MustParseAddr(via)}
}

func TestSitesFor(t *testing.T) {
	own := []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12"), netip.MustParsePrefix("fd00::1/64")}
	sites := []Site{
		site("192.168.7.0/24", "10.9.0.9"), // in another subnet
		site("192.168.7.0/24", "10.32.0.9"),
		site("192.168.7.0/24", "10.32.0.10"), // comes second
		site("192.168.8.0/24", "10.32.0.1"),  // the interface itself
		site("fd07::/64", "fd00::9"),
	}
	if got := SitesFor(own, sites); !slices.Equal(got, []Site{sites[1], sites[4]}) {
		t.Error(got)
	}
}

// The routes to sites are there before the multicast route, for which the shim waits.
func TestPlanSites(t *testing.T) {
	own := []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}
	stays := site("192.168.6.0/24", "10.32.0.9")
	want := Attachment{Addresses: own, MulticastRoute: true, Sites: []Site{stays, site("192.168.7.0/24", "10.32.0.10")}}
	seen := Seen{Present: true, Up: true, Addresses: own, Sites: []Site{stays, site("192.168.7.0/24", "10.32.0.9")}}
	steps := slices.DeleteFunc(Plan(want, "weave", seen), func(s Step) bool { return !s.Prefix.IsValid() || s.Op == Announce })
	const text = "[remove-site ethwe prefix=192.168.7.0/24 value=10.32.0.9 add-site ethwe prefix=192.168.7.0/24 value=10.32.0.10 add-route ethwe prefix=224.0.0.0/4]"
	if got := fmt.Sprint(steps); got != text {
		t.Error(got)
	}
}

// A host that translates no addresses gets no rules.
func TestSiteRulesOnlyWithNAT(t *testing.T) {
	sites := []Site{site("192.168.7.0/24", "10.32.0.9")}
	plain, led := []Exposure{{Prefix: netip.MustParsePrefix("10.32.0.1/12")}}, []Forwarding{{Proto: "tcp"}}
	if rules := append(SiteRules("weave", nil, led, sites), SiteRules("weave", plain, nil, sites)...); len(rules) > 0 {
		t.Error(rules)
	}
	if len(SiteRules("weave", plain, led, sites)) == 0 {
		t.Error("no rules for a forwarded port")
	}
}
