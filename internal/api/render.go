package api

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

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

// RenderStatus returns the output of `weave status`. Labels are right-aligned with the colon in column 16, and an empty line separates the
// subsystems.
func RenderStatus(r Report) string {
	var b strings.Builder
	line := func(label, value string) { fmt.Fprintf(&b, "%15s: %s\n", label, value) }
	section := func(service string) {
		b.WriteByte('\n')
		line("Service", service)
	}
	line("Version", r.Version+" (version check update disabled)")
	rt := r.Router
	section("router")
	line("Protocol", rt.Protocol+" "+protocolRange(rt.ProtocolMinVersion, rt.ProtocolMaxVersion))
	line("Name", rt.Name+"("+rt.NickName+")")
	line("Encryption", enabled(rt.Encryption))
	if rt.Cipher != "" && rt.Cipher != "auto" { // scripts parse this output, so the default adds no line
		line("Cipher", rt.Cipher)
	}
	line("PeerDiscovery", enabled(rt.PeerDiscovery))
	line("Targets", fmt.Sprint(len(rt.Targets)))
	line("Connections", connectionCounts(rt.Connections))
	line("Peers", peerCounts(rt.Peers))
	line("TrustedSubnets", list(rt.TrustedSubnets))
	if rt.CloneOf != "" {
		line("Warning", rt.CloneOf)
	}
	for _, text := range rt.PasswordWarnings {
		line("Warning", text)
	}
	if rt.Interference != "" {
		line("Interference", rt.Interference)
	}
	if r.DiskFault != "" {
		line("DiskFault", r.DiskFault)
	}
	if r.IPAM != nil {
		section("ipam")
		renderSpace(line, r.IPAM)
	}
	if r.DNS != nil {
		section("dns")
		renderNames(line, r.DNS)
	}
	if r.Proxy != nil {
		section("proxy")
		line("Address", list(r.Proxy.Addresses))
	}
	if r.Runtime != nil {
		section("runtime")
		renderRuntime(line, r.Runtime)
	}
	if r.Containers > 0 || len(r.Networks) > 0 {
		section("containers")
		line("Attached", fmt.Sprint(r.Containers))
		line("Networks", fmt.Sprint(len(r.Networks)))
	}
	return b.String()
}

// RenderTargets returns the output of `weave status targets`: one target per line, as the user typed it.
func RenderTargets(r Report) string { return lines(r.Router.Targets) }

// RenderConnections returns the output of `weave status connections`. As in Weave Net, a space precedes the attributes even if there are
// none. The path, which Weave Net does not show, follows them. Peers without a connection come last, marked "--".
func RenderConnections(r Report) string {
	var b strings.Builder
	for _, c := range r.Router.Connections {
		fmt.Fprintf(&b, "%s %-21s %-11s %s %s", arrow(c.Outbound), c.Address, c.State, c.Info, attributes(c.Attrs))
		if c.Path != nil && (c.Path.Kind != "none" || c.Path.Reason != "") { // otherwise the search for a path is still running
			b.WriteString(" " + c.Path.text())
		}
		b.WriteByte('\n')
	}
	for _, p := range r.Router.Paths {
		fmt.Fprintf(&b, "-- %-21s %-11s %s %s\n", "no connection", p.Kind, p.Name+"("+p.NickName+")", p.text())
	}
	return b.String()
}

// text describes a path on one line: its kind, its quality, and why there is no better one.
func (p *Path) text() string {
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

// RenderPeers returns the output of `weave status peers`: each peer, with its connections indented below it.
func RenderPeers(r Report) string {
	var b strings.Builder
	for _, p := range r.Router.Peers {
		fmt.Fprintf(&b, "%s(%s)\n", p.Name, p.NickName)
		for _, c := range p.Connections {
			fmt.Fprintf(&b, "   %s %-21s %-37s %s\n", arrow(c.Outbound), c.Address, c.Name+"("+c.NickName+")", stateOf(c))
		}
	}
	return b.String()
}

// RenderContainers returns the output of `weave ps`: ID, MAC and addresses, separated by single spaces. It shortens a container ID of 64
// hex digits to 12, unless asked is set because the caller named the containers. A Name follows the ID in parentheses, and so
// does a Health the addresses.
func RenderContainers(containers []Container, asked bool) string {
	var b strings.Builder
	for _, c := range containers {
		id := c.ID
		if !asked && isEngineID(id) {
			id = id[:12]
		}
		if c.Name != "" {
			id += "(" + c.Name + ")"
		}
		fields := append([]string{id, c.MAC.String()}, Texts(c.Addresses)...)
		b.WriteString(strings.Join(fields, " ") + healthMark(c.Health) + "\n")
	}
	return b.String()
}

// healthMark returns what ends the line of a container that is not healthy.
func healthMark(health string) string {
	if health == "" {
		return ""
	}
	return " (" + health + ")"
}

// renderAddresses returns the output of attach and detach: bare addresses on one line.
func renderAddresses(prefixes []netip.Prefix) string {
	parts := make([]string, len(prefixes))
	for i, p := range prefixes {
		parts[i] = p.Addr().String()
	}
	return strings.Join(parts, " ") + "\n"
}

func protocolRange(lowest, highest int) string {
	if lowest == highest {
		return fmt.Sprint(highest)
	}
	return fmt.Sprintf("%d..%d", lowest, highest)
}

func connectionCounts(connections []Connection) string {
	counts := make(map[string]int)
	for _, c := range connections {
		counts[c.State]++
	}
	text := fmt.Sprint(len(connections))
	if detail := countList(counts); detail != "" {
		text += " (" + detail + ")"
	}
	return text
}

func peerCounts(peers []Peer) string {
	counts := make(map[string]int)
	for _, p := range peers {
		for _, c := range p.Connections {
			counts[stateOf(c)]++
		}
	}
	text := fmt.Sprint(len(peers))
	if detail := countList(counts); detail != "" {
		text += " (with " + detail + " connections)"
	}
	return text
}

func stateOf(c PeerConnection) string {
	if c.Established {
		return StateEstablished
	}
	return StatePending
}

// countList formats the number of connections in each state, such as "2 established, 1 failed".
func countList(counts map[string]int) string {
	var parts []string
	for _, key := range []string{StateEstablished, StatePending, StateRetrying, StateFailed, StateConnecting} {
		if n := counts[key]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, key))
		}
	}
	return strings.Join(parts, ", ")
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

func arrow(outbound bool) string {
	if outbound {
		return "->"
	}
	return "<-"
}

func enabled(on bool) string {
	if on {
		return "enabled"
	}
	return "disabled"
}

func list(items []string) string {
	if len(items) == 0 {
		return "none"
	}
	return strings.Join(items, ", ")
}

// lines ends each item with a newline.
func lines(items []string) string { return strings.Join(append(slices.Clip(items), ""), "\n") }

// Texts formats each item. The result is never nil, so JSON shows an empty list as [].
func Texts[T fmt.Stringer](items []T) []string {
	out := make([]string, len(items))
	for i, item := range items {
		out[i] = item.String()
	}
	return out
}

func isEngineID(id string) bool { return len(id) == 64 && strings.Trim(id, "0123456789abcdef") == "" }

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
