package peercred

import (
	"net"
	"os"
	"path/filepath"
	"testing"
)

func TestOf(t *testing.T) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	if peer, err := Of(conn); err != nil || int(peer.Pid) != os.Getpid() || !SameUser(conn) {
		t.Errorf("got %+v, %v, want this process", peer, err)
	}
	conn.Close()
	pipe, _ := net.Pipe()
	for name, conn := range map[string]net.Conn{"closed": conn, "pipe": pipe} {
		if peer, err := Of(conn); err == nil || SameUser(conn) { // zero credentials would be root's
			t.Errorf("%s: got %+v, want an error", name, peer)
		}
	}
}
