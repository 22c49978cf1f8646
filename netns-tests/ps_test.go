package netnstests

import "strings"

// containersOf removes the host's own line from the output of ps.
func containersOf(ps string) string {
	if strings.HasPrefix(ps, "weave:expose ") {
		_, ps, _ = strings.Cut(ps, "\n")
	}
	return ps
}
