package dns

import (
	"net/netip"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
)

// neighbour is an Asker in the network app, which is 10.0.0.0/24.
type neighbour struct{ x *Index }

func (neighbour) Sees(a netip.Addr) bool      { return netip.MustParsePrefix("10.0.0.0/24").Contains(a) }
func (neighbour) Has(netip.Addr) bool         { return false }
func (neighbour) Barred(string) bool          { return false }
func (neighbour) NetworkOf(netip.Addr) string { return "app" }

func (n neighbour) Means(name, suffix string) (string, func(netip.Addr) bool) {
	if (suffix == "" || suffix == "app" || suffix == string(local)) && n.x.Name([]byte(local.Complete(name))).shows(n.Sees) {
		return name, n.Sees
	}
	return "", nil
}

func TestWildcards(t *testing.T) {
	change := replica(t)
	x := change(Add{Records: []Record{
		rec("*.Apps.weave.local", "proxy", "10.0.0.1"),
		rec("*.eu.apps.weave.local", "near", "10.0.0.2"),
		rec("db.apps.weave.local", "db", "10.0.0.3"),
		rec("*.us.apps.weave.local", "unseen", "10.0.1.1"),
		rec("hidden.apps.weave.local", "unseen", "10.0.1.1"),
	}})
	by := neighbour{x}
	for name, want := range map[string]string{
		"a.apps":             "*.apps",
		"a.b.c.apps":         "*.apps",
		"eu.apps":            "*.apps",
		"a.db.apps":          "*.apps",
		"hidden.apps":        "*.apps",
		"a.us.apps":          "*.apps",
		"tasks.apps":         "*.apps",
		"a.b.eu.apps":        "*.eu.apps",
		"nearest.eu.apps":    "*.eu.apps",
		"tasks.a.apps":       "tasks.*.apps",
		"db.apps":            "db.apps",
		"tasks.db.apps":      "tasks.db.apps",
		"nearest.db.apps":    "db.apps",
		"nearest.a.apps":     "*.apps",
		"_http._tcp.db.apps": "_http._tcp.db.apps",
		"apps":               "apps",
		"a.xapps":            "a.xapps",
	} {
		m := x.Meaning(local, local.Complete(name), TypeA, by)
		if m.Name != local.Complete(want) || m.Nearest != (name == "nearest.db.apps" || name == "nearest.a.apps") {
			t.Errorf("%s means %+v, want %s", name, m, want)
		}
	}
	for _, name := range []string{"a.apps", "a.apps.app"} {
		if m := x.Meaning(local, name, TypeA, by); m.Visible != nil {
			t.Errorf("%s, which may be a site, means %s", name, m.Name)
		}
	}
	sees := by.Sees
	for _, name := range [][]byte{[]byte("web.weave.local"), []byte("db.apps.weave.local"), []byte("example.com")} {
		if n := testing.AllocsPerRun(100, func() { x.Match(local, name, sees) }); n != 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
	x = change(Remove{Name: "*.apps.weave.local"})
	if match, ok := x.Match(local, []byte("a.apps.weave.local"), sees); ok {
		t.Errorf("%s has outlasted its removal", match)
	}
}

func TestWildcardsRefused(t *testing.T) {
	served := rec("*.apps.weave.local", "c1", "10.0.0.1")
	served.Services = []Service{{"http", "tcp", 80}}
	if newCore(alice, 1).Step(start, Add{Records: []Record{served}}).Reply.Fault == "" {
		t.Error("a wildcard has services")
	}
	for name, want := range map[string]string{
		"*":                             "add a label",
		"a.*.apps":                      "character",
		"*.*.apps":                      "character",
		"a*.apps":                       "character",
		"_Weave-wildcard.apps":          "reserved",
		"*" + strings.Repeat(".a", 114): "at most 239",
	} {
		fx := newCore(alice, 1).Step(start, Add{Records: []Record{rec(name+".weave.local", "c1", "10.0.0.1")}})
		if !strings.Contains(fx.Reply.Fault, want) {
			t.Errorf("%s: %q, want %q", name, fx.Reply.Fault, want)
		}
	}
}

// A peer that knows no wildcards drops a whole message for an asterisk, and would prefer an added name in reverse look-ups.
func TestWildcardOnTheWire(t *testing.T) {
	r := rec("*.apps.weave.local", "c1", "10.0.0.1")
	r.Role = Added
	var w WireEntry
	if err := proto.Unmarshal(writeEntry(entry{Value: &r}), &w); err != nil {
		t.Fatal(err)
	}
	if w.Name != "_weave-wildcard.apps.weave.local" || checkName(w.Name) != nil || Role(w.Role) != Alias {
		t.Errorf("it is sent as %v", &w)
	}
}
