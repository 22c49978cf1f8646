package policies

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/stack/filter"
)

// noteDisputes publishes a problem for each endpoint of this host that has lost an allow rule to a filter.Dispute, or is denied for a
// stopped container.
func (l *Enforcer) noteDisputes() {
	var texts []string
	defer l.disputes.Store(&texts)
	if l.members == nil {
		return
	}
	all := l.members.Disputes()
	for id, denials := range l.members.Stopped() {
		if _, disputed := all[id]; !disputed {
			all[id] = denials[0]
		}
	}
	for id, d := range all {
		if strings.HasPrefix(id, l.Name.String()+"/") {
			texts = append(texts, l.describeDispute(d))
		}
	}
	slices.Sort(texts)
}

func (l *Enforcer) describeDispute(d filter.Dispute) string {
	if d.Stopped != "" {
		return l.describeStopped(d)
	}
	return fmt.Sprintf("the containers of %s share one address, but line %d of the policy allows one of them and line %d denies another, so no "+
		"allow rule for %q applies to it; separate them, or move line %[3]d above line %[2]d to lose only what it denies",
		d.Name, l.doc.Rules[d.Allow].Line, l.doc.Rules[d.Deny].Line, l.doc.Operands[d.Operand].Text)
}
