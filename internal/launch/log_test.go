package launch

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestLogIsBounded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "weave.log")
	const limit = 1000
	log, err := openLog(path, limit, false)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 500 {
		if _, err := fmt.Fprintf(log, "line %03d\n", i); err != nil {
			t.Fatal(err)
		}
		if i == 250 { // a new daemon appends to the existing file
			log.Close()
			if log, err = openLog(path, limit, false); err != nil {
				t.Fatal(err)
			}
		}
	}
	log.Close()
	old, _ := os.ReadFile(path + ".1")
	current, _ := os.ReadFile(path)
	if len(old) > limit || len(current) > limit {
		t.Errorf("%d and %d bytes", len(old), len(current))
	}
	all := string(old) + string(current)
	var want strings.Builder
	for i := 500 - strings.Count(all, "\n"); i < 500; i++ {
		fmt.Fprintf(&want, "line %03d\n", i)
	}
	if diff := cmp.Diff(want.String(), all); diff != "" || len(old) == 0 {
		t.Errorf("lines lost: %s", diff)
	}
}

func TestTail(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	if got := tail(path, 0); got != "" {
		t.Errorf("no file: %q", got)
	}
	var b strings.Builder
	for i := range 30 {
		fmt.Fprintf(&b, "%d\n", i)
	}
	if err := os.WriteFile(path, []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := tail(path, 0); !strings.HasPrefix(got, "10\n") || !strings.HasSuffix(got, "29\n") {
		t.Errorf("last lines: %q", got)
	}
	if got := tail(path, int64(b.Len())-3); got != "29\n" {
		t.Errorf("from an offset: %q", got)
	}
	if got := tail(path, 1<<40); !strings.HasSuffix(got, "29\n") {
		t.Errorf("rotated: %q", got)
	}
}

// log -f continues in the new file after a rotation.
func TestFollowLog(t *testing.T) {
	t.Parallel()
	d := Dirs{State: t.TempDir(), Run: t.TempDir()}
	l, err := openLog(d.logPath(), 10, false)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ctx, stop := context.WithTimeout(context.Background(), testTimeout)
	defer stop()
	in, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		h := Host{Stdout: out, Stderr: io.Discard, Dirs: d}
		ended <- h.PrintLog(ctx, -1, true)
	}()
	lines := bufio.NewScanner(in)
	for i := range 5 {
		want := fmt.Sprint("line ", i)
		fmt.Fprintln(l, want)
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("read %q, %v, want %q", lines.Text(), lines.Err(), want)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
