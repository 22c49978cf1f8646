package api

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

const (
	tableWidth = 120
	noteIndent = "    "
	retryMark  = ", retry: "
)

// ConnectionTable fetches the human-readable output of `weave status connections`: one row per connection, with notes below it. No line is
// longer than tableWidth. Scripts get the output of RenderConnections.
func (c *Client) ConnectionTable(ctx context.Context) (string, error) {
	r, err := decode[Report](c.Report(ctx))
	if err != nil {
		return "", err
	}
	return connectionTable(r), nil
}

func connectionTable(r Report) string {
	names := peerNames{}
	for _, p := range r.Router.Peers {
		names[p.NickName]++
	}
	rows := [][]string{{"PEER", "ADDRESS", "STATE", "PATH", "RTT", "LOSS", "MTU", ""}}
	for _, c := range r.Router.Connections {
		rows = append(rows, names.connection(c))
	}
	for _, p := range r.Router.Paths {
		rows = append(rows, append([]string{names.of(p.Name, p.NickName), "-", "no connection"}, names.path(&p, "sleeve")...))
	}
	if len(rows) == 1 {
		return ""
	}
	return columns(rows)
}

// peerNames counts peers by nickname. The table shows a peer's nickname unless it is ambiguous.
type peerNames map[string]int

func (n peerNames) of(name, nick string) string {
	if nick == "" || n[nick] > 1 {
		return name
	}
	return nick
}

// ofLabel is like of, for a label of the form "name(nickname)".
func (n peerNames) ofLabel(label string) string {
	name, nick, _ := strings.Cut(strings.TrimSuffix(strings.TrimSpace(label), ")"), "(")
	return n.of(name, nick)
}

// connection returns the cells of a connection's row. The last is the note.
func (n peerNames) connection(c Connection) []string {
	row := []string{"-", arrow(c.Outbound) + " " + c.Address, c.State}
	overlay, linked := c.Attrs["name"].(string)
	if !linked {
		return append(row, "-", "-", "-", "-", retryText(c.Info))
	}
	if c.Path == nil { // no path has been found yet
		_, label, _ := strings.Cut(c.Info, overlay+" ")
		row[0] = n.ofLabel(label)
		return append(row, "-", "-", "-", "-", "")
	}
	row[0] = n.of(c.Path.Name, c.Path.NickName)
	if sealed, known := c.Attrs["encrypted"].(bool); known && !sealed {
		overlay += ", clear"
	}
	return append(row, n.path(c.Path, overlay)...)
}

// path returns the cells that describe the data path, and the note.
func (n peerNames) path(p *Path, overlay string) []string {
	var notes []string
	switch p.Kind {
	case "none":
		overlay = "-"
	case "relayed":
		notes = append(notes, "by way of "+n.ofLabel(p.Via))
	case "tcp":
		notes = append(notes, "inside TCP")
	}
	switch {
	case p.Shield != "":
		overlay += ", " + p.Shield
	case overlay == "sleeve" && p.Cipher != "":
		overlay += ", " + p.Cipher
	}
	if p.Reason != "" {
		notes = append(notes, p.Reason)
	}
	out := []string{overlay, "-", "-", "-", strings.Join(notes, ": ")}
	if p.RTT > 0 {
		out[1], out[2], out[3] = milliseconds(p.RTT), fmt.Sprintf("%.0f%%", p.Loss), strconv.Itoa(p.MTU)
	}
	return out
}

func milliseconds(ms float64) string {
	if ms < 100 {
		return fmt.Sprintf("%.3gms", ms)
	}
	return fmt.Sprintf("%.0fms", ms)
}

// retryText shortens the time of the next attempt in info, which is in Go's default format for scripts.
func retryText(info string) string {
	why, when, ok := strings.Cut(info, retryMark)
	if !ok || when == "never" {
		return why
	}
	when, _, _ = strings.Cut(when, " m=")
	if at, err := time.Parse("2006-01-02 15:04:05.999999999 -0700 MST", when); err == nil {
		return why + "; next attempt at " + at.Format(time.TimeOnly)
	}
	return why + "; next attempt: " + when
}

// columns aligns the cells of rows. The last cell of each row is a note, printed below it. Only the first column, the peer's name, may be
// truncated.
func columns(rows [][]string) string {
	widths := make([]int, len(rows[0])-1)
	for _, row := range rows {
		for i := range widths {
			widths[i] = max(widths[i], utf8.RuneCountInString(row[i]))
		}
	}
	total := 2 * (len(widths) - 1)
	for _, width := range widths {
		total += width
	}
	widths[0] -= max(0, total-tableWidth)
	var b strings.Builder
	for _, row := range rows {
		var line strings.Builder
		for i, width := range widths {
			fmt.Fprintf(&line, "%-*s  ", width, elide(row[i], width))
		}
		b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
		b.WriteString(wrap(row[len(widths)], tableWidth-len(noteIndent), noteIndent))
	}
	return b.String()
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
