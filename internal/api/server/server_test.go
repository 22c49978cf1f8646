package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/view/render"
)

// serve runs a server with every listener until the test ends.
func serve(t *testing.T, handlers []api.Handler) (*client.Client, *Server) {
	t.Helper()
	cfg := Config{
		Socket: filepath.Join(t.TempDir(), api.SocketName), HTTPAddr: "127.0.0.1:0", StatusAddr: "127.0.0.1:0", Instance: "ab",
		Metrics: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "weave_connections 1") }),
	}
	s, err := Listen(cfg, handlers)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- s.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Errorf("run: %v", err)
		}
	})
	return client.New(cfg.Socket), s
}

const hostileNickname = "h\x1b[2J\u009b31m"

// reporting serves the status of a host with a hostile nickname.
var reporting = func() []api.Handler {
	r := api.Report{Ready: true, Router: api.Router{Mesh: api.Mesh{NickName: hostileNickname, Port: 6783, Targets: []string{"a", "b"}}}}
	return []api.Handler{
		api.Value(api.GetReport, func() api.Report { return r }),
		api.Value(api.GetSummary, func() string { return render.Status(r) }),
		api.GetPart.By(func(_ context.Context, q api.PartRequest) (string, error) { return render.Part(r, q) }),
	}
}()

func wantError(t *testing.T, err error, kind api.Kind, text string) {
	t.Helper()
	if err == nil || api.KindOf(err) != kind || !strings.Contains(err.Error(), text) {
		t.Errorf("got %#v, want kind %d with %q", err, kind, text)
	}
}

// A remote nickname never reaches a terminal unescaped, but JSON and templates keep the real name.
func TestHostileNickname(t *testing.T) {
	const shown = `h\u001b[2J\u009b31m`
	c, _ := serve(t, reporting)
	if text, err := client.Text(t.Context(), c, api.GetSummary, api.None{}); err != nil || !strings.Contains(text, "("+shown+")") {
		t.Errorf("status: %q, %v", text, err)
	}
	text, err := c.ReportJSON(t.Context())
	var r api.Report
	if err != nil || json.Unmarshal([]byte(text), &r) != nil || r.Router.NickName != hostileNickname || render.Visible(text) != text {
		t.Errorf("report: %q, %v", r.Router.NickName, err)
	}
	for format, want := range map[string]string{"{{.Router.NickName}}": hostileNickname, "{{json .Router.NickName}}": `"` + shown + `"`} {
		if text, err := c.FormatReport(t.Context(), format); err != nil || text != want {
			t.Errorf("%s: %q, %v, want %q", format, text, err, want)
		}
	}
}

func TestReportTemplates(t *testing.T) {
	c, s := serve(t, reporting)
	for format, want := range map[string]string{
		"":                          "",
		"{{len .Router.Targets}}\n": "2\n",
		"{{json .Router.Targets}}":  `["a","b"]`,
		"{{.VersionCheck.Enabled}}": "false",
		`{{printf "%-6s|%03d" "x" .Router.Port}}`: "x     |6783",
	} {
		if got, err := c.FormatReport(t.Context(), format); err != nil || got != want {
			t.Errorf("format %q: %q, %v; want %q", format, got, err, want)
		}
	}
	_, err := c.FormatReport(t.Context(), "{{.Router.Nonsense}}")
	wantError(t, err, api.KindInvalid, "Nonsense")
	for _, query := range []string{"", "?format=a&format=b"} {
		code, body := request(t, http.MethodGet, "http://"+s.Addrs()[1].String()+"/report"+query)
		if code != http.StatusBadRequest || body != "error: must supply one format parameter\n" {
			t.Errorf("/report%s: %d %q", query, code, body)
		}
	}
}

