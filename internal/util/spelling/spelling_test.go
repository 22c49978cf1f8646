package spelling

import "testing"

func TestClosest(t *testing.T) {
	known := []string{"launch", "status", "stop", "ps", "attach", "detach", "mtu"}
	for in, want := range map[string]string{
		"lauch": "launch", "stauts": "status", "atach": "attach", "statsu": "status", "det": "detach", "p": "", "frobnicate": "", "": "", "x": "",
		"mut": "mtu", "MTU": "mtu", "“ps”": "", "st\u200bop": "stop",
	} {
		if got := Closest(in, known); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}

func TestLookalike(t *testing.T) {
	for _, c := range []struct{ text, plain, why string }{
		{"--port 1\t'Büro' 東京", "--port 1\t'Büro' 東京", ""},
		{"–-port", "--port", "– is an en dash (U+2013): type -"},
		{"“a”", `"a"`, `“ is a curly quote (U+201C): type "`},
		{"a\u00a0b", "a b", "there is a non-breaking space (U+00A0): type a plain space"},
		{"a\u200bb", "ab", "there is an invisible character (U+200B): remove it"},
		{"a → b", "a -> b", "→ is an arrow (U+2192): type ->"},
		{"a：1", "a:1", "： is a full-width character (U+FF1A): type :"},
	} {
		if plain, why := Plain(c.text), Lookalike(c.text); plain != c.plain || why != c.why {
			t.Errorf("%q: %q, %q", c.text, plain, why)
		}
	}
}

func FuzzPlain(f *testing.F) {
	f.Add("–“a”\u00a0\u200b：")
	f.Fuzz(func(t *testing.T, text string) {
		if why := Lookalike(Plain(text)); why != "" {
			t.Errorf("%q: %s", text, why)
		}
	})
}
