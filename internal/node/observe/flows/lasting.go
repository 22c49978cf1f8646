package flows

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
)

const (
	minLasting = time.Minute      // a denial that lasts so long is a problem
	maxPause   = 90 * time.Second // between its packets; longer than that of a client that tries every minute
	maxLasting = 5                // problems of this kind that a host spells out
)

// Describe adds the lasting denials to the host's problems.
func (r *Recorder) Describe(_ context.Context, d *api.Description) {
	if texts := r.lasting.Load(); texts != nil {
		d.AddProblems(api.ProblemDenial, *texts...)
	}
}

// lastingDenials describes the denials that have gone on for minLasting, the oldest first. The replicas of a service count as one, so a
// client that is restarted after each attempt shows too. The caller holds mu.
func (r *Recorder) lastingDenials(now time.Time) (texts []string) {
	type pair struct{ from, to, service string }
	latest := map[pair]row{}
	for _, f := range slices.SortedFunc(maps.Values(r.denials.rows), func(a, b *row) int { return b.LastSeen.Compare(a.LastSeen) }) {
		if f.Verdict != api.FlowDenied || f.to == nil { // such as multicast, which many programs send without need
			continue
		}
		k := pair{f.From.Service, f.To.Service, f.Service()}
		switch run, begun := latest[k]; {
		case !begun && now.Sub(f.LastSeen) <= maxPause:
			latest[k] = *f
		case begun && f.since.Before(run.since) && run.since.Sub(f.LastSeen) <= maxPause:
			run.since = f.since
			latest[k] = run
		}
	}
	owners := map[members.Place]*filter.Endpoint{}
	for k, f := range latest {
		if f.LastSeen.Sub(f.since) < minLasting {
			delete(latest, k)
			continue
		}
		from, to := placesOf(f.counted)
		if owners[to] = f.to; f.from != nil {
			owners[from] = f.from
		}
	}
	if len(latest) == 0 {
		return nil
	}
	present := []judge{newJudge(r.policy, owners)}
	for _, k := range slices.SortedFunc(maps.Keys(latest), func(a, b pair) int {
		return cmp.Or(latest[a].since.Compare(latest[b].since), cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to), cmp.Compare(a.service, b.service))
	}) {
		v, _ := r.rule(present, latest[k].counted)
		switch {
		case v.verdict != api.FlowDenied || v.rule == "": // the policy has been corrected
			continue
		case len(texts) == maxLasting:
			return append(texts, "the policy keeps denying more flows; see 'weave flows --denied'")
		case v.line > 0:
			v.rule = fmt.Sprintf("line %d: %s", v.line, v.rule)
		}
		texts = append(texts, fmt.Sprintf("the policy has been denying %s -> %s %s since %s UTC (%s); allow it or stop the client, see 'weave flows --denied'",
			k.from, k.to, k.service, latest[k].since.UTC().Format(time.DateTime), v.rule))
	}
	return texts
}
