package launch

import (
	"errors"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/util/fileutil"
)

// The options that an earlier release saved are written back unchanged.
func TestOptionsOfEarlierRelease(t *testing.T) {
	for _, file := range []string{
		"f51679de/weave.options",
		"ab4b9350/weave.options", "ab4b9350/service.options",
		"fd5467e3/weave.options", "fd5467e3/service.options", "fd5467e3/borrower.options",
	} {
		d := Dirs{State: t.TempDir()}
		text, err := os.ReadFile("../../netns-tests/testdata/release/" + file)
		if err := errors.Join(err, os.WriteFile(d.optionsPath(), text, 0o600)); err != nil {
			t.Fatal(err)
		}
		last, err := d.LastLaunch()
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Save(*last, false); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(string(text), fileutil.Text(d.optionsPath())); diff != "" {
			t.Errorf("%s (-saved +rewritten):\n%s", file, diff)
		}
	}
}
