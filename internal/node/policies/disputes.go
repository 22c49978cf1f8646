package policies

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/stack/filter"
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

func (l *Loop) describeDispute(d filter.Dispute) string {
	if d.Stopped != "" {
		return fmt.Sprintf("%s, so no allow rule for %q applies to %s; %s", describeStopped(d.Stopped, d.Name, l.doc.Rules[d.Deny].Line),
			l.doc.Operands[d.Operand].Text, d.Name, removeStopped)
	}
	return fmt.Sprintf("the containers of %s share one address, but line %d of the policy allows one of them and line %d denies another, so no "+
		"allow rule for %q applies to it; separate them, or move line %[3]d above line %[2]d to lose only what it denies",
		d.Name, l.doc.Rules[d.Allow].Line, l.doc.Rules[d.Deny].Line, l.doc.Operands[d.Operand].Text)
}
