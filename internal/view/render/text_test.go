package render

import (
	"encoding/json"
	"testing"
)

func TestVisible(t *testing.T) {
	for in, want := range map[string]string{
		"":                          "",
		"plain, übel, 網, 🧵\n\tnext": "plain, übel, 網, 🧵\n\tnext",
		"\x1b[2Jgone":               `\u001b[2Jgone`,
		"c1 \u009b31m":              `c1 \u009b31m`, // CSI in one character
		"back\rover\b\x7f":          `back\u000dover\u0008\u007f`,
		"right \u202e to left":      `right \u202e to left`,
		"tag \U000e0041":            `tag \udb40\udc41`,
		"\xff\x9b0m \ufffd":         "\\xff\\x9b0m \ufffd",
	} {
		if got := Visible(in); got != want {
			t.Errorf("%q: got %q, want %q", in, got, want)
		}
	}
}

// Escaped JSON has the same meaning and no hidden characters.
func FuzzVisibleJSON(f *testing.F) {
	for _, seed := range []string{"a", "\x1b]0;title\a", "\u009b31m", "\U000e0041", `\`, "\u2028", "\xff"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, in string) {
		text, err := json.Marshal(in)
		if err != nil {
			t.Fatal(err)
		}
		var want, got string
		shown := Visible(string(text))
		if json.Unmarshal(text, &want) != nil || json.Unmarshal([]byte(shown), &got) != nil || got != want {
			t.Errorf("%q became %q, which says %q", text, shown, got)
		}
		if Visible(shown) != shown {
			t.Errorf("%q is not visible yet", shown)
		}
	})
}
