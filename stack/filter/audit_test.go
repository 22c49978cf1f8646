package filter

import (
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
