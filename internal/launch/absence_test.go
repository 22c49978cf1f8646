package launch

import (
	"bufio"
	"strings"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/view/console/consoletest"
)

// Some messages are for people only, and Weave Net's word "container" is for scripts only.
func TestMessagesByReader(t *testing.T) {
	screen, terminal := consoletest.Terminal(t)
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

	cfg := config.Config{Passwords: []string{"word"}}
	script.notePassword(cfg)
	if pipe.Len() > 0 {
		t.Errorf("a script got %q", &pipe)
	}
	person.notePassword(cfg)
	person.Say("end")
	if got, err := bufio.NewReader(screen).ReadString('\n'); err != nil || !strings.Contains(got, "leaves the clear kernel path") {
		t.Errorf("a terminal got %q, %v", got, err)
	}
}
