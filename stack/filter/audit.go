package filter

import "strings"

// auditHead begins the text of an audited policy. Each line of the policy follows as a comment. The text thus parses as a policy that
// allows everything, and is stored and replicated like any other.
const auditHead = "default allow # weave only audits the following policy\n"

// draftHead separates an enforced policy from a draft, whose lines follow as comments. A parser that knows no drafts enforces the same.
const draftHead = "\n# weave enforces the policy above, and only audits the following draft\n"

// Audited returns the text that audits a policy.
func Audited(source string) string { return auditHead + commented(source) }

// WithDraft returns the text that audits a policy, and enforces what the present text does. It replaces an earlier audit or draft.
func WithDraft(present, draft string) string {
	enforced, audit := Source(present)
	if audit || enforced == "" {
		return Audited(draft)
	}
	return enforced + draftHead + commented(draft)
}

// Source undoes Audited, and removes a draft. It returns any other text unchanged.
func Source(text string) (source string, audit bool) {
	if rest, marked := strings.CutPrefix(text, auditHead); marked {
		if source, audit = uncommented(rest); audit {
			return source, true
		}
	}
	source, _ = CutDraft(text)
	return source, false
}

// CutDraft returns the enforced policy and the draft in a result of WithDraft. A text without a draft is returned unchanged, with "".
func CutDraft(text string) (enforced, draft string) {
	enforced, rest, marked := strings.CutLast(text, draftHead)
	draft, ok := uncommented(rest)
	if !marked || !ok {
		return text, ""
	}
	return enforced, draft
}

// commented turns each line into a comment.
func commented(source string) string {
	var b strings.Builder
	for line := range strings.Lines(source) {
		b.WriteString("#" + line)
	}
	return b.String()
}

// uncommented undoes commented. It reports false if somebody has added a statement, which must be enforced.
func uncommented(text string) (source string, ok bool) {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if line[0] != '#' {
			return "", false
		}
		b.WriteString(line[1:])
	}
	return b.String(), true
}
