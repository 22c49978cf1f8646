package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A guest that hangs is killed, whether in a test or after its command, and its output is shown.
func TestGuestEndsInTime(t *testing.T) {
	const output = "=== RUN   TestA\n"
	for _, c := range []struct {
		name, code       string
		silence, timeout time.Duration
		want             string
	}{
		{"silent", "", time.Millisecond, time.Hour, "written nothing for 1ms"},
		{"slow", "", time.Hour, time.Millisecond, "has taken 1ms"},
		{"not off", "0\n", time.Hour, time.Hour, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			share := t.TempDir()
			for name, text := range map[string]string{"output": output, "code": c.code} {
				if err := os.WriteFile(filepath.Join(share, name), []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			var shown strings.Builder
			w := &watcher{out: &shown, share: share, silence: c.silence}
			err := runGuest(t.Context(), exec.Command("sleep", "1000"), w, c.timeout)
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if shown.String() != output {
				t.Errorf("shown:\n%s", &shown)
			}
		})
	}
}
