package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/config"
)

// openTerminal opens a pseudo-terminal. What is written to program can be read from screen.
func openTerminal(t *testing.T) (screen, program *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { screen.Close() })
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	program, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { program.Close() })
	return screen, program
}

// print escapes control characters for a terminal, and leaves them unchanged for a pipe.
func TestPrint(t *testing.T) {
	const text = "web\x1b[2J\u009b31m"
	screen, program := openTerminal(t)
	inv := invocation{stdout: program}
	if err := inv.print(text, nil); err != nil {
		t.Fatal(err)
	}
	want := `web\u001b[2J\u009b31m`
	got := make([]byte, len(want))
	if _, err := io.ReadFull(screen, got); err != nil || string(got) != want {
		t.Errorf("on a terminal: %q, %v, want %q", got, err, want)
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	inv.stdout = w
	if err := inv.print(text, nil); err != nil {
		t.Fatal(err)
	}
	w.Close()
	if got, err := io.ReadAll(r); err != nil || string(got) != text {
		t.Errorf("in a pipe: %q, %v", got, err)
	}
}

// Some messages are for people only, and Weave Net's word "container" is for scripts only.
func TestMessagesByReader(t *testing.T) {
	screen, terminal := openTerminal(t)
	var pipe strings.Builder
	person := invocation{stderr: terminal}
	script := invocation{stderr: &pipe}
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
	person.say("end")
	if got, err := bufio.NewReader(screen).ReadString('\n'); err != nil || !strings.Contains(got, "leaves the clear kernel path") {
		t.Errorf("a terminal got %q, %v", got, err)
	}
}
