package diagnosis

import (
	"fmt"
	"slices"

	"weave.example/weave/internal/api"
)

// ExplainAll returns one trace for the facts of a destination's replicas, of which there must be at least one. It has the steps of the
// first replica that fails, or else of the first. The packet arrives only if it does at all replicas.
func ExplainAll(all []Facts) api.Trace {
	traces := make([]api.Trace, len(all))
	for i, f := range all {
		traces[i] = Explain(f)
	}
	out, f := slices.MinFunc(traces, func(a, b api.Trace) int { return rank(a.Verdict) - rank(b.Verdict) }), all[0]
	step := func(basis api.Basis, failed bool, format string, args ...any) {
		out.Steps = append(out.Steps, api.TraceStep{Step: "replicas", Basis: basis, Failed: failed, Text: clip(fmt.Sprintf(format, args...))})
	}
	if len(f.LeftOut) > 0 {
		step(api.Computed, false, "left out: %s", api.Some(f.LeftOut))
	}
	if f.Choices <= 1 {
		return out
	}
	var verdicts []api.TraceVerdict // the first with each cause
	ends := map[api.Cause][]string{}
	for _, t := range traces {
		out.Replicas = append(out.Replicas, api.TraceReplica{To: t.To, Verdict: t.Verdict})
		if ends[t.Verdict.Cause] == nil {
			verdicts = append(verdicts, t.Verdict)
		}
		ends[t.Verdict.Cause] = append(ends[t.Verdict.Cause], t.To.String())
	}
	for _, v := range verdicts {
		basis, result := api.Computed, string(v.Cause)
		if v.Confirmed {
			basis = api.Measured
		}
		if v.Arrives {
			result = "reached"
		}
		step(basis, !v.Arrives, "%s: %s", result, api.Some(ends[v.Cause]))
	}
	reached, untraced := len(ends[api.CauseNone]), f.Choices-len(all)
	if untraced > 0 {
		step(api.Unknown, false, "%d more were not traced", untraced)
	}
	switch v := &out.Verdict; {
	case !v.Arrives:
		v.Text = fmt.Sprintf("it fails for %d of %d replicas: %s", len(all)-reached, f.Choices, v.Text)
	case untraced > 0:
		*v = api.TraceVerdict{
			Cause: api.CauseUnknown, Text: fmt.Sprintf("%d of %d replicas are reached, and the others were not traced", reached, f.Choices),
			Remedy: fmt.Sprintf("trace the replicas of each host as %s@HOST, or each by its address", f.Asked),
		}
	default:
		var caveats []string
		for _, f := range all {
			caveats = append(caveats, examine(f).caveats...)
		}
		if f.Via != nil { // the replicas may have different ports
			f.Service = f.Via.Port
		}
		v.Text = clip(f.arrival(fmt.Sprintf("all %d replicas of %s", reached, f.Asked), slices.Compact(slices.Sorted(slices.Values(caveats)))))
	}
	return out
}

// rank orders verdicts by how much the user needs their steps.
func rank(v api.TraceVerdict) int {
	return slices.Index([]api.Cause{api.CauseUnknown, api.CauseNone}, v.Cause)
}
