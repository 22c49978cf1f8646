package guest

import (
	"flag"
	"os"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if !area.Selected(area.Kernel) {
		skip.Note("left to make test AREA=kernel")
		return
	}
	os.Exit(lab.Main(m.Run))
}
