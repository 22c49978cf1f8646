package fileutil

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestListening(t *testing.T) {
	const sockets = `Num       RefCount Protocol Flags    Type St Inode Path
0000000000000000: 00000002 00000000 00010000 0001 01 435698 /run/weave/weave-api.sock
0000000000000000: 00000002 00000000 00010000 0001 01 435699 /run/weave/weave.sock
0000000000000000: 00000003 00000000 00000000 0001 03 435700 /run/weave3/weave-api.sock
0000000000000000: 00000002 00000000 00010000 0001 01 435701 /home/a b/run/weave-api.sock
0000000000000000: 00000002 00000000 00010000 0001 01 435702 @/abstract
0000000000000000: 00000003 00000000 00000000 0001 03 435703
`
	want := []string{"/run/weave", "/home/a b/run"}
	if diff := cmp.Diff(want, listening(sockets, "weave-api.sock")); diff != "" {
		t.Error(diff)
	}
}
