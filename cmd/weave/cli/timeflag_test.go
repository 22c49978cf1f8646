package cli

import (
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
)

func TestNoFlagRefusesDays(t *testing.T) {
	for _, v := range Commands() {
		for _, c := range append([]*cli.Command{v}, v.Subcommands...) {
			for _, f := range c.Flags {
				if _, plain := f.(*cli.DurationFlag); plain {
					t.Errorf("%s of %s takes no days: use timeOption", dashed(f.Names()[0]), c.Name)
				}
			}
		}
	}
}

// A flag takes the default that its help shows.
func TestNever(t *testing.T) {
	for _, shown := range []string{never, "1h"} {
		set := flag.NewFlagSet("", flag.ContinueOnError)
		err := errors.Join(timeOption(cli.DurationFlag{Name: "wait", Value: time.Hour, DefaultText: shown}).Apply(set), set.Set("wait", never))
		if got := set.Lookup("wait").Value.String(); (err == nil) != (shown == never) || (got == "0s") != (shown == never) {
			t.Errorf("with the default %s: got %s, %v", shown, got, err)
		}
	}
}

// A file may have days. The launch saves hours.
func TestDaysInConfigFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weave.conf")
	if err := os.WriteFile(path, []byte("reclaim-after = 7d"), 0o600); err != nil {
		t.Fatal(err)
	}
	inv := testInvocation(nil, io.Discard)
	err := runCommand(t, &cli.Command{Name: "launch", Flags: launchFlags(), Before: inv.readConfigFile, Action: func(c *cli.Context) error {
		if got := flagValue[time.Duration](c, "reclaim-after"); got != 7*24*time.Hour {
			t.Errorf("the option is %v, want a week", got)
		}
		want := launch.SavedOption{Name: "reclaim-after", Value: "168h0m0s", Weak: true}
		if saved := inv.givenOptions(c, config.Config{}).File; !slices.Contains(saved, want) {
			t.Errorf("saved %v, want %v", saved, want)
		}
		return nil
	}}, "--config", path)
	if err != nil {
		t.Fatal(err)
	}
}
