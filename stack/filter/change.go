package filter

import "strings"

// Statements returns the statements of a policy in their order, without comments and with single spaces.
func Statements(text string) (list []string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			list = append(list, strings.Join(words, " "))
		}
	}
	return list
}
