package policies

import (
	"fmt"
	"slices"
	"strings"
)

// noteDisputes publishes a problem for each endpoint of this host that has lost an allow rule to a filter.Dispute.
func (l *Loop) noteDisputes() {
	var texts []string
	defer l.disputes.Store(&texts)
	if l.members == nil {
		return
	}
	for id, d := range l.members.Disputes() {
		if !strings.HasPrefix(id, l.Name.String()+"/") {
			continue
		}
		allow := l.doc.Rules[d.Allow].Line
		deny := l.doc.Rules[d.Deny].Line
		texts = append(texts, fmt.Sprintf("the containers of %s share one address, but line %d of the policy allows one of them and line %d denies "+
			"another; no allow rule for %q applies to it until you move line %[3]d above line %[2]d", d.Name, allow, deny, l.doc.Operands[d.Operand].Text))
	}
	slices.Sort(texts)
}
