package console

import (
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/view/render"
)

// Streams holds the standard output and standard error of a command.
type Streams struct{ Stdout, Stderr io.Writer }

// Print writes text to stdout, or returns err if that is not nil. On a terminal it escapes control characters.
func (s Streams) Print(text string, err error) error {
	if err != nil {
		return err
	}
	if s.OnTerminal() {
		text = render.Visible(text)
	}
	_, err = io.WriteString(s.Stdout, text)
	return err
}

// OnTerminal reports whether stdout is a terminal.
func (s Streams) OnTerminal() bool { return IsTerminal(s.Stdout) }

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}

// Say writes a line to stderr. It escapes control characters, because the line may contain names that other hosts chose.
func (s Streams) Say(text string) { fmt.Fprintln(s.Stderr, render.Visible(text)) }

// WarningPrefix starts each warning.
const WarningPrefix = "WARNING: "

// Warn is like Say, for a formatted line that starts with WarningPrefix.
func (s Streams) Warn(format string, args ...any) {
	s.Say(fmt.Sprintf(WarningPrefix+format, args...))
}
