package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/view/render"
)

// Parameters of "select graphic rendition". Only red is a colour, and "!" says the same.
const (
	bold    = "1"
	inverse = "7"
	red     = "31"
)

const (
	gap         = 2  // cells between columns
	numberWidth = 6  // as in 12.3ms
	shortText   = 16 // cells to which a text shrinks before columns are dropped
	tinyText    = 4  // the same, once none can be dropped
	chrome      = 5  // lines around the rows
)

const help = `Views
  1 to 5           containers, links, hosts, clients, problems
  Tab, ← →         next or previous view
  Enter            details of the selected row
Moving
  ↑ ↓, k j         one row
  PgUp PgDn        one page; also Ctrl-B and Ctrl-F
  Home End, g G    first or last row
Sorting
  r t l n          by rate, round trip, loss or name
  s, < >           next or previous order
  R, I             reverse
Other
  /                show only rows with all typed words
  Esc              clear the filter, or go back
  Space, p         pause or continue
  q, Ctrl-C        quit

Rates are bits of Ethernet frames per second. A host's round trip and loss are those of its worst links. ! marks a problem.`

// Render returns the lines of a screen: exactly height, and none wider than width.
func (m *Model) Render(width, height int) []string {
	m.page = max(1, height-chrome)
	var body []string
	switch m.mode {
	case showingHelp:
		body = m.scrolled(strings.Split(help, "\n"), width, 0)
	case showingDetails:
		body = m.scrolled(m.details(), width, labelWidth+2)
	default:
		body = m.table(width)
	}
	body = append(body, make([]string, m.page+1-len(body))...)
	lines := slices.Concat([]string{m.summary(width), m.alert(width), m.tabs(width)}, body, []string{m.footer(width)})
	if height <= chrome { // the rows matter most
		lines = slices.Concat(body[1:], lines[len(lines)-1:], make([]string, chrome))[:max(height, 0)]
	}
	return lines
}

// styled returns text with attributes. It leaves out colours if the user wants none.
func (m *Model) styled(text string, attributes ...string) string {
	attributes = slices.DeleteFunc(attributes, func(a string) bool { return a == red && !m.colour })
	if len(attributes) == 0 || text == "" {
		return text
	}
	return "\x1b[" + strings.Join(attributes, ";") + "m" + text + "\x1b[m"
}

func counted(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}

func (m *Model) summary(width int) string {
	var sent uint64
	interfaces := 0
	for i := range m.shown.Hosts {
		sent, interfaces = sent+m.shown.Hosts[i].Rate.Sent, interfaces+len(m.shown.Hosts[i].Containers)
	}
	text := fmt.Sprintf("%s, %s, %s bit/s between hosts", counted(len(m.shown.Hosts), "host"), counted(interfaces, "interface"), bitRate(sent))
	if m.paused {
		return m.styled(clip("PAUSED  "+text, width), bold)
	}
	return clip("weave top  "+text, width)
}

// alert returns the line that shows the outage or the first problem in every view.
func (m *Model) alert(width int) string {
	text := "! Out of date: " + m.fault
	if m.fault == "" {
		if len(m.problems) == 0 {
			return clip("No problems", width)
		}
		text = "! " + counted(len(m.problems), "problem") + ": " + strings.Join(m.problems[0].texts, ": ")
	}
	return m.styled(clip(render.OneLine(text), width), bold, red)
}

// tabs names the views. On a narrow screen the other views are only numbers.
func (m *Model) tabs(width int) string {
	for _, short := range []bool{false, true} {
		line, cells := "", 0
		for i, v := range views {
			tab := fmt.Sprintf(" %d %s ", i+1, v.name)
			if short && i != m.view {
				tab = tab[:3]
			}
			if cells += len(tab); i == m.view {
				tab = m.styled(tab, inverse)
			}
			line += tab
		}
		if cells <= width {
			return line
		}
	}
	return clip(views[m.view].name, width)
}

func (m *Model) footer(width int) string {
	filter := render.OneLine(m.filter)
	switch m.mode {
	case filtering:
		for filter != "" && textWidth(filter) > width-2 { // keep the end in sight
			filter = string([]rune(filter)[1:])
		}
		return clip("/"+filter+"_", width)
	case showingDetails, showingHelp:
		return clip("Esc back  ↑↓ scroll", width)
	}
	text := fmt.Sprintf("%d/%d  ", min(m.cursor+1, len(m.rows)), len(m.rows))
	if filter != "" {
		text += "/" + filter + " (Esc clears)  "
	}
	return clip(text+"? help  q quit  Tab view  / filter  s sort  p pause  Enter details", width)
}

