package cli

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
)

// Each launch follows the one before.
func TestEphemeralIsSaved(t *testing.T) {
	d := launchDirs(t)
	file := filepath.Join(t.TempDir(), "weave.conf")
	writeFile(t, file, "ephemeral    # a comment\nephemeral-timeout = 1d\n")
	for _, c := range []struct {
		line    string
		timeout time.Duration
		init    string
	}{
		{"", 0, ""},
		{"--ephemeral", 5 * time.Minute, "observer"},
		{"--resume --ephemeral-timeout=30s", 30 * time.Second, "observer"},
		{"--resume", 30 * time.Second, "observer"},
		{"--resume --ephemeral=false", 0, ""},
		{"--resume", 0, ""},
		{"--config=" + file, 24 * time.Hour, "observer"},
		{"--resume --ipalloc-init=observer", 24 * time.Hour, "observer"},
		{"--ephemeral --ipalloc-range=", 5 * time.Minute, ""},
	} {
		o, _, _ := launched(t, d, slices.Concat(quiet, strings.Fields(c.line))...)
		if init := o.Node.Addresses.Flags().Init; o.Node.Ephemeral != c.timeout || init != c.init {
			t.Errorf("%q: got %v and %q, want %v and %q", c.line, o.Node.Ephemeral, init, c.timeout, c.init)
		}
	}
}

func TestEphemeralMistakes(t *testing.T) {
	for line, want := range map[string]string{
		"--ephemeral-timeout=1m":               "add --ephemeral",
		"--ephemeral --ephemeral-timeout=0":    "should be 1s to 24h",
		"--ephemeral --ephemeral-timeout=2d":   "should be 1s to 24h",
		"--ephemeral --ipalloc-init=consensus": "leave out --ipalloc-init consensus",
		"--ephemeral --reclaim-after=1h":       "leave out --reclaim-after",
	} {
		verb := &cli.Command{Name: "launch", Flags: launchFlags(), Action: func(c *cli.Context) error {
			_, err := readOptions(c, launch.Dirs{State: "/s", Run: "/r"})
			return err
		}}
		if err := runCommand(t, verb, slices.Concat(quiet, strings.Fields(line))...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}
