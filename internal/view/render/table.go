package render

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"weave.example/weave/internal/api"
)

const (
	tableWidth = 120 // of a table that is fitted to a terminal
	noteIndent = "    "
)

// A table aligns cells in columns. It escapes all texts, so that none can forge a row or a cell.
type table struct {
	rows []row
	dash bool // show empty cells as "-"
	fit  bool // keep to tableWidth: truncate the first column and wrap the notes
}

// A row is a line of cells, and the indented lines below it.
type row struct{ cells, notes []string }

// add appends a row.
func (t *table) add(cells ...any) {
	var r row
	for _, cell := range cells {
		text := OneLine(fmt.Sprint(cell))
		if text == "" && t.dash {
			text = "-"
		}
		r.cells = append(r.cells, text)
	}
	t.rows = append(t.rows, r)
}

// note adds the texts that are not empty below the last row.
func (t *table) note(texts ...string) {
	last := &t.rows[len(t.rows)-1]
	for _, text := range texts {
		if text != "" {
			last.notes = append(last.notes, OneLine(text))
		}
	}
}

func (t *table) String() string {
	if len(t.rows) == 0 {
		return ""
	}
	widths := make([]int, len(t.rows[0].cells))
	for _, r := range t.rows {
		for i, cell := range r.cells {
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	if t.fit {
		others := 0
		for _, width := range widths[1:] {
			others += 2 + width
		}
		widths[0] = min(widths[0], max(tableWidth-others, 4))
	}
	var b strings.Builder
	for _, r := range t.rows {
		var line strings.Builder
		for i, cell := range r.cells {
			fmt.Fprintf(&line, "%-*s  ", widths[i], elide(cell, widths[i]))
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
		for _, note := range r.notes {
			if t.fit {
				b.WriteString(wrap(note, tableWidth-len(noteIndent), noteIndent))
			} else {
				b.WriteString(noteIndent + note + "\n")
			}
		}
	}
	return b.String()
}

// headed returns a table with a header, or "" if it has no other row.
func (t *table) headed(header ...string) string {
	if len(t.rows) == 0 {
		return ""
	}
	t.rows = slices.Insert(t.rows, 0, row{cells: header})
	return t.String()
}

// withHeader puts a line before the text of a list for a terminal, unless the list is empty.
func withHeader(form api.Form, header, text string) string {
	if form != api.FormTable || text == "" {
		return text
	}
	return header + "\n" + text
}

func elide(text string, width int) string {
	if utf8.RuneCountInString(text) <= width {
		return text
	}
	return string([]rune(text)[:width-1]) + "…"
}

// wrap breaks text between words into indented lines.
func wrap(text string, width int, indent string) string {
	var b strings.Builder
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > width {
			b.WriteString(indent + line + "\n")
			line = ""
		}
		line = strings.TrimPrefix(line+" "+elide(word, width), " ")
	}
	if line != "" {
		b.WriteString(indent + line + "\n")
	}
	return b.String()
}
