package api

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Visible escapes control characters for display on a terminal. Names, labels and policies come from other hosts and from containers, and
// could otherwise move the cursor, or recolour or hide text. It uses JSON's escapes, so JSON keeps its meaning. Newlines and tabs are kept.
func Visible(text string) string {
	if utf8.ValidString(text) && strings.IndexFunc(text, hidden) < 0 {
		return text
	}
	var b strings.Builder
	for i, r := range text {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)):
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case !hidden(r):
			b.WriteRune(r)
		default:
			for _, unit := range utf16.Encode([]rune{r}) {
				fmt.Fprintf(&b, `\u%04x`, unit)
			}
		}
	}
	return b.String()
}

// hidden reports whether r is invisible or affects how other characters are shown.
func hidden(r rune) bool { return !unicode.IsPrint(r) && r != '\n' && r != '\t' }
