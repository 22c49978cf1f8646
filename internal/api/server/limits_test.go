package server

import (
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
)

// One user's open pages do not keep another from opening one.
func TestUsersSharePages(t *testing.T) {
	_, page, _, _ := servePage(t)
	var first *http.Response
	for range maxWatchers {
		if resp := fetchHeader(t, page, "/survey/events"); first == nil {
			first = resp
		}
	}
	const other = 54321
	runtime.LockOSThread()
	_ = unix.Setfsuid(other) // of this thread; it becomes the socket's owner
	is, _ := unix.SetfsuidRetUid(-1)
	c, err := net.Dial("tcp", page.String())
	_ = unix.Setfsuid(os.Geteuid())
	runtime.UnlockOSThread()
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if is != other {
		skip.Because(t, "only root can act as another user")
	}
	_, _ = io.WriteString(c, "GET /survey/events HTTP/1.0\r\n\r\n")
	const want = "HTTP/1.0 200"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); string(got) != want {
		t.Fatalf("the other user gets %q, %v", got, err)
	}
	_, _ = io.Copy(io.Discard, first.Body) // the oldest stream ends
}
