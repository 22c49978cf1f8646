package spelling

import "testing"

func TestPrintable(t *testing.T) {
	for text, want := range map[string][4]string{
		"é \ufffd":     {"é \ufffd", "é \ufffd", "é \ufffd", "é \ufffd"},
		"a\n\x1bb":     {"a??b", "ab", "a??b", "a  b"},
		"a\xff":        {"a?", "a", "a\ufffd", "a\ufffd"},
		"\u200d\u2028": {"??", "", "\u200d\u2028", "\u200d "},
		"12345é":       {"12345?", "12345", "12345", "12345"},
	} {
		for i, style := range []Style{Marked, Dropped, ControlsMarked, ControlsSpaced} {
			if got := Printable(text, 6, style); got != want[i] {
				t.Errorf("%q in style %d: got %q, want %q", text, i, got, want[i])
			}
		}
	}
}
