package server

import (
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/testing/skip"
)

// One user's open pages do not keep another from opening one.
func TestUsersSharePages(t *testing.T) {
	c, page, _, _ := servePage(t)
	address, err := client.Get(t.Context(), c, api.GetPage)
	if err != nil {
		t.Fatal(err)
	}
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
	conn, err := net.Dial("tcp", page.String())
	_ = unix.Setfsuid(os.Geteuid())
	runtime.UnlockOSThread()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if is != other {
		skip.Because(t, "only root can act as another user")
	}
	_, _ = io.WriteString(conn, "GET "+address+"survey/events HTTP/1.0\r\n\r\n")
	const want = "HTTP/1.0 200"
	got := make([]byte, len(want))
	if _, err := io.ReadFull(conn, got); string(got) != want {
		t.Fatalf("the other user gets %q, %v", got, err)
	}
	_, _ = io.Copy(io.Discard, first.Body) // the oldest stream ends
}
