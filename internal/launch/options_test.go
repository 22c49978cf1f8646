package launch

import (
	"strings"
	"testing"

	"weave.example/weave/internal/node/config"
)

// The options of launch reach its child processes unchanged, and their command line shows no password.
func TestHandover(t *testing.T) {
	want := Options{Node: config.Config{Nickname: "host1", Port: 7000, Passwords: []string{"a secret, and more"}}, Level: "debug"}
	name, value, _ := strings.Cut(want.pack(), "=")
	t.Setenv(name, value)
	if got, err := readHandover(); err != nil || got.pack() != want.pack() || !strings.Contains(value, "a secret") {
		t.Errorf("got  %s, %v\nwant %s", got.pack(), err, want.pack())
	}
	if line := strings.Join(want.commandLine(), " "); strings.Contains(line, "secret") || !strings.Contains(line, "launch") {
		t.Errorf("the command line is %q", line)
	}
	t.Setenv(name, "")
	if _, err := readHandover(); err == nil {
		t.Error("nothing was handed over, and taken")
	}
}

// The value of a switch after a space is a peer. It gets a warning and no error, because scripts may launch with it.
func TestValueOfSwitchAsPeer(t *testing.T) {
	peers := []string{"192.0.2.1", "false"}
	const want = "false counts as a peer: a switch takes its value after =, as in --no-dns=false"
	if got := Unresolved(t.Context(), peers); len(got) != 1 || got[0].Error() != want {
		t.Errorf("got %v, want %q", got, want)
	}
}
