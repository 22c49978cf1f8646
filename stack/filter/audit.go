package filter

import "strings"

// auditHead begins the text of an audited policy. Each line of the policy follows as a comment. The text thus parses as a policy that
// allows everything, and is stored and replicated like any other.
const auditHead = "default allow # weave only audits the following policy\n"

// Audited returns the text that audits a policy.
func Audited(source string) string {
	var b strings.Builder
	b.WriteString(auditHead)
	for line := range strings.Lines(source) {
		b.WriteString("#" + line)
	}
	return b.String()
}

// Source undoes Audited. It returns any other text unchanged.
func Source(text string) (source string, audit bool) {
	rest, audit := strings.CutPrefix(text, auditHead)
	if !audit {
		return text, false
	}
	var b strings.Builder
	for line := range strings.Lines(rest) {
		if line[0] != '#' { // somebody has added a statement, which must be enforced
			return text, false
		}
		b.WriteString(line[1:])
	}
	return b.String(), true
}
