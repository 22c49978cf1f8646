package config

import (
	"strings"
	"testing"
)

func TestSiftPasswords(t *testing.T) {
	for _, c := range []struct {
		lines, want string
		doubts      int
	}{
		{"one|t#o|th;ee", "one|t#o|th;ee", 0},
		{"# office|one", "one", 1},
		{"\ufeff#office|one|\t; office|two", "one|two", 2},
		{"# office", "# office", 1},
		{"# office|#one", "# office|#one", 2},
		{"one # office|two\t;office", "one # office|two\t;office", 2},
		{strings.Repeat("# office|", 20) + "one", "one", maxPasswordLines},
	} {
		passwords, doubts := SiftPasswords("file", strings.Split(c.lines, "|"))
		if got := strings.Join(passwords, "|"); got != c.want || len(doubts) != c.doubts {
			t.Errorf("%q: %q and %d doubts, want %q and %d", c.lines, got, len(doubts), c.want, c.doubts)
		}
		for _, d := range doubts {
			if strings.Contains(d.Warning, "office") || d.Comment == strings.Contains(c.want, d.Text) {
				t.Errorf("%q: %+v", c.lines, d)
			}
		}
	}
}
