package proxy

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// speaker is a client that speaks HTTP/2 only.
func speaker(t *testing.T, socket string) *http.Client {
	tr := &http.Transport{Protocols: onlyHTTP2(), DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: timeout}
}

// engineOf2 serves a handler as Docker does from 29.2 on, by HTTP/1 and HTTP/2.
func engineOf2(t *testing.T, h http.Handler) net.Listener {
	l := listen(t)
	s := &http.Server{Handler: h, Protocols: onlyHTTP2()}
	s.Protocols.SetHTTP1(true)
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
	return l
}

// TestHTTP2 checks that the proxy makes its usual changes over HTTP/2, and no others.
func TestHTTP2(t *testing.T) {
	d, n := &fakeDocker{}, &network{}
	cfg := settings(t)
	cfg.Network = n
	client := speaker(t, run(t, cfg, engineOf2(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/moby.buildkit.v1.Control/Session":
			echo(w, r)
		case r.URL.Path == "/v1.53/odd" && r.URL.RawQuery == "a;b=%zz&c":
			w.Header().Set("X-Odd", r.Host+" "+r.Proto+" "+r.UserAgent()+r.Header.Get("X-Forwarded-For"))
			w.WriteHeader(http.StatusTeapot)
		default:
			d.ServeHTTP(w, r)
		}
	}))))
	for target, want := range map[string]string{
		"create?name=web": `201 {"Id":"aa11","Warnings":["of the engine"]}`, "mine/start": `204 `, "mine/restart": `204 `,
		"mine/exec": `201 `, "none/start": `404 {"message":"No such container: none"}`, "create?name=absent": `404 {"message":"No such image: absent"}`,
	} {
		body := `{"Image":"reg.example:5000/a/web:1","Cmd":["ls"]}`
		if strings.HasSuffix(target, "absent") {
			body = `{"Image":"absent"}`
		}
		resp, err := client.Post("http://docker/v1.53/containers/"+target, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if got := fmt.Sprint(resp.StatusCode, " ", strings.TrimSpace(string(text))); got != want || err != nil || resp.ProtoMajor != 2 {
			t.Errorf("%s: got %s %s, %v, want %s", target, resp.Proto, got, err, want)
		}
	}
	if len(d.created) != 1 || !strings.Contains(d.created[0], `["/w/w","/entry"]`) || len(d.execs) != 1 || !strings.Contains(d.execs[0], `["/w/w","ls"]`) {
		t.Errorf("created %q, executed %q", d.created, d.execs)
	}
	if len(n.asked) != 2 {
		t.Errorf("attached %q", n.asked)
	}
	req, _ := http.NewRequest(http.MethodGet, "http://odd:1/v1.53/odd?a;b=%zz&c", nil)
	req.Header.Set("User-Agent", "x")
	resp, err := client.Do(req)
	if err != nil || resp.StatusCode != http.StatusTeapot || resp.Header.Get("X-Odd") != "odd:1 HTTP/2.0 x" {
		t.Errorf("%v, %v", resp, err)
	}
	talk(t, client)
}

// echo behaves like a bidirectional streaming gRPC method.
func echo(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Trailer", "Grpc-Status")
	w.Header().Set(contentType, r.Header.Get(contentType))
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush()
	part := make([]byte, 100)
	for {
		n, err := r.Body.Read(part)
		_, _ = w.Write(part[:n])
		_ = http.NewResponseController(w).Flush()
		if err != nil {
			break
		}
	}
	w.Header().Set("Grpc-Status", "0")
}

// talk streams both ways at once, as BuildKit's clients do.
func talk(t *testing.T, client *http.Client) {
	t.Helper()
	body, ours := io.Pipe()
	defer ours.Close()
	req, _ := http.NewRequest(http.MethodPost, "http://docker/moby.buildkit.v1.Control/Session", body)
	req.Header.Set(contentType, "application/grpc")
	req.Header.Set("Te", "trailers")
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	for i := range 3 {
		part := fmt.Sprint("part ", i)
		say(t, ours, part)
		expect(t, resp.Body, part)
	}
	ours.Close()
	expectEnd(t, resp.Body)
	if resp.Trailer.Get("Grpc-Status") != "0" {
		t.Errorf("trailers %v", resp.Trailer)
	}
}

// TestNoHTTP2 checks that clients get the engine's own refusal of HTTP/2.
func TestNoHTTP2(t *testing.T) {
	l := engineOf(t, http.NotFoundHandler())
	var answers [2]bytes.Buffer
	for i, socket := range []string{l.Addr().String(), run(t, settings(t), l)} {
		c := dial(t, socket)
		say(t, c, prefaceHead+prefaceRest+noSettings)
		_, _ = io.Copy(&answers[i], c)
	}
	date := func(b *bytes.Buffer) string {
		before, after, _ := strings.Cut(b.String(), "Date: ")
		_, after, _ = strings.Cut(after, "\r\n")
		return before + after
	}
	if direct, ours := date(&answers[0]), date(&answers[1]); direct != ours || !strings.HasPrefix(ours, "HTTP/1.1 4") {
		t.Errorf("got %q, want %q", ours, direct)
	}
}

// TestUpgradeToHTTP2 checks that an upgrade to HTTP/2 is ignored, so that later requests cannot bypass the proxy.
func TestUpgradeToHTTP2(t *testing.T) {
	client, accept := pair(t, settings(t))
	say(t, client, "GET /_ping HTTP/1.1\r\nHost: d\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQCAAAAAAIAAAAA\r\n\r\n")
	expect(t, accept(), "GET /_ping HTTP/1.1\r\nHost: d\r\n\r\n")
}

// TestHTTP2ByTLS checks that TLS clients are offered HTTP/2 only if the engine speaks it.
func TestHTTP2ByTLS(t *testing.T) {
	a := newAuthority(t)
	a.issue(t, "server", &x509.Certificate{})
	for want, engine := range map[string]net.Listener{"HTTP/2.0": engineOf2(t, &fakeDocker{}), "HTTP/1.1": engineOf(t, &fakeDocker{})} {
		cfg := settings(t)
		cfg.Upstream = "unix://" + engine.Addr().String()
		p, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		l := open(t, Endpoints{List: []string{"127.0.0.1:0"}, TLS: TLS{On: true, Cert: a.file("server.pem"), Key: a.file("server-key.pem")}, HTTP2: p.HTTP2})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- p.Run(ctx, l.Listeners()) }()
		client := &http.Client{Transport: &http.Transport{TLSClientConfig: clientTLS(t, a, "", a), ForceAttemptHTTP2: true}, Timeout: timeout}
		for _, target := range []string{"/info", "/containers/mine/json"} {
			resp, err := client.Get("https://" + strings.TrimPrefix(l.Addresses()[0], "tcp://") + target)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.Proto != want || resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %s %s, want %s", target, resp.Proto, resp.Status, want)
			}
		}
		client.CloseIdleConnections()
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
