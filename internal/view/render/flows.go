package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// Flows returns the output of `weave flows`.
func Flows(list []api.SeenFlow, now time.Time) string {
	t := table{dash: true}
	t.add("FROM", "TO", "PORT", "NETWORK", "COUNT", "BYTES", "LAST", "VERDICT", "RULE")
	for _, f := range byWorkload(list) {
		t.add(flowEnd(f.From), flowEnd(f.To), flowPort(f), f.Network, f.Count, flowBytes(f), roughly(max(now.Sub(f.LastSeen), 0)), f.Verdict, flowRule(f))
	}
	return t.String()
}

// flowEnd returns a pod by its workload, and any other end as it is.
func flowEnd(e api.FlowEnd) string { return cmp.Or(e.Workload, e.String()) }

// byWorkload sums up the flows that differ only in the pods of a workload, and sorts all by verdict and ends.
func byWorkload(list []api.SeenFlow) (sums []api.SeenFlow) {
	index := map[[6]string]int{}
	for _, f := range list {
		k := [...]string{flowEnd(f.From), flowEnd(f.To), flowPort(f), f.Network, string(f.Verdict), flowRule(f)}
		i, known := index[k]
		if !known || f.From.Workload+f.To.Workload == "" {
			index[k], sums = len(sums), append(sums, f)
			continue
		}
		sum := &sums[i]
		if sum.Count, sum.Bytes = sum.Count+f.Count, sum.Bytes+f.Bytes; f.LastSeen.After(sum.LastSeen) {
			sum.LastSeen = f.LastSeen
		}
	}
	slices.SortStableFunc(sums, func(a, b api.SeenFlow) int {
		return cmp.Or(cmp.Compare(a.Verdict, b.Verdict), cmp.Compare(flowEnd(a.From), flowEnd(b.From)), cmp.Compare(flowEnd(a.To), flowEnd(b.To)))
	})
	return sums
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
