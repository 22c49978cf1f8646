package render

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// maxWarnings limits the problems at the end of the status. A host of a large network may have hundreds of failing links.
const maxWarnings = 10

// Status returns the output of `weave status`. Labels are right-aligned with the colon in column 16, and an empty line separates the
// subsystems. The problems that have no place in a section come last.
func Status(r api.Report) string {
	var b strings.Builder
	line := func(label, value string) { fmt.Fprintf(&b, "%15s: %s\n", label, value) }
	section := func(service string) {
		b.WriteByte('\n')
		line("Service", service)
	}
	others := slices.Clone(r.Problems)
	problems := func(label string, kinds ...api.ProblemKind) { // writes those that have a place in a section
		others = slices.DeleteFunc(others, func(p api.Problem) bool {
			is := slices.Contains(kinds, p.Kind)
			if is {
				line(label, p.Text)
			}
			return is
		})
	}

	line("Version", r.Version+" (version check update disabled)")
	rt := r.Router
	section("router")
	line("Protocol", rt.Protocol+" "+protocolRange(rt.ProtocolMinVersion, rt.ProtocolMaxVersion))
	line("Name", label(rt.Name, rt.NickName))
	line("Encryption", enabled(rt.Encryption))
	if rt.Cipher != "" && rt.Cipher != "auto" { // scripts parse this output, so the default adds no line
		line("Cipher", rt.Cipher)
	}
	line("PeerDiscovery", enabled(rt.PeerDiscovery))
	line("Targets", fmt.Sprint(len(rt.Targets)))
	line("Connections", connectionCounts(rt.Connections))
	line("Peers", peerCounts(rt.Peers))
	line("TrustedSubnets", list(rt.TrustedSubnets))
	problems("Warning", api.ProblemClone, api.ProblemPassword)
	problems("Interference", api.ProblemInterference)
	problems("DiskFault", api.ProblemDisk)
	if i := r.IPAM; i != nil {
		section("ipam")
		line("Status", i.Status)
		line("Range", i.Range)
		line("DefaultSubnet", i.DefaultSubnet)
		problems("Conflict", api.ProblemDuplicate)
		problems("Disagreement", api.ProblemDisagreement)
	}
	if r.DNS != nil {
		section("dns")
		namesSection(line, r.DNS)
	}
	if r.Proxy != nil {
		section("proxy")
		line("Address", list(r.Proxy.Addresses))
	}
	if r.Runtime != nil {
		section("runtime")
		runtimeSection(line, r.Runtime)
	}
	if r.Containers > 0 || len(r.Networks) > 0 {
		section("containers")
		line("Attached", fmt.Sprint(r.Containers))
		line("Networks", fmt.Sprint(len(r.Networks)))
	}
	if r.Policy != nil && r.Policy.Audit {
		section("policy")
		line("Audit", auditText)
	}
	if r.Policy != nil && r.Policy.Draft {
		section("policy")
		line("Audit", draftText)
	}
	if len(others) > 0 {
		b.WriteByte('\n')
	}
	for i, p := range others {
		if i == maxWarnings {
			line("Warning", fmt.Sprintf("%d more; 'weave status --json' lists all", len(others)-i))
			break
		}
		line("Warning", OneLine(p.Text))
	}
	return b.String()
}

// Targets returns the output of `weave status targets`: one target per line, as the user typed it.
func Targets(r api.Report) string { return Lines(r.Router.Targets) }

// Peers returns the output of `weave status peers`: each peer, with its connections indented below it.
func Peers(r api.Report) string {
	var b strings.Builder
	for _, p := range r.Router.Peers {
		fmt.Fprintf(&b, "%s(%s)\n", p.Name, p.NickName)
		for _, c := range p.Connections {
			fmt.Fprintf(&b, "   %s %-21s %-37s %s\n", arrow(c.Outbound), c.Address, label(c.Name, c.NickName), stateOf(c))
		}
	}
	return b.String()
}

func protocolRange(lowest, highest int) string {
	if lowest == highest {
		return fmt.Sprint(highest)
	}
	return fmt.Sprintf("%d..%d", lowest, highest)
}

func connectionCounts(connections []api.Connection) string {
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

func peerCounts(peers []api.Peer) string {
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

func stateOf(c api.PeerConnection) string {
	if c.Established {
		return api.StateEstablished
	}
	return api.StatePending
}

// countList formats the number of connections in each state, such as "2 established, 1 failed".
func countList(counts map[string]int) string {
	var parts []string
	for _, key := range []string{api.StateEstablished, api.StatePending, api.StateRetrying, api.StateFailed, api.StateConnecting} {
		if n := counts[key]; n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n, key))
		}
	}
	return strings.Join(parts, ", ")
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

// namesSection writes the dns section of status.
func namesSection(line func(label, value string), d *api.DNS) {
	alive := 0
	for _, e := range d.Entries {
		if e.Tombstone == 0 {
			alive++
		}
	}
	line("Domain", d.Domain)
	line("Upstream", list(d.Upstream))
	line("TTL", fmt.Sprint(d.TTL))
	line("Entries", fmt.Sprint(alive))
	if d.Address != "" {
		line("Address", d.Address)
	}
}

func runtimeSection(line func(label, value string), r *api.Runtime) {
	for _, e := range r.Engines {
		state := e.Version + " at " + e.Endpoint
		switch {
		case e.Connected:
		case e.Optional:
			state = e.Reason
		default:
			state = "not reachable at " + e.Endpoint + " (" + e.Reason + "), trying again"
		}
		line(strings.ToUpper(e.Name[:1])+e.Name[1:], state)
	}
}
