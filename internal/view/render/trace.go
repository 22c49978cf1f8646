package render

import (
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
)

// Trace returns the output of `weave trace`.
func Trace(t api.Trace) string {
	var b strings.Builder
	line := func(head, text string) { // a line break in a name must not pass for a step or a verdict
		fmt.Fprintf(&b, "%s%s\n", head, Visible(strings.Join(strings.Fields(text), " ")))
	}
	line("", fmt.Sprintf("%s -> %s, %s", t.From, t.To, t.Service))
	b.WriteByte('\n')
	for _, s := range t.Steps {
		result := "ok"
		if s.Failed {
			result = "FAIL"
		} else if s.Basis == api.Unknown {
			result = "?"
		}
		line(fmt.Sprintf("%-8s  %-4s  %-8s  ", s.Step, result, s.Basis), s.Text)
	}
	b.WriteByte('\n')
	v := t.Verdict
	if v.Disagreement != "" {
		line("Note:    ", v.Disagreement)
	}
	switch {
	case v.Arrives:
		line("Verdict: ", v.Text)
	default:
		line("Verdict: ", fmt.Sprintf("%s [%s]", v.Text, v.Cause))
		line("Remedy:  ", v.Remedy)
		for _, text := range v.PolicyLines {
			line("         ", text)
		}
	}
	return b.String()
}
