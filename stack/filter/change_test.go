package filter

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestDiff(t *testing.T) {
	const before = "group a name a\nallow a -> * tcp\ndeny * -> a\ndefault deny\n"
	for after, want := range map[string]string{
		"# why\ndefault   deny\nallow a -> * tcp # x\ndeny * -> a\ngroup a name a": "[] [] false",
		"group a name a\ndeny * -> a\nallow a -> * tcp\ndefault deny\n":            "[] [] true",
		"deny * -> a\n" + before:                      "[] [] true",
		before + "deny * -> a\n":                      "[] [] false",
		"group a name b\ndeny * -> a\ndefault deny\n": "[group a name a allow a -> * tcp] [group a name b] false",
	} {
		removed, added, reordered := Diff(before, after)
		if got := fmt.Sprint(removed, added, reordered); got != want {
			t.Errorf("%q: got %s, want %s", after, got, want)
		}
	}
}

func TestConnects(t *testing.T) {
	db := netip.MustParseAddr("10.0.0.1")
	web := netip.MustParseAddr("10.0.0.2")
	for rules, want := range map[string]string{
		"default allow":                                     "in out",
		"default deny":                                      " ",
		"allow * -> * icmp\ndefault deny":                   " ",
		"allow web -> db tcp 1\ndefault deny":               "in ",
		"allow db -> db\ndefault deny":                      " ",
		"allow gone -> db\ndefault deny":                    " ",
		"allow 192.0.2.0/24 -> db\ndefault deny":            "in ",
		"deny * -> db\nallow 10.0.0.0/8 -> *\ndefault deny": " out",
		"deny web -> db\nallow * -> *\ndefault deny":        " out",
		"deny db -> web\ndefault allow":                     "in ",
		"deny * -> * tcp 22\ndefault allow":                 "in out",
	} {
		d, err := Parse("group db name db\ngroup web name web\ngroup gone name gone\n" + rules)
		if err != nil {
			t.Fatal(err)
		}
		m := NewMembers(d)
		m.Put(Endpoint{ID: "db", Names: []string{"db"}, Addrs: []netip.Addr{db}})
		m.Put(Endpoint{ID: "web", Names: []string{"web"}, Addrs: []netip.Addr{web}})
		peers := []netip.Addr{db, web, netip.MustParseAddr("fd00::2")}
		got := " "
		if m.Connects(db, peers, true) {
			got = "in" + got
		}
		if m.Connects(db, peers, false) {
			got += "out"
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", rules, got, want)
		}
	}
}
