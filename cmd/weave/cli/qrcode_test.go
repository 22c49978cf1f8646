package cli

import (
	"bytes"
	"image/color"
	"image/png"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"rsc.io/qr"

	"weave.example/weave/internal/view/console/consoletest"
)

// checkModules checks that rows, with # for black and . for white, are the code for text at level L, in its quiet zone.
func checkModules(t *testing.T, text string, rows []string) {
	t.Helper()
	code, err := qr.Encode(text, qr.L)
	if err != nil {
		t.Fatal(err)
	}
	side := code.Size + 8
	if len(rows) != side && len(rows) != side+1 {
		t.Fatalf("%d rows, want %d", len(rows), side)
	}
	for y, row := range rows {
		want := bytes.Repeat([]byte{'.'}, side)
		for x := range want {
			if code.Black(x-4, y-4) {
				want[x] = '#'
			}
		}
		if row != string(want) {
			t.Fatalf("row %d is\n%s, want\n%s", y, row, want)
		}
	}
}

// imageModules reads the modules of a PNG image, which has eight pixels for each.
func imageModules(t *testing.T, data []byte) (rows []string) {
	t.Helper()
	img, err := png.Decode(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	for y := 4; y < img.Bounds().Dy(); y += 8 {
		row := ""
		for x := 4; x < img.Bounds().Dx(); x += 8 {
			row += map[color.Color]string{color.Gray{}: "#", color.Gray{Y: 255}: "."}[color.GrayModel.Convert(img.At(x, y))]
		}
		rows = append(rows, row)
	}
	return rows
}

// blockModules reads the modules of a drawing with half blocks.
func blockModules(t *testing.T, drawing string) (rows []string) {
	t.Helper()
	upper, lower := strings.NewReplacer("█", "#", "▀", "#", "▄", ".", " ", "."), strings.NewReplacer("█", "#", "▀", ".", "▄", "#", " ", ".")
	for line := range strings.Lines(drawing) {
		line, begins := strings.CutPrefix(line, "\x1b[30;47m\x1b[38;5;16;48;5;231m")
		line, ends := strings.CutSuffix(line, "\x1b[0m\n")
		if !begins || !ends {
			t.Fatalf("%q does not set its colours and reset them", line)
		}
		rows = append(rows, upper.Replace(line), lower.Replace(line))
	}
	return rows
}

func TestShowQR(t *testing.T) {
	text := strings.Repeat("weave", 64) // 69 modules with the quiet zone
	checkModules(t, text, blockModules(t, screen{}.showQR(text)))
	checkModules(t, text, blockModules(t, screen{columns: 69, rows: 36}.showQR(text)))
	spaces := strings.NewReplacer("\x1b[37;40m  ", "#", "\x1b[30;47m  ", ".", "\x1b[0m", "")
	checkModules(t, text, strings.Fields(spaces.Replace(screen{138, 70, true}.showQR(text))))
	for _, test := range []struct {
		screen screen
		text   string
		remark string
		drawn  bool
	}{
		{screen{68, 50, false}, text, "needs 69 columns, not 68", false},
		{screen{80, 24, false}, text, "needs 36 rows, not 24", true},
		{screen{128, 48, true}, text, "console's font", true},
		{screen{}, strings.Repeat(text, 10), "3200 bytes do not fit", false},
	} {
		if got := test.screen.showQR(test.text); !strings.Contains(got, test.remark) || strings.Contains(got, "▀") != test.drawn {
			t.Errorf("%+v: %q, want %q, drawn %t", test.screen, got, test.remark, test.drawn)
		}
	}
}

func TestScreenOf(t *testing.T) {
	t.Setenv("TERM", "linux")
	_, terminal := consoletest.Terminal(t)
	if err := unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: 80, Row: 25}); err != nil {
		t.Fatal(err)
	}
	if got := screenOf(terminal); got != (screen{80, 25, true}) {
		t.Errorf("a console is %+v", got)
	}
	if got := screenOf(&strings.Builder{}); got != (screen{}) {
		t.Errorf("a pipe is %+v", got)
	}
}
