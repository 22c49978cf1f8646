package top

import (
	"fmt"
	"strings"
	"unicode"

	"golang.org/x/text/width"

	"weave.example/weave/internal/view/render"
)

// runeWidth returns the number of a terminal's cells that a printable character takes.
func runeWidth(r rune) int {
	if r < 0x300 {
		return 1
	}
	if unicode.In(r, unicode.Mn, unicode.Me) {
		return 0
	}
	if kind := width.LookupRune(r).Kind(); kind == width.EastAsianWide || kind == width.EastAsianFullwidth {
		return 2
	}
	return 1
}

func textWidth(text string) (cells int) {
	for _, r := range text {
		cells += runeWidth(r)
	}
	return cells
}

// split cuts text after the last character that fits into some cells.
func split(text string, cells int) (head, rest string) {
	for i, r := range text {
		if cells -= runeWidth(r); cells < 0 {
			return text[:i], text[i:]
		}
	}
	return text, ""
}

// clip shortens text to some cells, and marks the cut.
func clip(text string, cells int) string {
	if head, rest := split(text, cells); rest == "" || cells < 1 {
		return head
	}
	head, _ := split(text, cells-1)
	return head + "…"
}

// pad clips or extends text to exactly some cells.
func pad(text string, cells int, right bool) string {
	text = clip(text, cells)
	space := strings.Repeat(" ", max(0, cells-textWidth(text)))
	if right {
		return space + text
	}
	return text + space
}

// wrap breaks a line into lines of some cells, at spaces where it can. Continued lines are indented.
func wrap(text string, cells, indent int) (lines []string) {
	cells = max(cells, 2) // the widest character must fit
	if indent > cells/2 || cells-indent < 2 {
		indent = 0
	}
	for {
		head, rest := split(text, cells)
		if rest == "" {
			return append(lines, head)
		}
		if at := strings.LastIndexByte(head, ' '); at > indent && rest[0] != ' ' {
			head, rest = text[:at], text[at:]
		}
		if lines, rest = append(lines, head), strings.TrimLeft(rest, " "); rest == "" {
			return lines
		}
		text = strings.Repeat(" ", indent) + rest
	}
}

// Page escapes and clips text for a screen. If the text is too long, the last line says how much is missing.
func Page(text string, width, height int) (lines []string) {
	for line := range strings.Lines(text) {
		lines = append(lines, clip(render.OneLine(strings.TrimSuffix(line, "\n")), width))
	}
	if height = max(height, 1); len(lines) > height {
		lines = append(lines[:height-1], clip(fmt.Sprintf("… and %d more lines", len(lines)-height+1), width))
	}
	return lines
}

// bitRate formats bits per second with three digits, as in 12.3M.
func bitRate(bits uint64) string {
	if bits < 1000 {
		return fmt.Sprint(bits)
	}
	value, prefixes := float64(bits)/1000, "kMGTPE"
	for value >= 999.5 {
		value, prefixes = value/1000, prefixes[1:]
	}
	return threeDigits(value) + prefixes[:1]
}

func threeDigits(value float64) string {
	switch {
	case value < 9.995:
		return fmt.Sprintf("%.2f", value)
	case value < 99.95:
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.0f", value)
}
