package flows

import (
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
)

// A retrial is the verdict of a later policy on a denial. It has no verdict before markOutdated has seen the row.
type retrial struct {
	policy  *filter.Document
	verdict api.FlowVerdict
}

// markOutdated sets api.SeenFlow.Outdated of the denials by the present policy, and tells the watches of each change. The ends count as they
// were at the time, so that the denial of a container that has gone can be outdated too. The caller holds mu.
func (r *Recorder) markOutdated() {
	judges := map[[2]*filter.Endpoint]judge{} // by the ends, because an address may have had several owners
	for _, f := range r.denials.rows {
		if f.retrial.verdict == "" || f.retrial.policy != r.policy {
			ends := [2]*filter.Endpoint{f.from, f.to}
			if judges[ends] == nil {
				judges[ends] = newJudge(r.policy, f.owners())
			}
			f.retrial = retrial{r.policy, judges[ends](f.counted).verdict}
		}
		present := f.retrial.verdict
		k := f.counted
		if r.PodsDeny != nil && r.PodsDeny(k.From, k.To, k.Proto, k.Port) != "" {
			present = api.FlowDenied
		}
		outdated := present != f.Verdict
		if outdated == f.Outdated {
			continue
		}
		f.Outdated = outdated
		news := *f
		news.Count = 0 // the watches have its packets
		news.Bytes = 0
		for w := range r.watches {
			if one, wanted := selected(&w.FlowsRequest, news); wanted {
				w.pending.add(one)
			}
		}
	}
}

// owners returns the known owners of a row's addresses.
func (f *row) owners() map[members.Place]*filter.Endpoint {
	all := map[members.Place]*filter.Endpoint{}
	from, to := placesOf(f.counted)
	if f.from != nil {
		all[from] = f.from
	}
	if f.to != nil {
		all[to] = f.to
	}
	return all
}
