package policies

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// audit returns the input that audits a policy. It runs on the loop, so that it keeps the policy that is enforced at that moment.
func (l *Enforcer) audit(source string) (policy.Set, error) {
	text := filter.WithDraft(l.core.Document().Text, source)
	if excess := len(text) - filter.MaxText; excess > 0 {
		return policy.Set{}, api.Invalid(fmt.Sprintf("the policy is %d bytes too large for an audit, in which an enforced policy counts too; "+
			"remove comments, or check it with --dry-run", excess))
	}
	return policy.Set{Text: text, Audit: true}, nil
}

// audited implements policy.Config.Audited.
func audited(text string) bool {
	_, audit := filter.Source(text)
	return audit
}

// draftPolicy implements api.GetDraftPolicy.
func (l *Enforcer) draftPolicy(context.Context) (string, error) {
	_, draft := filter.CutDraft(l.current.Load().Text)
	return draft, nil
}

// testDraft amends a verdict that allows a flow, if the draft would deny it.
func (l *Enforcer) testDraft(v *api.PolicyVerdict, from, to end, proto uint8, port uint16) {
	draft := l.doc.Draft
	verdict := l.membersOf(draft).Explain(from.addr, to.addr, proto, port)
	if verdict.Action == filter.Deny || draft.Audit { // beside labels, an audited policy is the draft
		v.From.Groups = verdict.From
		v.To.Groups = verdict.To
	}
	if verdict.Action == filter.Allow {
		return
	}
	v.Audited = true
	v.Draft = true
	v.Line = 0
	v.Rule = ""
	if verdict.Rule >= 0 {
		v.Line = draft.Rules[verdict.Rule].Line
		v.Rule = draft.RuleText(verdict.Rule)
	}
}

// membersOf returns the members that a policy would have now. It may be called outside the loop.
func (l *Enforcer) membersOf(doc *filter.Document) *filter.Members {
	m := filter.NewMembers(doc)
	for k, e := range l.Table.All() {
		m.Put(l.Table.ForFilter(k, e))
	}
	return m
}
