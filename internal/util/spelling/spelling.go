package spelling

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/xrash/smetrics"
)

// Closest returns the known word that is most similar to a mistyped one, or "" if none is similar enough.
func Closest(word string, known []string) string {
	word = Plain(word)
	distance := func(candidate string) int {
		a, b := strings.ToLower(word), strings.ToLower(candidate)
		if len(a) > 2 && strings.HasPrefix(b, a) || swapped(a, b) {
			return 1
		}
		return smetrics.WagnerFischer(a, b, 1, 1, 1)
	}
	near := slices.DeleteFunc(slices.Clone(known), func(candidate string) bool { return distance(candidate) > min(len(word), len(candidate), 6)/2 })
	if len(near) == 0 {
		return ""
	}
	return slices.MinFunc(near, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
}

// swapped reports whether a is b with two neighbouring bytes exchanged.
func swapped(a, b string) bool {
	for i := 0; len(a) == len(b) && i+1 < len(a); i++ {
		if a[i] != b[i] {
			return a[i] == b[i+1] && a[i+1] == b[i] && a[i+2:] == b[i+2:]
		}
	}
	return false
}

// Advice returns what to tell a user who wrote an unknown word: its [Lookalike], the closest known word, or else all known words.
func Advice(word string, known []string) string {
	if why := Lookalike(word); why != "" {
		return why
	}
	if best := Closest(word, known); best != "" {
		return "did you mean " + best + "?"
	}
	return "weave knows " + strings.Join(known, ", ")
}

// Lookalike describes the first character of text that looks like ASCII but is not, and says what to type instead. It returns "" for
// plain text, and ignores letters of other languages.
func Lookalike(text string) string {
	for _, r := range text {
		switch ascii, name := imitated(r); {
		case name == "":
		case ascii == "":
			return fmt.Sprintf("there is %s (%U): remove it", name, r)
		case ascii == " ":
			return fmt.Sprintf("there is %s (%U): type a plain space", name, r)
		default:
			return fmt.Sprintf("%c is %s (%U): type %s", r, name, r, ascii)
		}
	}
	return ""
}

// Explain returns message, with a line from [Lookalike] if it quotes such a character of the user's input.
func Explain(message, input string) string {
	for _, r := range input {
		why := Lookalike(string(r))
		if why != "" && (strings.ContainsRune(message, r) || strings.Contains(message, strings.Trim(strconv.QuoteRune(r), "'"))) {
			if strings.Contains(message, why) {
				break
			}
			return message + "\n" + why
		}
	}
	return message
}

// Plain returns text with ASCII in the place of each character that only looks like it.
func Plain(text string) string {
	var b strings.Builder
	for _, r := range text {
		if ascii, name := imitated(r); name != "" {
			b.WriteString(ascii)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// imitated returns the ASCII text that r looks like, and what r is. The name is "" if r imitates nothing.
func imitated(r rune) (ascii, name string) {
	switch {
	case r <= unicode.MaxASCII:
		return "", ""
	case r == '–':
		return "-", "an en dash"
	case r == '—':
		return "-", "an em dash"
	case r == '−' || unicode.Is(unicode.Pd, r):
		return "-", "a typographic dash"
	case strings.ContainsRune("“”„‟", r):
		return `"`, "a curly quote"
	case strings.ContainsRune("‘’‚‛", r):
		return "'", "a curly quote"
	case r == '→':
		return "->", "an arrow"
	case r == '\u00a0' || r == '\u202f':
		return " ", "a non-breaking space"
	case unicode.IsSpace(r):
		return " ", "a typographic space"
	case unicode.Is(unicode.Cf, r):
		return "", "an invisible character"
	case '！' <= r && r <= '～':
		return string(r - '！' + '!'), "a full-width character"
	}
	return "", ""
}

// Switch parses a word for true or false, in any case.
func Switch(text string) (on, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "on", "1", "y", "t":
		return true, true
	case "false", "no", "off", "0", "n", "f":
		return false, true
	}
	return false, false
}
