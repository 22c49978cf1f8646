package spelling

import (
	"math"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A Style says which characters Printable replaces, and with what. Hosts sign, store and compare such texts, so a text keeps its style in
// all releases.
type Style struct {
	rejects func(rune) bool
	mark    string
	// bytewise applies the limit to the input, and rejects invalid bytes. Otherwise these become U+FFFD.
	bytewise bool
}

// The styles of Printable.
var (
	Marked         = Style{isInvisible, "?", true}
	Dropped        = Style{isInvisible, "", true}
	ControlsMarked = Style{unicode.IsControl, "?", false}
	ControlsSpaced = Style{breaksLine, " ", false}
)

func isInvisible(r rune) bool { return !unicode.IsPrint(r) }
func breaksLine(r rune) bool  { return unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp) }

// NoLimit makes Printable keep a text of any length.
const NoLimit = math.MaxInt

// Printable makes untrusted text safe for terminals and logs. The result is valid UTF-8 of at most limit bytes, without control characters.
func Printable(text string, limit int, style Style) string {
	if len(text) <= limit && utf8.ValidString(text) && !strings.ContainsFunc(text, style.rejects) {
		return text
	}
	if style.bytewise {
		text = text[:min(len(text), limit)]
	}
	var out strings.Builder
	for i, r := range text {
		next := string(r)
		if style.rejects(r) || style.bytewise && !strings.HasPrefix(text[i:], next) {
			next = style.mark
		}
		if out.Len()+len(next) > limit {
			break
		}
		out.WriteString(next)
	}
	return out.String()
}
