package render

import (
	"fmt"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// Flows returns the output of `weave flows`.
func Flows(list []api.SeenFlow, now time.Time) string {
	t := table{dash: true}
	t.add("FROM", "TO", "PORT", "NETWORK", "COUNT", "BYTES", "LAST", "VERDICT", "RULE")
	for _, f := range list {
		t.add(f.From, f.To, flowPort(f), f.Network, f.Count, flowBytes(f), roughly(max(now.Sub(f.LastSeen), 0)), f.Verdict, flowRule(f))
	}
	return t.String()
}

// Flow returns a line of `weave flows --follow`.
func Flow(f api.SeenFlow) string {
	line := fmt.Sprintf("%s  %-10s  %s -> %s %s in %s, count %d, %s",
		f.LastSeen.Format(time.TimeOnly), f.Verdict, f.From, f.To, flowPort(f), f.Network, f.Count, flowBytes(f))
	if rule := flowRule(f); rule != "" {
		line += "; " + rule
	}
	return OneLine(line) + "\n"
}

// flowPort returns a flow's service. It marks IPv6, since a program that tries both versions causes two flows with the same names.
func flowPort(f api.SeenFlow) string {
	if f.To.Address.Is6() {
		return f.Service() + "/v6"
	}
	return f.Service()
}

// flowBytes returns a flow's bytes as one word.
func flowBytes(f api.SeenFlow) string { return strings.ReplaceAll(byteSize(f.Bytes), " ", "") }

func flowRule(f api.SeenFlow) string {
	if f.Line > 0 {
		return fmt.Sprintf("line %d: %s", f.Line, f.Rule)
	}
	return f.Rule
}
