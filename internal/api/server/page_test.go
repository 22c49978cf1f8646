package server

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/api/wire"
)

// countedSurveyor counts the surveys that were asked for.
type countedSurveyor struct{ asked atomic.Int32 }

func (c *countedSurveyor) Survey(context.Context, api.SurveyRequest) (api.Survey, error) {
	c.asked.Add(1)
	return api.Survey{}, nil
}

func (c *countedSurveyor) WatchSurvey(ctx context.Context, send func(api.SurveyUpdate) error) error {
	c.asked.Add(1)
	err := send(api.SurveyUpdate{})
	<-ctx.Done()
	return err
}

func servePage(t *testing.T) (c *client.Client, page, status net.Addr, surveyor *countedSurveyor) {
	surveyor = &countedSurveyor{}
	c, s := serve(t, append(reporting, api.GetSurvey.By(surveyor.Survey), api.Value(api.WatchSurvey, func() api.Events[api.SurveyUpdate] { return surveyor.WatchSurvey })))
	return c, s.Addrs()[1], s.Addrs()[2], surveyor
}

// fetchHeader sends a request with pairs of header names and values. The response stays open until the test ends.
func fetchHeader(t *testing.T, at net.Addr, path string, header ...string) *http.Response {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, "http://"+at.String()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req.Host, req.Close = req.Header.Get("Host"), true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { resp.Body.Close() })
	return resp
}

// Readers of the page cannot make the flows show a label of their choice.
func TestPageGetsFlowsWithoutParameters(t *testing.T) {
	_, s := serve(t, append(reporting, api.GetSurvey.By(new(countedSurveyor).Survey), api.WatchFlows.By(func(_ context.Context, q api.FlowsRequest) (api.Events[api.FlowsUpdate], error) {
		if q.Label != "" {
			t.Errorf("the request has the label %q", q.Label)
		}
		return func(_ context.Context, send func(api.FlowsUpdate) error) error { return send(api.FlowsUpdate{}) }, nil
	})))
	const path = "/flows/events?label=secret"
	page, status := s.Addrs()[1], s.Addrs()[2]
	for want, resp := range map[int]*http.Response{
		http.StatusOK: fetchHeader(t, page, path), http.StatusNotFound: fetchHeader(t, status, path),
		http.StatusForbidden: fetchHeader(t, page, path, "Sec-Fetch-Site", "cross-site"),
	} {
		if resp.StatusCode != want {
			t.Errorf("%s, want %d", resp.Status, want)
		}
	}
}

func TestPageIsOnlyAtHTTPAddr(t *testing.T) {
	c, page, status, _ := servePage(t)
	for path, kind := range map[string]string{
		"/": "text/html", "/ui/main.js": "text/javascript", "/ui/style.css": "text/css", "/survey": wire.TypeJSON, "/survey/events": "text/event-stream",
	} {
		resp := fetchHeader(t, page, path)
		if h := resp.Header; resp.StatusCode != http.StatusOK || !strings.HasPrefix(h.Get("Content-Type"), kind) ||
			!strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'") || h.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %s, %v", path, resp.Status, h)
		}
		if resp := fetchHeader(t, status, path); resp.StatusCode != http.StatusNotFound {
			t.Errorf("%s at the status address: %s", path, resp.Status)
		}
	}
	for _, path := range []string{"/ui/nosuch.js", "/ui/%2e%2e/ui.go", "/nosuch"} {
		if resp := fetchHeader(t, page, path); resp.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}
	if got, err := client.Get(t.Context(), c, api.GetPage); !regexp.MustCompile(`^http://` + page.String() + `/[0-9a-f]{32}/$`).MatchString(got) {
		t.Errorf("the page's address is %q, %v", got, err)
	}
}

func TestOtherSitesStartNoSurvey(t *testing.T) {
	_, page, _, surveyor := servePage(t)
	hostname, _ := os.Hostname()
	link := []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}
	expect := func(code int, path string, header []string) {
		t.Helper()
		if resp := fetchHeader(t, page, path, header...); resp.StatusCode != code {
			t.Errorf("%s with %q: %s, want %d", path, header, resp.Status, code)
		}
	}
	for _, header := range [][]string{
		{"Origin", "http://other.example"},
		{"Origin", "null"},
		{"Origin", "http://127.0.0.1:1"},
		{"Sec-Fetch-Site", "same-site"},
		{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "iframe"},
		{"Host", "rebound.example"},
		{"Host", hostname + ".rebound.example"},
	} {
		for _, path := range []string{"/", "/survey", "/survey/events"} {
			expect(http.StatusForbidden, path, header)
		}
	}
	expect(http.StatusForbidden, "/survey/events", link)
	expect(http.StatusOK, "/", link)
	if n := surveyor.asked.Load(); n != 0 {
		t.Errorf("%d surveys were started", n)
	}
	for _, header := range [][]string{
		{"Origin", "http://" + page.String(), "Sec-Fetch-Site", "same-origin"},
		{"Sec-Fetch-Site", "none"},
		{"Host", "localhost:8000", "Origin", "http://localhost:8000"}, // through a tunnel
		{"Host", hostname + ":6784"},
	} {
		expect(http.StatusOK, "/survey", header)
	}
}

func TestOpenPagesLeaveRoomForStatus(t *testing.T) {
	c, page, _, _ := servePage(t)
	for i := range maxReaders + 1 {
		want := http.StatusOK
		if i >= maxWatchers {
			want = http.StatusServiceUnavailable
		}
		if resp := fetchHeader(t, page, "/survey/events"); resp.StatusCode != want {
			t.Fatalf("stream %d: %s", i, resp.Status)
		}
	}
	if resp := fetchHeader(t, page, "/status"); resp.StatusCode != http.StatusOK {
		t.Errorf("status: %s", resp.Status)
	}
	if _, err := client.Call(t.Context(), c, api.GetSurvey, api.SurveyRequest{}); err != nil {
		t.Errorf("the control socket: %v", err)
	}
}

func TestPageURL(t *testing.T) {
	for listener, want := range map[string]string{
		"127.0.0.1:6794": "http://127.0.0.1:6794/", "[::]:6784": "http://127.0.0.1:6784/", "[::1]:80": "http://[::1]:80/",
		"[::ffff:192.0.2.1]:6784": "http://192.0.2.1:6784/",
	} {
		if got := pageURL(netip.MustParseAddrPort(listener)); got != want {
			t.Errorf("%s: %s, want %s", listener, got, want)
		}
	}
}