// table returns the header and the rows around the cursor.
func (m *Model) table(width int) []string {
	widths := m.fit(width - 2)
	line := func(mark string, cells []string) string { return pad(mark+m.join(cells, widths), width, false) }
	lines := []string{m.styled(line("  ", m.titles(true)), bold)}
	if len(m.rows) == 0 {
		text := "  No " + views[m.view].name
		if m.filter != "" {
			text += " match the filter"
		}
		return append(lines, clip(text, width))
	}
	m.offset = max(0, min(max(m.offset, m.cursor-m.page+1), m.cursor, len(m.rows)-m.page))
	for i := m.offset; i < min(m.offset+m.page, len(m.rows)); i++ {
		mark, attributes := "  ", []string{}
		if m.rows[i].problem {
			mark, attributes = "! ", []string{red}
		}
		if i == m.cursor {
			attributes = append(attributes, inverse)
		}
		lines = append(lines, m.styled(line(mark, m.cells(m.rows[i])), attributes...))
	}
	return lines
}

// Table returns all rows of the view, with every cell in full.
func (m *Model) Table() string {
	rows := [][]string{m.titles(false)}
	for _, r := range m.rows {
		rows = append(rows, m.cells(r))
	}
	widths := make([]int, len(rows[0]))
	for _, cells := range rows {
		for i, text := range cells {
			widths[i] = max(widths[i], textWidth(text))
		}
	}
	var b strings.Builder
	for _, cells := range rows {
		b.WriteString(m.join(cells, widths) + "\n")
	}
	return b.String()
}

// titles returns the header's cells, optionally with an arrow at those that the rows are sorted by.
func (m *Model) titles(arrows bool) (cells []string) {
	arrow := "↓"
	if (m.effectiveOrder() == byName) != m.reversed {
		arrow = "↑"
	}
	for _, c := range views[m.view].columns {
		if arrows && c.order == m.effectiveOrder() {
			c.title += arrow
		}
		cells = append(cells, c.title)
	}
	return cells
}

func (m *Model) cells(r *row) (cells []string) {
	texts := r.texts
	for _, c := range views[m.view].columns {
		switch {
		case c.number != nil:
			cells = append(cells, c.number(r))
		case len(texts) == 1: // the note
			cells = append(cells, texts[0])
		default:
			cells, texts = append(cells, cmp.Or(texts[0], "-")), texts[1:]
		}
	}
	return cells
}

// join aligns cells, and leaves out the columns of width 0.
func (m *Model) join(cells []string, widths []int) string {
	var b strings.Builder
	for i, c := range views[m.view].columns {
		if widths[i] > 0 {
			b.WriteString(pad(cells[i], widths[i], c.number != nil) + strings.Repeat(" ", gap))
		}
	}
	return strings.TrimRight(b.String(), " ")
}

// fit returns the widths of the columns on a screen, with 0 for those that it drops. It keeps the column that the rows are sorted by.
func (m *Model) fit(room int) []int {
	columns, texts := views[m.view].columns, m.widths
	wanted, widths := make([]int, len(columns)), make([]int, len(columns))
	room += gap // the last column needs none
	for i, title := range m.titles(true) {
		if wanted[i] = numberWidth; columns[i].number == nil {
			wanted[i], texts = max(textWidth(title), texts[0]), texts[1:]
		}
		widths[i] = min(wanted[i], shortText)
		room -= widths[i] + gap
	}
	for rank := len(columns); rank > 0; rank-- {
		for i := len(columns) - 1; i >= 0 && room < 0; i-- {
			if columns[i].rank == rank && columns[i].order != m.effectiveOrder() {
				room, widths[i] = room+widths[i]+gap, 0
			}
		}
	}
	for limit := shortText - 1; limit >= tinyText; limit-- {
		for i := range widths {
			if room < 0 && columns[i].number == nil && widths[i] > limit {
				room, widths[i] = room+1, widths[i]-1
			}
		}
	}
	for grew := true; grew; { // the texts share what is left
		grew = false
		for i := range widths {
			if room > 0 && widths[i] > 0 && widths[i] < wanted[i] {
				room, widths[i], grew = room-1, widths[i]+1, true
			}
		}
	}
	return widths
}

const labelWidth = 11

// details describes the chosen row.
func (m *Model) details() (lines []string) {
	if len(m.rows) == 0 || m.rows[m.cursor].id != m.chosen {
		return []string{"This row is gone."}
	}
	fields, _ := m.rows[m.cursor].describe()
	for _, f := range fields {
		if f.value != "" {
			lines = append(lines, fmt.Sprintf("%*s: %s", labelWidth, f.label, render.OneLine(f.value)))
		}
	}
	return lines
}

// scrolled wraps text and returns the lines that are in sight.
func (m *Model) scrolled(text []string, width, indent int) (lines []string) {
	for _, line := range text {
		lines = append(lines, wrap(line, width, indent)...)
	}
	m.scroll = max(0, min(m.scroll, len(lines)-m.page-1))
	lines = lines[m.scroll:min(len(lines), m.scroll+m.page+1)]
	for i, line := range lines {
		lines[i] = clip(line, width)
	}
	return lines
}
