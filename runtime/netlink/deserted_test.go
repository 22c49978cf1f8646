package netlink

import (
	"os"
	"strconv"
	"testing"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

func TestDeserted(t *testing.T) {
	own, err := netns.Stat("/proc/self/ns/net")
	must(t, err)
	self := strconv.Itoa(os.Getpid())
	for _, c := range []struct {
		name string
		pid  string
		id   runtime.Identity
		want bool
	}{
		{"the process is there", self, own, false},
		{"another process is there", "0", own, false},
		{"no process is there", self, runtime.Identity{Dev: own.Dev, Inode: 1}, true},
	} {
		if got := Deserted(runtime.Target{Kind: runtime.ByPID, Text: c.pid, ID: c.id}); got != c.want {
			t.Errorf("%s: got %t", c.name, got)
		}
	}
}