// An operation that no code of this package knows is served: its request, reply, warnings, errors and events arrive whole.
func TestNewOperation(t *testing.T) {
	type request struct {
		Name  string       `form:"name"`
		Addrs []netip.Addr `form:"addr"`
	}
	type reply struct {
		Got request
		api.Warnings
	}
	echo, count := api.Op[request, reply]{Route: "GET /echo/{name}"}, api.Op[api.None, api.Events[int]]{Route: "GET /count"}
	c, s := serve(t, []api.Handler{
		echo.By(func(_ context.Context, q request) (r reply, err error) {
			switch q.Name {
			case "panic":
				panic("on request")
			case "taken":
				err = fmt.Errorf("echo: %w", &api.Error{Kind: api.KindConflict, Text: "it is taken"})
			}
			return reply{q, api.Warnings{"two\nlines"}}, err
		}),
		api.Value(count, func() api.Events[int] {
			return func(_ context.Context, send func(int) error) error { return errors.Join(send(1), send(2)) }
		}),
	})
	var warned []string
	c.Warn = func(text string) { warned = append(warned, text) }
	want := request{"a/b c", []netip.Addr{netip.MustParseAddr("fd00::1")}}
	if got, err := client.Call(t.Context(), c, echo, want); err != nil || !reflect.DeepEqual(got.Got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	wantError(t, client.Do(t.Context(), c, echo, request{Name: "taken"}), api.KindConflict, "echo: it is taken")
	if !slices.Equal(warned, []string{"two lines", "two lines"}) {
		t.Errorf("warned of %q, want one warning with the reply and one with the error", warned)
	}
	wantError(t, client.Do(t.Context(), c, echo, request{Name: "panic"}), api.KindFailed, "internal error")
	wantError(t, client.Do(t.Context(), c, api.Prime, api.None{}), api.KindUnsupported, "--ipalloc-range")
	var events []int
	err := client.Watch(t.Context(), c, count, api.None{}, func(n int) error { events = append(events, n); return nil })
	if !errors.Is(err, client.ErrNotRunning) || !slices.Equal(events, []int{1, 2}) {
		t.Errorf("events %v, %v", events, err)
	}
	if code, _ := requestOf(t, s, "/echo/a"); code != http.StatusNotFound {
		t.Errorf("an operation that is not public is answered with %d on TCP", code)
	}
}

func requestOf(t *testing.T, s *Server, path string) (int, string) {
	t.Helper()
	return request(t, http.MethodGet, "http://"+s.Addrs()[1].String()+path)
}

func TestLargeRequest(t *testing.T) {
	c, _ := serve(t, (&recorder{}).handlers())
	wantError(t, client.Do(t.Context(), c, api.Attach, api.AttachRequest{Target: strings.Repeat("x", maxBody)}), api.KindInvalid, "too large")
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// staleSocket creates a socket file without a listener.
func staleSocket(t *testing.T, path string) {
	t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	l.SetUnlinkOnClose(false)
	l.Close()
}

func request(t *testing.T, method, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

func TestListen(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("precious"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(Config{Socket: file}, nil); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Errorf("over a file: %v", err)
	}
	if _, err := Listen(Config{Socket: "/" + strings.Repeat("x", 200)}, nil); err == nil || !strings.Contains(err.Error(), "WEAVE_RUN_DIR") {
		t.Errorf("long path: %v", err)
	}
	socket := filepath.Join(dir, "s")
	staleSocket(t, socket)
	s, err := Listen(Config{Socket: socket}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode of the socket: %v, %v", info.Mode(), err)
	}
	if _, err := Listen(Config{Socket: socket}, nil); err == nil || !strings.Contains(err.Error(), "another daemon answers") {
		t.Errorf("twice: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Run(ctx); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(socket); err == nil {
		t.Error("the socket is still there after Run")
	}
}

// TCP listeners are read-only for every method. A unix socket serves the routes that its flag allows.
func TestFaces(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	dir := t.TempDir()
	httpPath, statusPath := filepath.Join(dir, "http"), filepath.Join(dir, "status")
	for _, c := range []struct {
		http, status string
		listeners    int
	}{
		{"127.0.0.1:0", "127.0.0.1:0", 3}, {taken.Addr().String(), "", 1}, {httpPath, statusPath, 3}, {"/no/such/dir/s", "", 1},
	} {
		s, err := Listen(Config{Socket: filepath.Join(dir, "c"), HTTPAddr: c.http, StatusAddr: c.status}, append(reporting, (&recorder{}).handlers()...))
		if err != nil {
			t.Fatal(err)
		}
		if len(s.Addrs()) != c.listeners {
			t.Errorf("%+v: %d listeners", c, len(s.Addrs()))
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- s.Run(ctx) }()
		if c.http == "127.0.0.1:0" {
			for _, addr := range s.Addrs()[1:] {
				checkReadOnly(t, "http://"+addr.String())
			}
		}
		if c.http == httpPath {
			if err := client.Do(ctx, client.New(httpPath), api.Forget, api.Targets{}); err != nil {
				t.Errorf("http-addr as a path: %v", err)
			}
			wantError(t, client.Do(ctx, client.New(statusPath), api.Forget, api.Targets{}), api.KindForbidden, "read-only")
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

func checkReadOnly(t *testing.T, base string) {
	t.Helper()
	for path, want := range map[string]int{
		"GET /status": 200, "GET /status/peers": 200, "GET /report?format=x": 200, "HEAD /status": 200,
		"POST /connect": 403, "POST /stop": 403, "POST /reset": 403, "DELETE /peer": 403, "POST /attach": 403,
		"DELETE /attach": 403, "GET /ps": 404, "GET /instance": 404, "GET /nonsense": 404, "POST /status": 403,
		"GET /client": 404, "POST /client": 403, "GET /backup": 404, "GET /password": 404,
	} {
		method, path, _ := strings.Cut(path, " ")
		if code, body := request(t, method, base+path); code != want {
			t.Errorf("%s %s: %d %q, want %d", method, path, code, body, want)
		}
	}
}
