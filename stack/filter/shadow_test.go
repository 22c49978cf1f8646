package filter

import (
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

const shadowGroups = `group web name web-*
group one name web-1
group two name web-2
group both name web-1,web-2
group short name web-?
group front label tier=front
group tiers label tier
group near label tier=front peer host1
group low subnet 10.0.0.0/24
group lowweb name web-* subnet 10.0.0.0/25
default deny
`

func TestShadowedRules(t *testing.T) {
	for rules, want := range map[string]bool{
		"allow * -> *; deny web -> one tcp 22":                true,
		"allow web -> * tcp,udp; deny one -> two udp 53":      true,
		"deny one,two -> *; allow both -> web":                true,
		"allow web -> *; deny short -> *":                     true,
		"allow tiers -> front; deny front -> near":            true,
		"allow low -> *; deny lowweb,10.0.0.200 -> *":         true,
		"allow * -> * tcp 1-9,10-20; deny * -> * tcp 5-15,20": true,
		"allow * -> * icmp; allow * -> * 58":                  true,
		"deny web -> one tcp 22; allow * -> *":                false,
		"allow web -> *; deny * -> *":                         false,
		"allow short -> *; deny web -> *":                     false,
		"allow one -> *; deny both -> *":                      false,
		"allow web -> *; deny front -> *":                     false,
		"allow near -> *; deny front -> *":                    false,
		"allow lowweb -> *; deny 10.0.0.1 -> *":               false,
		"allow 0.0.0.0/0 -> *; deny web -> *":                 false,
		"allow 10.0.0.0/25 -> *; deny low -> *":               false,
		"allow one -> two; deny two -> one":                   false,
		"allow * -> * tcp; deny * -> *":                       false,
		"allow * -> * tcp 80; deny * -> * tcp,udp 80":         false,
		"allow * -> * tcp 80; deny * -> * tcp":                false,
		"allow * -> * tcp 1-9,11-65535; deny * -> * tcp 5-15": false,
	} {
		_, warnings, err := ParseNew(strings.ReplaceAll(rules, ";", "\n") + "\n" + shadowGroups)
		got := len(warnings) == 1 && strings.HasPrefix(warnings[0], "line 2: ") && strings.Contains(warnings[0], "shadowed by line 1")
		if err != nil || got != want || !want && len(warnings) > 0 {
			t.Errorf("%s: %q, %v", rules, warnings, err)
		}
	}
}

// A rule that is called shadowed decides no flow.
func TestShadowedRulesNeverDecide(t *testing.T) {
	operand := rapid.SampledFrom(strings.Fields("* web one two one,two both short front tiers near low lowweb 10.0.0.1 10.0.0.0/8"))
	service := rapid.SampledFrom([]string{"", "tcp", "tcp,udp", "tcp 80", "tcp 80-81", "tcp,udp 81,80", "udp 81"})
	rapid.Check(t, func(rt *rapid.T) {
		text := shadowGroups
		for range 8 {
			text += fmt.Sprintln("allow", operand.Draw(rt, "from"), "->", operand.Draw(rt, "to"), service.Draw(rt, "service"))
		}
		r := newRig(t, text)
		decides := map[string]bool{}
		addrs := []netip.Addr{netip.MustParseAddr("10.0.0.9")}
		for _, e := range endpoints {
			addrs = append(addrs, e.Addrs...)
		}
		for _, from := range addrs {
			for _, to := range addrs {
				for _, proto := range []uint8{protoTCP, protoUDP, protoSCTP} {
					for _, port := range []uint16{80, 81, 82} {
						if v := r.members.Decide(from, to, proto, port); v.Rule >= 0 {
							decides[strconv.Itoa(r.doc.Rules[v.Rule].Line)] = true
						}
					}
				}
			}
		}
		_, warnings, _ := ParseNew(text)
		for _, w := range warnings {
			if decides[regexp.MustCompile(`\d+`).FindString(w)] {
				rt.Fatalf("%s, but it decides in\n%s", w, text)
			}
		}
	})
}

func BenchmarkParseNew(b *testing.B) {
	var text strings.Builder
	for i := range maxRules {
		fmt.Fprintf(&text, "group g%d name c%d\nallow g%d -> *\n", i, i, i)
	}
	text.WriteString("default deny\n")
	for b.Loop() {
		if _, _, err := ParseNew(text.String()); err != nil {
			b.Fatal(err)
		}
	}
}
