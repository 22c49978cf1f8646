package render

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

const (
	auditText = "nothing is denied; 'weave flows --denied' lists what would be"
	draftText = "the policy is enforced, and a draft is audited; 'weave flows --denied' lists what that would deny"
)

// Policy returns the output of `weave policy status`.
func Policy(s api.PolicyStatus) string { return ownPolicy(s) + podPolicies(s.Pods) }

// Verdict returns the output of `weave policy test`.
func Verdict(v api.PolicyVerdict) string {
	var b strings.Builder
	line := func(label string, e api.PolicyEnd) {
		fmt.Fprintf(&b, "%-5s %s", label, e.Address)
		if e.Peer != "" {
			fmt.Fprintf(&b, ", %s on %s", e.Name, e.Peer)
		} else if e.Name != "" {
			fmt.Fprintf(&b, ", client %s", e.Name)
		}
		if len(e.Groups) == 0 {
			b.WriteString(", in no group\n")
		} else {
			fmt.Fprintf(&b, ", in %s\n", strings.Join(e.Groups, ", "))
		}
	}
	line("from", v.From)
	line("to", v.To)
	what := "denied"
	if v.Allowed {
		what = "allowed"
	}
	if v.Allowed && v.Audited {
		what = "allowed during the audit, but would be denied"
	}
	if v.Service != "" {
		what = v.Service + " is " + what
	}
	denied := slices.ContainsFunc(v.Pods, func(p api.PodVerdict) bool { return !p.Allowed })
	switch {
	case v.Apart:
		fmt.Fprintf(&b, "%s: they are in networks that are apart, whatever a policy says; connect both to one network\n", what)
		return b.String()
	case denied:
		fmt.Fprintf(&b, "%s by network policies of Kubernetes\n", what)
	case v.Rule != "":
		fmt.Fprintf(&b, "%s by %s\n", what, v.Cause())
	case v.Label != "" && (v.NoPolicy || v.Outside):
		fmt.Fprintf(&b, "%s by a label: %s\n", what, v.Label)
		v.Label = ""
	case v.NoPolicy:
		fmt.Fprintf(&b, "%s: there is no policy\n", what)
	case v.Outside:
		fmt.Fprintf(&b, "%s: it is outside weave's networks, and no rule denies that address\n", what)
	default:
		fmt.Fprintf(&b, "%s by default\n", what)
	}
	if v.Label != "" && !v.ByLabel() {
		fmt.Fprintf(&b, "a label allows it: %s\n", v.Label)
	}
	for _, p := range v.Pods {
		fmt.Fprintln(&b, p)
	}
	if v.Allowed && v.Routed {
		b.WriteString("they are in different subnets, and reach each other only if both have a route\n")
	}
	return b.String()
}

// PolicyChange returns the output of `weave policy set`. enforced is false for an audit or a dry run.
func PolicyChange(c api.PolicyChange, enforced bool) string {
	var lines []string
	for _, s := range c.Removed {
		lines = append(lines, "- "+s)
	}
	for _, s := range c.Added {
		lines = append(lines, "+ "+s)
	}
	switch {
	case c.First:
		lines = append(lines, "no policy was enforced before")
	case c.Reordered:
		lines = append(lines, "the order of the rules differs")
	case len(lines) == 0:
		lines = append(lines, "the statements are those of the enforced policy")
	}
	lose := "would lose"
	if enforced {
		lose = "lost"
	}
	if len(c.NoIncoming) > 0 {
		lines = append(lines, lose+" all incoming connections: "+OneLine(strings.Join(c.NoIncoming, ", ")))
	}
	if len(c.NoOutgoing) > 0 {
		lines = append(lines, lose+" all outgoing connections: "+OneLine(strings.Join(c.NoOutgoing, ", ")))
	}
	if len(c.NoOutside) > 0 {
		lines = append(lines, lose+" all connections to the outside: "+OneLine(strings.Join(c.NoOutside, ", ")))
	}
	if c.Incomplete {
		lines = append(lines, "there are too many services to examine all; ask 'weave policy test' about the others")
	}
	return Lines(lines)
}

// ownPolicy returns the part of `weave policy status` about weave's own policy.
func ownPolicy(s api.PolicyStatus) string {
	if s.Default == "" && s.Fault == "" {
		return "no policy: everything is allowed\n" + overruled(s)
	}
	var b strings.Builder
	if s.OnlyLabels {
		b.WriteString("no policy: only the labels of containers restrict them\n")
	} else {
		fmt.Fprintf(&b, "version %d, set at %s on %s\n", s.Version, s.SetAt.UTC().Format(time.DateTime), s.Author)
	}
	if s.Fault != "" {
		fmt.Fprintf(&b, "not enforced on this host: %s\n", s.Fault)
	}
	if s.Audit {
		b.WriteString("audit: " + auditText + "\n")
	}
	if s.Audit && len(s.Rules) > 0 && isLabel(s.Rules[0]) {
		b.WriteString("the labels of containers still restrict them\n")
	}
	if s.Draft {
		b.WriteString("audit: " + draftText + "\n")
	}
	b.WriteString(overruled(s) + "\n")
	var groups, rules table
	for _, g := range s.Groups {
		groups.add("group", g.Name, fmt.Sprintf("%d addresses", g.Addresses))
	}
	if len(s.Groups) > 0 {
		b.WriteString(groups.String() + "\n")
	}
	rules.add("LINE", "RULE", "PACKETS", "BYTES")
	for _, r := range s.Rules {
		line := any(r.Line)
		if isLabel(r) {
			line = "-"
		}
		rules.add(line, r.Text, r.Packets, r.Bytes)
	}
	for _, c := range s.Other {
		if c.Text == "default" {
			c.Text += " " + s.Default
		}
		rules.add("-", c.Text, c.Packets, c.Bytes)
	}
	return b.String() + rules.String()
}

// isLabel reports whether a rule comes from a container's label.
func isLabel(r api.PolicyRule) bool { return strings.HasSuffix(r.Text, "(weave.allow-from)") }

// overruled returns a line for each overruled command.
func overruled(s api.PolicyStatus) string {
	var b strings.Builder
	for _, c := range s.Overruled {
		fmt.Fprintf(&b, "overruled: %s, unknown to %s; repeat it if it should apply\n", c, api.PolicyCommand{Author: s.Author, SetAt: s.SetAt, Cleared: s.OnlyLabels || s.Text == "" && s.Default == ""})
	}
	return b.String()
}

// podPolicies returns the Kubernetes part of `weave policy status`.
func podPolicies(s *api.PodPolicyStatus) string {
	if s == nil {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\nnetwork policies of Kubernetes at %s\n", s.Server)
	switch {
	case s.Fault != "":
		fmt.Fprintf(&b, "not enforced on this host: %s\n", s.Fault)
	case s.Away != "":
		fmt.Fprintf(&b, "the last state holds: %s\n", s.Away)
	case s.Waiting:
		b.WriteString("waiting for the API server; what was in force stays\n")
	}
	if len(s.Rules) == 0 {
		b.WriteString("no pod of this host is selected by one\n")
		return b.String()
	}
	var t table
	t.add("DIRECTION", "RULE", "PACKETS", "BYTES", "POLICIES")
	for _, r := range s.Rules {
		t.add(r.Direction, r.Text, r.Packets, r.Bytes, strings.Join(r.Policies, ","))
	}
	return b.String() + t.String()
}
