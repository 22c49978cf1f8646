package flows

import (
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// A ruling is a verdict with its rule, as in api.SeenFlow.
type ruling struct {
	verdict api.FlowVerdict
	rule    string
	line    int
	draft   bool // the enforced policy allows the flow, and the rule is its draft's
}

// A judge applies one policy to flows.
type judge func(tally.Key) ruling

// newJudge returns the judge of a policy, which may be nil, for the flows between some owners.
func newJudge(doc *filter.Document, owners map[members.Place]*filter.Endpoint) judge {
	if doc == nil {
		return func(tally.Key) ruling { return ruling{verdict: api.FlowAllowed} }
	}
	members := filter.NewMembers(doc)
	for _, e := range owners {
		members.Put(*e)
	}
	draft := newJudge(doc.Draft, owners)
	return func(k tally.Key) ruling {
		v := members.Decide(k.From, k.To, k.Proto, k.Port)
		r := ruling{verdict: api.FlowDenied, rule: "default " + doc.Default.String()}
		if v.Rule >= 0 {
			r.rule, r.line = doc.RuleText(v.Rule), doc.Rules[v.Rule].Line
		} else if v.Claim >= 0 && v.Action == filter.Allow {
			r.rule = doc.RuleText(v.Claim)
		}
		if v.Action == filter.Allow {
			r.verdict = api.FlowAllowed
		} else if doc.Audit {
			r.verdict = api.FlowAudited
		}
		if r.verdict != api.FlowAllowed {
			return r
		}
		if tried := draft(k); tried.verdict != api.FlowAllowed {
			return ruling{verdict: api.FlowAudited, rule: tried.rule, line: tried.line, draft: true}
		}
		return r
	}
}

// rule returns the first of the judges' rulings that fits what was measured. It reports false if none does. That happens to the packets
// that are seen before they are denied, and to those of a container that was denied before it had joined its groups.
func rule(judges []judge, k tally.Key) (ruling, bool) {
	contrary := api.FlowDenied
	if k.Kind == tally.Denied {
		contrary = api.FlowAllowed
	}
	for _, j := range judges {
		r := j(k)
		if r.draft && k.Kind == tally.Denied { // a draft drops nothing
			continue
		}
		if r.verdict != contrary {
			return r, true
		}
	}
	return ruling{}, false
}

// ruleless reports whether a flow is denied although the rules allow it. Its packets have met a container that was not in its groups yet,
// or no longer. No change of the policy would help them, so they are not listed.
func ruleless(f *api.SeenFlow) bool { return f.Verdict != api.FlowAllowed && f.Rule == "" }
