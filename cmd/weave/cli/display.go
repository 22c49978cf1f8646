package cli

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"
)

// Control sequences of ECMA-48 and xterm.
const (
	cursorHome  = "\x1b[H"
	eraseLine   = "\x1b[2K"
	eraseBelow  = "\x1b[J"
	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l" // alternate screen, no cursor, no wrapping
	leaveScreen = "\x1b[m\x1b[?7h\x1b[?25h\x1b[?1049l"
)

// canRedraw reports whether stdout is a terminal that can move its cursor.
func (inv *invocation) canRedraw() bool { return inv.OnTerminal() && os.Getenv("TERM") != "dumb" }

// terminalSize returns the size of a terminal, or 80×24 if it has none, as on a serial line.
func terminalSize(terminal io.Writer) (width, height int) {
	if f, ok := terminal.(*os.File); ok {
		width, height, _ = term.GetSize(int(f.Fd())) // both are 0 on failure
	}
	return cmp.Or(width, 80), cmp.Or(height, 24)
}

// A display is a terminal of which a command uses the whole screen and reads every key.
type display struct {
	in    *os.File
	out   io.Writer
	saved *term.State // the mode before the first enter
	shown []string
}

// enter takes the terminal over, or takes it back after a stop. The caller must call leave.
func (d *display) enter() error {
	before, err := term.MakeRaw(int(d.in.Fd()))
	if err != nil {
		return fmt.Errorf("set up the terminal: %w; --once works without one", err)
	}
	d.saved, d.shown = cmp.Or(d.saved, before), nil
	_, _ = io.WriteString(d.out, enterScreen) // draw reports a broken terminal
	return nil
}

// leave restores the terminal, unless that is gone.
func (d *display) leave() {
	_, _ = io.WriteString(d.out, leaveScreen)
	_ = term.Restore(int(d.in.Fd()), d.saved)
}

// suspend stops the job, as Ctrl-Z does outside raw mode, and returns when the job continues.
func (d *display) suspend() error {
	d.leave()
	_ = syscall.Kill(0, syscall.SIGTSTP) // a process may always signal its own group
	return d.enter()
}

// draw writes the lines that differ from those on the screen.
func (d *display) draw(lines []string) error {
	var b strings.Builder
	for i, line := range lines {
		if i >= len(d.shown) || d.shown[i] != line {
			fmt.Fprintf(&b, "\x1b[%dH%s%s", i+1, eraseLine, line)
		}
	}
	if d.shown = lines; b.Len() == 0 {
		return nil
	}
	_, err := io.WriteString(d.out, b.String())
	return err
}

// escapeDelay is how long an ESC waits for the rest of a key's sequence, before it counts as the Escape key.
const escapeDelay = 100 * time.Millisecond

// typed returns the terminal's input, and closes the channel at its end. A piece ends with ESC only if that is the Escape key.
func (d *display) typed() <-chan string { return joinSequences(readPieces(d.in)) }

// readPieces returns what each read gets. A read of a terminal cannot be interrupted, so the goroutine lasts as long as the process.
func readPieces(in io.Reader) <-chan string {
	pieces := make(chan string)
	go func() {
		defer close(pieces)
		for buf := make([]byte, 4096); ; {
			n, err := in.Read(buf)
			if err != nil {
				return
			}
			pieces <- string(buf[:n])
		}
	}()
	return pieces
}

// joinSequences passes pieces on. It joins one that ends with ESC to the next, if that comes within escapeDelay.
func joinSequences(pieces <-chan string) <-chan string {
	joined := make(chan string)
	go func() {
		defer close(joined)
		for text := range pieces {
			for more := text; strings.HasSuffix(more, "\x1b"); text += more {
				select {
				case more = <-pieces:
				case <-time.After(escapeDelay):
					more = ""
				}
			}
			joined <- text
		}
	}()
	return joined
}
