package guest

import (
	"os"
	"testing"

	"weave.example/weave/internal/skip"
	"weave.example/weave/netns-tests/lab"
)

func TestMain(m *testing.M) {
	if os.Getenv("WEAVE_VM") == "" {
		skip.Note("these tests are for a kernel with IPsec: make test-vm")
		return
	}
	os.Exit(lab.Main(m.Run))
}
