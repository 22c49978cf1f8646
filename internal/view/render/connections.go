package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// connectionTable returns `weave status connections` for a terminal: one row per connection, with a note below it.
func connectionTable(r api.Report) string {
	t := connections{table{dash: true, fit: true}, peerNames{}, map[string]api.Peer{}}
	for _, p := range r.Router.Peers {
		t.names[p.NickName]++
		t.byLabel[label(p.Name, p.NickName)] = p
	}
	t.add("PEER", "ADDRESS", "STATE", "PATH", "RTT", "LOSS", "MTU")
	for _, c := range r.Router.Connections {
		t.addConnection(c)
	}
	for _, p := range r.Router.Paths {
		t.addPath(p, "", "no connection", "sleeve")
	}
	if len(t.rows) == 1 {
		return ""
	}
	return t.String()
}

// connections is the table of connections.
type connections struct {
	table
	names   peerNames
	byLabel map[string]api.Peer
}

func (t *connections) addConnection(c api.Connection) {
	address := arrow(c.Outbound) + " " + c.Address
	overlay, linked := c.Attrs["name"].(string)
	if sealed, known := c.Attrs["encrypted"].(bool); known && !sealed {
		overlay += ", clear"
	}
	if linked && c.Path != nil {
		t.addPath(*c.Path, address, c.State, overlay)
		return
	}
	t.add(t.names.of(c.Peer, c.NickName), address, c.State, "", "", "", "")
	switch {
	case linked: // no path has been found yet
	case c.Standby:
		t.note(c.Error + "; next attempt: when no other way leads there")
	case !c.Retry.IsZero():
		t.note(c.Error + "; next attempt at " + c.Retry.Format(time.TimeOnly))
	default:
		t.note(cmp.Or(c.Error, c.Info))
	}
}

func (t *connections) addPath(p api.Path, address, state, overlay string) {
	var notes []string
	switch p.Kind {
	case "none":
		overlay = "-"
	case api.PathKernel:
		overlay = "fastdp"
	case "relayed":
		via := t.byLabel[p.Via]
		notes = append(notes, "by way of "+cmp.Or(t.names.of(via.Name, via.NickName), p.Via))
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
	var rtt, loss, mtu string
	if p.RTT > 0 {
		rtt, loss, mtu = milliseconds(p.RTT), fmt.Sprintf("%.0f%%", p.Loss), strconv.Itoa(p.MTU)
	}
	t.add(t.names.of(p.Name, p.NickName), address, state, overlay, rtt, loss, mtu)
	t.note(strings.Join(notes, ": "))
}

func milliseconds(ms float64) string {
	if ms < 100 {
		return fmt.Sprintf("%.3gms", ms)
	}
	return fmt.Sprintf("%.0fms", ms)
}

// Connections returns the output of `weave status connections`. As in Weave Net, a space precedes the attributes even if there are
// none. The path, which Weave Net does not show, follows them. Peers without a connection come last, marked "--".
func Connections(r api.Report) string {
	var b strings.Builder
	for _, c := range r.Router.Connections {
		fmt.Fprintf(&b, "%s %-21s %-11s %s %s", arrow(c.Outbound), c.Address, c.State, c.Info, attributes(c.Attrs))
		if c.Path != nil && (c.Path.Kind != "none" || c.Path.Reason != "") { // otherwise the search for a path is still running
			b.WriteString(" " + pathText(*c.Path))
		}
		b.WriteByte('\n')
	}
	for _, p := range r.Router.Paths {
		fmt.Fprintf(&b, "-- %-21s %-11s %s %s\n", "no connection", p.Kind, label(p.Name, p.NickName), pathText(p))
	}
	return b.String()
}

// pathText describes a path on one line: its kind, its quality, and why there is no better one.
func pathText(p api.Path) string {
	text := p.Kind
	switch {
	case p.Address != "":
		text += " " + p.Address
	case p.Via != "":
		text += " via " + p.Via
	}
	if p.RTT > 0 {
		text += fmt.Sprintf(" rtt=%.3gms loss=%.0f%% mtu=%d", p.RTT, p.Loss, p.MTU)
	}
	if p.Shield != "" {
		text += " shield=" + p.Shield
	}
	if p.Reason != "" {
		text += " (" + p.Reason + ")"
	}
	return text
}

// attributes concatenates k=v in key order without a separator, because scripts look for "encrypted=truemtu=1376". It omits the overlay's
// name, which is already in Connection.Info.
func attributes(attrs map[string]any) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(attrs)) {
		if k != "name" {
			fmt.Fprintf(&b, "%s=%v", k, attrs[k])
		}
	}
	return b.String()
}

// ConnectionInfo returns Connection.Info for a pending or established connection. If a password is set, it says whether this connection is
// encrypted. overlay is "fastdp" or "sleeve", and peer is "name(nickname)".
func ConnectionInfo(password, encrypted bool, overlay, peer string) string {
	info := fmt.Sprintf("%-6s %s", overlay, peer)
	switch {
	case !password:
		return info
	case encrypted:
		return fmt.Sprintf("%-11s %s", "encrypted", info)
	default:
		return fmt.Sprintf("%-11s %s", "unencrypted", info)
	}
}
