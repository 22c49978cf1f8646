package podman

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sirupsen/logrus"
)

// otherService answers every request with a status and headers, and keeps the connection open.
func otherService(status int, headers ...string) func(net.Conn) {
	return func(c net.Conn) {
		for in := bufio.NewReader(c); ; {
			if _, err := http.ReadRequest(in); err != nil {
				return
			}
			fmt.Fprintf(c, "HTTP/1.1 %d -\r\n%s\r\n\r\n", status, strings.Join(append(headers, "Content-Length: 0"), "\r\n"))
		}
	}
}

// A service that is rejected is asked again and again, so neither a socket nor a log line may remain.
func TestRejectedService(t *testing.T) {
	var log bytes.Buffer
	logrus.SetOutput(&log)
	defer logrus.SetOutput(os.Stderr)
	for _, c := range []struct {
		service func(net.Conn)
		want    string
	}{
		{otherService(http.StatusOK), "is not Podman"},
		{otherService(http.StatusBadRequest), "is not Podman"},
		{otherService(http.StatusOK, "Libpod-Api-Version: 3.4.4"), "too old"},
	} {
		l := listen(t, "unix", filepath.Join(t.TempDir(), "s"), c.service)
		if _, err := must(Open("engine", "unix://"+l.Addr().String())).List(t.Context()); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("list: %v, want %q", err, c.want)
		}
		l.awaitIdle(t)
	}
	if log.Len() > 0 {
		t.Errorf("the bindings logged %q", &log)
	}
}

// The bindings sleep between retries. No call may wait for that, whether it has connected before or not.
func TestAbsentServiceFailsAtOnce(t *testing.T) {
	e := serve(t, oneContainer)
	conn := must(e.connection(t.Context()))
	if err := os.Remove(e.addr); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, errKnown := request(t.Context(), conn, http.MethodGet, "/version", nil)
		e.Close()
		_, errNew := e.List(t.Context())
		if !errors.Is(errKnown, os.ErrNotExist) || !errors.Is(errNew, os.ErrNotExist) || time.Since(began) > 0 {
			t.Errorf("after %v: %v and %v; want two missing sockets at once", time.Since(began), errKnown, errNew)
		}
	})
}

func TestSilentPing(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	l := listen(t, "unix", filepath.Join(t.TempDir(), "s"), func(c net.Conn) {
		in := bufio.NewReader(c)
		if _, err := http.ReadRequest(in); err == nil {
			cancel()
			_, _ = in.ReadByte()
		}
	})
	if _, err := must(Open("engine", "unix://"+l.Addr().String())).List(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("list: %v, want the cancellation", err)
	}
	l.awaitIdle(t)
}
