package cli

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
	"rsc.io/qr"
)

// quietZone is the width in modules of the white margin that ISO/IEC 18004 requires. A module is one square of a code.
const quietZone = 4

// Colours are set explicitly, because many scanners cannot read a code that a terminal's theme has inverted or dimmed.
const (
	blackOnWhite = "\x1b[30;47m"
	whiteOnBlack = "\x1b[37;40m"
	pureColours  = "\x1b[38;5;16;48;5;231m" // black on white, from the colours that themes leave alone
	plainColours = "\x1b[0m"
)

// encodeQR returns the smallest code for text. A screen is not damaged like paper, so the lowest level of error correction is enough.
func encodeQR(text string) (*qr.Code, error) {
	code, err := qr.Encode(text, qr.L)
	if err != nil {
		return nil, fmt.Errorf("%d bytes do not fit into a QR code", len(text))
	}
	return code, nil
}

// writeQRImage writes the code for text to f as a PNG image.
func writeQRImage(f *os.File, text string) error {
	code, err := encodeQR(text)
	if err != nil {
		return err
	}
	if _, err := f.Write(code.PNG()); err != nil {
		return err
	}
	return f.Sync()
}

// A screen describes where a code is drawn.
type screen struct {
	columns, rows int  // zero if unknown
	console       bool // the Linux console, some of whose fonts lack half blocks
}

// screenOf returns the screen behind w, or the zero screen if w is no terminal.
func screenOf(w io.Writer) screen {
	f, ok := w.(*os.File)
	if !ok {
		return screen{}
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return screen{}
	}
	return screen{int(size.Col), int(size.Row), strings.HasPrefix(os.Getenv("TERM"), "linux")}
}

// showQR returns the output that draws the code for text, or that says why it cannot be drawn. A remark follows the code only if the code
// is too tall, and would push the remark off the screen.
func (s screen) showQR(text string) string {
	code, err := encodeQR(text)
	if err != nil {
		return "There is no QR code: " + err.Error() + ". Use the file.\n"
	}
	side := code.Size + 2*quietZone
	rows := (side+1)/2 + 1 // one is for the prompt
	switch {
	case s.columns > 0 && s.columns < side:
		return fmt.Sprintf("The terminal is too narrow for the QR code, which needs %d columns, not %d.\n"+
			"Use the file, or remove the client and add it again in a wider window or with --png.\n", side, s.columns)
	case s.console && s.columns >= 2*side && s.rows > side:
		return drawWithSpaces(code)
	}
	var out string
	if s.console {
		out = "If this console's font garbles the code, remove the client and add it again with --png.\n" + drawWithBlocks(code, blackOnWhite)
	} else {
		out = drawWithBlocks(code, blackOnWhite+pureColours)
	}
	if s.rows > 0 && s.rows < rows {
		out += fmt.Sprintf("The QR code needs %d rows, not %d: enlarge the window, or make the font smaller.\n", rows, s.rows)
	}
	return out
}

// drawWithBlocks draws two modules in each character, one above the other.
func drawWithBlocks(code *qr.Code, colours string) string {
	var b strings.Builder
	for y := -quietZone; y < code.Size+quietZone; y += 2 {
		b.WriteString(colours)
		for x := -quietZone; x < code.Size+quietZone; x++ {
			switch upper, lower := code.Black(x, y), code.Black(x, y+1); {
			case upper && lower:
				b.WriteRune('█')
			case upper:
				b.WriteRune('▀')
			case lower:
				b.WriteRune('▄')
			default:
				b.WriteByte(' ')
			}
		}
		b.WriteString(plainColours + "\n")
	}
	return b.String()
}

// drawWithSpaces draws each module as two coloured spaces. That works with any font, but is twice as wide and as tall.
func drawWithSpaces(code *qr.Code) string {
	var b strings.Builder
	for y := -quietZone; y < code.Size+quietZone; y++ {
		for x := -quietZone; x < code.Size+quietZone; x++ {
			if code.Black(x, y) {
				b.WriteString(whiteOnBlack + "  ")
			} else {
				b.WriteString(blackOnWhite + "  ")
			}
		}
		b.WriteString(plainColours + "\n")
	}
	return b.String()
}
