package hostsfile

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

func TestMappedLine(t *testing.T) {
	const (
		before = "127.0.0.1\tlocalhost\n10.32.0.1\tadded\n"
		after  = "::ffff:10.32.0.11\tweb\n10.32.0.1 appended"
		right  = "10.32.0.1\tweb.shop web\n"
		wrong  = "::ffff:" + right
	)
	path := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(path, []byte(before+wrong+after), 0o644); err != nil {
		t.Fatal(err)
	}
	for i, step := range []struct {
		edit func(string, netip.Addr) error
		want string
	}{{RemoveUnmapped, wrong}, {Unmap, right}, {Unmap, right}, {RemoveUnmapped, ""}} {
		err := step.edit(path, netip.MustParseAddr("10.32.0.1"))
		if got, _ := os.ReadFile(path); err != nil || string(got) != before+step.want+after {
			t.Fatalf("step %d: %v\n%s", i, err, got)
		}
	}
}
