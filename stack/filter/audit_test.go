package filter

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// An audited text keeps its source, and allows everything for a parser that knows no audits.
func FuzzAudited(f *testing.F) {
	for _, source := range []string{"default deny", "deny * -> *\r\n\n# why\ndefault deny\n", "a\rdeny * -> *", Audited("default deny\n")} {
		f.Add(source)
	}
	f.Fuzz(func(t *testing.T, source string) {
		source = strings.ToValidUTF8(source[:min(len(source), MaxText/4)], "")
		text := Audited(source)
		if got, audit := Source(text); got != source || !audit {
			t.Errorf("Source(%q) = %q, %v", text, got, audit)
		}
		if d, err := Parse(" " + text); err != nil || d.Audit || d.Default != Allow || len(d.Rules) > 0 { // the space hides the mark
			t.Errorf("%q parses as %+v, %v", text, d, err)
		}
	})
}

// Daemons store this form, so it must stay readable.
func TestStoredAudit(t *testing.T) {
	const stored = "default allow # weave only audits the following policy\n#\n#deny * -> * udp\n#default deny\n"
	if d, err := Parse(stored); err != nil || !d.Audit || d.Default != Deny || d.Rules[0].Line != 2 {
		t.Errorf("%+v, %v", d, err)
	}
	if d, err := Parse(stored + "deny * -> * tcp\n"); err != nil || d.Audit || d.RuleText(0) != "deny * -> * tcp" {
		t.Errorf("with an added rule, want that it is enforced: %+v, %v", d, err)
	}
}

// A draft is made of comments, so that every parser enforces the policy before it. Another draft replaces it.
func TestDraft(t *testing.T) {
	const draft = "group w name web\ndeny w -> * udp\ndefault allow\n"
	for _, enforced := range []string{"default deny", "default deny # why\r\n", "default deny" + draftHead + "allow * -> * tcp\n"} {
		text := WithDraft(WithDraft(enforced, "default deny\n"), draft)
		if source, audit := Source(text); source != enforced || audit || !slices.Equal(Statements(text), Statements(enforced)) {
			t.Errorf("%q enforces %q, want %q", text, source, enforced)
		}
		if d, err := Parse(text); err != nil || d.Audit || d.Default != Deny || d.Draft == nil || d.Draft.Rules[0].Line != 2 {
			t.Errorf("Parse(%q) = %+v, %v", text, d, err)
		}
		if d, err := Parse(WithDraft(enforced, "a later statement\n")); err != nil || d.Default != Deny || d.Draft != nil {
			t.Errorf("beside a draft that cannot be read: %+v, %v", d, err)
		}
	}
	for _, present := range []string{"", Audited("default deny\n")} {
		if got := WithDraft(present, draft); got != Audited(draft) {
			t.Errorf("WithDraft(%q) = %q, want a plain audit", present, got)
		}
	}
}

// A draft's groups get sites and allowed addresses as the policy's do.
func TestDraftHasFurtherAddresses(t *testing.T) {
	d, err := Parse(WithDraft("default allow\n", "group g name lb\ngroup g client office\ndeny g -> *\ndefault allow\n"))
	if err != nil {
		t.Fatal(err)
	}
	site := netip.MustParsePrefix("192.168.7.0/24")
	floating := netip.MustParsePrefix("10.47.0.100/32")
	d = d.WithSites(map[string][]netip.Prefix{"office": {site}})
	d = d.WithAllowed(d.Allowed([]Holder{{Endpoint{ID: "lb", Names: []string{"lb"}}, []netip.Prefix{floating}}}))
	for _, p := range []netip.Prefix{site, floating} {
		if v := NewMembers(d.Draft).Decide(p.Addr(), p.Addr(), protoTCP, 80); v.Action != Deny {
			t.Errorf("the draft allows %v", p)
		}
	}
}
