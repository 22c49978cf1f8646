package policies

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

// noteDisputes publishes a problem for each endpoint of this host that has lost an allow rule to a filter.Dispute.
func (l *Loop) noteDisputes() {
	var texts []string
	defer l.disputes.Store(&texts)
	if l.members == nil {
		return
	}
	for id, d := range l.members.Disputes() {
		if strings.HasPrefix(id, l.Name.String()+"/") {
			texts = append(texts, l.describeDispute(d))
		}
	}
	slices.Sort(texts)
}

// disputeAt describes a dispute that may have cost one of some ends its allow rule, or returns "".
func (l *Loop) disputeAt(ends ...end) string {
	all := l.members.Disputes()
	for _, e := range ends {
		if d, disputed := all[l.Table.ForFilter(e.holder, policy.Endpoint{}).ID]; disputed {
			return l.describeDispute(d)
		}
	}
	return ""
}

func (l *Loop) describeDispute(d filter.Dispute) string {
	return fmt.Sprintf("the containers of %s share one address, but line %d of the policy allows one of them and line %d denies another, so no "+
		"allow rule for %q applies to it; separate them, or move line %[3]d above line %[2]d to lose only what it denies",
		d.Name, l.doc.Rules[d.Allow].Line, l.doc.Rules[d.Deny].Line, l.doc.Operands[d.Operand].Text)
}
