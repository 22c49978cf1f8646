package suggest

import (
	"fmt"
	"slices"
	"sort"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/stack/filter"
)

// Policy returns a policy for flows, below some comments, and warnings about what it leaves out. Its groups match no known end of another
// service. Denied flows stay denied, and those of an end that no criteria tell from other services become so; the rules that would allow
// them are comments.
//
// The policy can always be set and audited. If it would be too large, it loses its comments, and then flows of the clients that have the
// most.
func Policy(flows []api.SeenFlow, known []api.KnownEnd, comments []string) (text string, warnings []string) {
	var ends []api.FlowEnd
	for _, f := range flows {
		ends = append(ends, f.From, f.To)
	}
	all := newGroups(ends, known)
	var passed, denied, inexact []api.SeenFlow
	for _, f := range flows {
		switch _, exact := all.rule(f); {
		case f.Verdict == api.FlowDenied:
			denied = append(denied, f)
		case exact:
			passed = append(passed, f)
		default:
			inexact = append(inexact, f)
		}
	}
	const leftOut = "the policy does not allow the flows of containers without a name or label of their own"
	if text = commented(comments) + all.policy(flows, passed, denied, inexact); fits(text) {
		if len(inexact) > 0 {
			warnings = append(warnings, leftOut+"; see its last lines")
		}
		return text, warnings
	}

	sortFairly(passed)
	short := func(n int) (string, []string) {
		warnings := []string{"the policy is too large for comments; 'weave flows' shows what they would list"}
		if len(inexact) > 0 {
			warnings = append(warnings, leftOut)
		}
		if n < len(passed) {
			warnings = append(warnings, fmt.Sprintf("a policy cannot hold all flows, so this one denies %d of %d, above all from %s; "+
				"join services with --label, or write rules for subnets", len(passed)-n, len(passed), passed[len(passed)-1].From.Service))
		}
		return commented(warnings) + bare(all.policy(passed[:n], passed[:n], denied, nil)), warnings
	}
	tooLarge := func(n int) bool { text, _ := short(n); return !fits(text) }
	if !tooLarge(len(passed)) {
		return short(len(passed))
	}
	return short(sort.Search(len(passed), func(n int) bool { return tooLarge(n + 1) }))
}

// policy returns the groups of named, the rules that allow passed, and the rules for the other flows as comments.
func (all *groups) policy(named, passed, denied, inexact []api.SeenFlow) string {
	allowed, refused, left, asked := reach{}, reach{}, reach{}, reach{}
	add := func(flows []api.SeenFlow, to reach) {
		for _, f := range flows {
			r, _ := all.rule(f)
			if asked.add(r, f); !allowed.has(r, f.Port) || f.Verdict != api.FlowDenied {
				to.add(r, f)
			}
		}
	}
	add(passed, allowed)
	add(denied, refused)
	add(inexact, left)

	var b strings.Builder
	section := func(action string, seen, control, except reach) {
		open := seen.transfers(control)
		explain(&b, open)
		write(&b, action, seen.rules(open, except))
	}
	b.WriteString("\n")
	all.write(&b, named)
	b.WriteString("\n")
	section("allow", allowed, allowed, refused)
	b.WriteString("default deny\n")
	if len(refused) > 0 {
		b.WriteString("\n# The policy in force denied these, and so does this one:\n")
		section("# allow", refused, asked, nil)
	}
	if len(left) > 0 {
		b.WriteString("\n# These are left out, because only its address tells a container from others, and the next one there would get its rights:\n")
		section("# allow", left, asked, nil)
	}
	return b.String()
}

func commented(texts []string) string {
	var b strings.Builder
	for _, text := range texts {
		fmt.Fprintf(&b, "# %s\n", render.OneLine(text))
	}
	return b.String()
}

// bare returns the statements of a policy, without columns.
func bare(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && words[0] != "#" {
			b.WriteString(strings.Join(words, " ") + "\n")
		}
	}
	return b.String()
}

// fits reports whether `weave policy set` accepts a text, also for an audit.
func fits(text string) bool {
	_, _, err := filter.ParseNew(filter.Audited(text))
	return err == nil
}

// sortFairly puts the first flow of every client before the second of any, and so on.
func sortFairly(flows []api.SeenFlow) {
	rank, count := map[api.SeenFlow]int{}, map[service]int{}
	for _, f := range flows {
		count[serviceOf(f.From)]++
		rank[f] = count[serviceOf(f.From)]
	}
	slices.SortStableFunc(flows, func(a, b api.SeenFlow) int { return rank[a] - rank[b] })
}
