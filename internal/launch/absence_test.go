package launch

import (
	"strings"
	"testing"

	"weave.example/weave/internal/view/console/consoletest"
)

// Weave Net's word "container" is for scripts only.
func TestMessagesByReader(t *testing.T) {
	_, terminal := consoletest.Terminal(t)
	var pipe strings.Builder
	person := Host{Stderr: terminal}
	script := Host{Stderr: &pipe}
	for _, a := range []absenceText{notPresent, stopped, restarting} {
		if got := person.describe(a); strings.Contains(got, "container") {
			t.Errorf("on a terminal: %q", got)
		}
		if got := script.describe(a); !strings.HasPrefix(got, a.plain) || !strings.Contains(got, "weave container is ") {
			t.Errorf("in a pipe: %q", got)
		}
	}
}
