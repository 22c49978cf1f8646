package render

import (
	"fmt"
	"slices"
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

// OneLine is like Visible, but also escapes newlines and tabs, with which a text could forge rows and cells.
func OneLine(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(Visible(text), "\n", `\n`), "\t", `\t`)
}

func list(items []string) string {
	if len(items) == 0 {
		return "none"
	}
	return strings.Join(items, ", ")
}

// Lines ends each item with a newline.
func Lines(items []string) string { return strings.Join(append(slices.Clip(items), ""), "\n") }

// orEmpty replaces a nil list, which JSON shows as null, by an empty one.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// label returns a peer as Weave Net shows it.
func label(name, nickname string) string { return name + "(" + nickname + ")" }
