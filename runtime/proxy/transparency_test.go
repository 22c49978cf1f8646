package proxy

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
)

// TestMessages sends unusual messages over one client connection. The proxy may reformat a header, but adds and drops no field.
func TestMessages(t *testing.T) {
	client, accept := pair(t, settings(t))
	for _, m := range []struct{ request, engineGets, response, clientGets string }{
		{
			"GET /_ping HTTP/1.1\r\nHost: \r\n\r\n", "GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n",
			"HTTP/1.1 200 OK\r\ncontent-length:  2\r\nX-Odd:a\r\n\r\nOK", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nX-Odd: a\r\n\r\nOK",
		},
		{
			"GET /version HTTP/1.1\r\nhOsT: [::1]:80\r\nX: 1\r\n folded\r\nX: 2\r\n\r\n", "GET /version HTTP/1.1\r\nHost: [::1]:80\r\nX: 1 folded\r\nX: 2\r\n\r\n",
			"HTTP/1.1 404 Not Found\r\nTransfer-Encoding: chunked\r\n\r\n3;x=\"y\"\r\nabc\r\n0\r\nX-Trailer: z\r\n\r\n",
			"HTTP/1.1 404 Not Found\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\nX-Trailer: z\r\n\r\n",
		},
		{
			request:  "GET //a/../b%2Fc?a;b=%zz&c HTTP/1.1\r\nHost: d\r\nUser-Agent: u\r\nAccept-Encoding: br\r\nX-Forwarded-For: f\r\n\r\n",
			response: "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Type: t\r\nDate: d\r\n\r\nx",
		},
		{
			request:  "HEAD /containers/a/archive?path=/x HTTP/1.1\r\nHost: d\r\n\r\n",
			response: "HTTP/1.1 200 OK\r\nContent-Length: 17\r\nX-Docker-Container-Path-Stat: eyJ\r\n\r\n",
		},
		{
			request:  "POST /images/load HTTP/1.1\r\nHost: d\r\nTransfer-Encoding: chunked\r\nTrailer: T\r\n\r\na\r\n0123456789\r\n0\r\nT: 1\r\n\r\n",
			response: "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n",
		},
		{
			"PUT /x HTTP/1.1\nHost: d\nContent-Length: 3\n\nabc", "PUT /x HTTP/1.1\r\nHost: d\r\nContent-Length: 3\r\n\r\nabc",
			"HTTP/1.1 204 No Content\n\n", noContent,
		},
		{
			"DELETE /v1.41/containers/x?force=1 HTTP/1.1\r\nHost: d\r\n\r\n", "",
			"HTTP/1.1 304 Not Modified\r\nContent-Length: 5\r\n\r\n", "HTTP/1.1 304 Not Modified\r\n\r\n",
		},
		{
			"GET http://docker/v1.41/info HTTP/1.1\r\nHost: d\r\n\r\n", "GET /v1.41/info HTTP/1.1\r\nHost: docker\r\n\r\n",
			"HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n" + noContent, noContent,
		},
		{
			request:  "POST /v1.41/containers/create HTTP/1.1\r\nHost: d\r\nContent-Length: 0\r\n\r\n",
			response: "HTTP/1.1 400 Bad Request\r\nContent-Length: 1\r\n\r\nx",
		},
		{request: "GET /v1.41/containers/json HTTP/1.1\r\nHost: d\r\n\r\n", response: "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]"},
		{request: "GET /v1.41/containers/aa11/json HTTP/1.1\r\nHost: d\r\n\r\n", response: "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{ }"},
	} {
		say(t, client, m.request)
		engine := accept()
		expect(t, engine, cmp.Or(m.engineGets, m.request))
		say(t, engine, m.response)
		expect(t, client, cmp.Or(m.clientGets, m.response))
		expectEnd(t, engine)
	}
	pipelined := []string{"GET /a HTTP/1.1\r\nHost: d\r\n\r\n", "GET /b HTTP/1.1\r\nHost: d\r\n\r\n"}
	say(t, client, strings.Join(pipelined, ""))
	for _, request := range pipelined {
		engine := accept()
		expect(t, engine, request)
		say(t, engine, noContent)
	}
	expect(t, client, noContent+noContent)
	_ = client.CloseWrite()
	expectEnd(t, client)
}

const noContent = "HTTP/1.1 204 No Content\r\n\r\n"

// TestMalformedHost sends a Host that the engine would refuse.
func TestMalformedHost(t *testing.T) {
	client, accept := pair(t, settings(t))
	say(t, client, "GET /_ping HTTP/1.1\r\nA: b\r\nHost: /var/run/docker.sock\r\nC: d\r\n\r\n")
	engine := accept()
	expect(t, engine, "GET /_ping HTTP/1.1\r\nHost: docker\r\nA: b\r\nC: d\r\n\r\n")
	say(t, engine, noContent)
	expect(t, client, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
	expectEnd(t, client)
}

// TestHalfClose checks that a client still gets its response if it half-closes after the request, as nc does.
func TestHalfClose(t *testing.T) {
	client, accept := pair(t, settings(t))
	say(t, client, "GET /version HTTP/1.0\r\n\r\n")
	_ = client.CloseWrite()
	engine := accept()
	expect(t, engine, "GET /version HTTP/1.1\r\nHost: docker\r\n\r\n")
	expectEnd(t, engine)
	say(t, engine, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n")
	expect(t, client, "HTTP/1.0 200 OK\r\n\r\n{}")
	expectEnd(t, client)

	d := &fakeDocker{}
	client = dial(t, run(t, settings(t), engineOf(t, d)))
	body := `{"Image":"reg.example:5000/a/web:1"}`
	say(t, client, fmt.Sprintf("POST /containers/create HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", len(body), body))
	_ = client.CloseWrite()
	expect(t, client, "HTTP/1.0 201 ")
	if !strings.Contains(d.created[0], shimPath) {
		t.Errorf("created %s", d.created[0])
	}
}

// TestFlush checks that every chunk arrives before the next one is written, in both directions.
func TestFlush(t *testing.T) {
	client, accept := pair(t, settings(t))
	const request = "POST /build HTTP/1.1\r\nHost: d\r\nTransfer-Encoding: chunked\r\n\r\n"
	say(t, client, request)
	engine := accept()
	expect(t, engine, request)
	say(t, engine, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n") // before the request ends
	expect(t, client, "HTTP/1.1 200 OK\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n")
	for _, chunk := range []string{"1\r\nx\r\n", "10\r\n0123456789abcdef\r\n", "0\r\n\r\n"} {
		say(t, client, chunk)
		expect(t, engine, chunk)
		say(t, engine, chunk)
		expect(t, client, chunk)
	}
	expectEnd(t, client)
}

func TestContinue(t *testing.T) {
	client, accept := pair(t, settings(t))
	head := "POST /images/load HTTP/1.1\r\nHost: d\r\nContent-Length: 3\r\nExpect: 100-continue\r\n\r\n"
	say(t, client, head)
	engine := accept()
	expect(t, engine, head)
	say(t, engine, "HTTP/1.1 100 Continue\r\n\r\n")
	expect(t, client, "HTTP/1.1 100 Continue\r\n\r\n")
	say(t, client, "abc")
	expect(t, engine, "abc")
	say(t, engine, noContent)
	expect(t, client, noContent)
	// The proxy itself asks for a body that it rewrites.
	say(t, client, "POST /containers/create HTTP/1.1\r\nHost: d\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n")
	expect(t, client, "HTTP/1.1 100 Continue\r\n\r\n")
	say(t, client, "{}")
	engine = accept()
	expect(t, engine, "POST /containers/create HTTP/1.1\r\nHost: d\r\nContent-Length: 2\r\n\r\n{}")
	say(t, engine, noContent)
	expect(t, client, noContent)
	// The client is not asked for a body that the engine refuses.
	say(t, client, head)
	engine = accept()
	expect(t, engine, head)
	const refusal = "HTTP/1.1 417 Expectation Failed\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
	say(t, engine, refusal)
	expect(t, client, refusal)
	_ = client.CloseWrite()
	expectEnd(t, client)
}

// TestTunnel checks that raw streams pass in both directions, whichever side half-closes first.
func TestTunnel(t *testing.T) {
	const (
		upgrade  = "Connection: Upgrade\r\nUpgrade: tcp\r\n"
		upgraded = "HTTP/1.1 101 UPGRADED\r\n" + upgrade + "\r\n"
		raw      = "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
	)
	for name, m := range map[string]struct{ target, connection, fields, body, response string }{
		"old attach": {"POST /v1.18/containers/x/attach?stream=1", "", "Content-Type: text/plain\r\n", "", raw},
		"old exec":   {"POST /exec/x/start", "", "Transfer-Encoding: chunked\r\n", "2\r\n{}\r\n", raw},
		"podman":     {"POST /v4.0.0/libpod/containers/x/attach", "", "", "", raw},
		"upgrade":    {"POST /v1.41/containers/x/attach?stream=1", "Connection: Upgrade\r\n", "Upgrade: tcp\r\n", "", upgraded},
		"exec":       {"POST /v1.41/exec/x/start", "Connection: Upgrade\r\n", "Content-Length: 2\r\nUpgrade: tcp\r\n", "{}", upgraded},
		"websocket":  {"GET /containers/x/attach/ws", "Connection: Upgrade\r\n", "Sec-Websocket-Key: a\r\nUpgrade: websocket\r\n", "", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n"},
		"session":    {"POST /session", "Connection: Upgrade\r\n", "Upgrade: h2c\r\n", "", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: h2c\r\n\r\n"},
	} {
		for _, clientFirst := range []bool{true, false} {
			t.Run(fmt.Sprint(name, clientFirst), func(t *testing.T) {
				client, accept := pair(t, settings(t))
				first, rest := m.target+" HTTP/1.1\r\nHost: d\r\n"+m.connection, m.fields+"\r\n"+m.body+"sent before the response"
				say(t, client, first+rest)
				engine := accept()
				expect(t, engine, first+"Connection: close\r\n"+rest)
				say(t, engine, m.response+"early")
				expect(t, client, m.response+"early")
				for range 3 {
					say(t, client, "\x00\x01POST /x\r\n\r\n")
					expect(t, engine, "\x00\x01POST /x\r\n\r\n")
					say(t, engine, "\x02out")
					expect(t, client, "\x02out")
				}
				one, two := client, engine
				if !clientFirst {
					one, two = engine, client
				}
				say(t, one, "last")
				_ = one.CloseWrite()
				expect(t, two, "last")
				expectEnd(t, two)
				say(t, two, "after")
				_ = two.CloseWrite()
				expect(t, one, "after")
				expectEnd(t, one)
			})
		}
	}
}

// TestTunnelRefused checks that no request bypasses the proxy on a connection that did not become a stream.
func TestTunnelRefused(t *testing.T) {
	d := &fakeDocker{}
	client := dial(t, run(t, settings(t), engineOf(t, d)))
	say(t, client, "POST /containers/none/attach HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"+
		"POST /containers/create HTTP/1.1\r\nHost: d\r\nContent-Length: 2\r\n\r\n{}")
	got, _ := io.ReadAll(client)
	if !strings.HasPrefix(string(got), "HTTP/1.1 404 ") || !strings.Contains(string(got), "Connection: close") || len(d.created) > 0 {
		t.Errorf("got %q, created %q", got, d.created)
	}
}

// TestLarge streams large bodies in both directions at once.
func TestLarge(t *testing.T) {
	const size = 64 << 20
	socket := run(t, settings(t), engineOf(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).EnableFullDuplex()
		_, _ = io.Copy(w, r.Body)
	})))
	for _, chunks := range []bool{true, false} {
		body := io.LimitReader(endless{}, size)
		req, _ := http.NewRequest(http.MethodPost, "http://docker/images/load", body)
		if !chunks {
			req.ContentLength = size
		}
		resp, err := clientOf(socket).Do(req)
		if err != nil {
			t.Fatal(err)
		}
		n, err := io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if n != size || err != nil {
			t.Errorf("chunks %v: %d bytes came back, %v", chunks, n, err)
		}
	}
}

type endless struct{}

func (endless) Read(b []byte) (int, error) { return len(b), nil }

func clientOf(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", socket)
	}}}
}

// TestEarly checks that a response reaches a client that is still sending its request.
func TestEarly(t *testing.T) {
	client, accept := pair(t, settings(t))
	head := "POST /images/load HTTP/1.1\r\nHost: d\r\nContent-Length: 100000000\r\n\r\n"
	say(t, client, head)
	engine := accept()
	expect(t, engine, head)
	refusal := "HTTP/1.1 500 Internal Server Error\r\nConnection: close\r\nContent-Length: 4\r\n\r\nfull"
	say(t, engine, refusal)
	engine.Close()
	go func() { _, _ = io.Copy(client, io.LimitReader(endless{}, 1<<20)) }()
	expect(t, client, refusal)
}

func TestClientGoes(t *testing.T) {
	client, accept := pair(t, settings(t))
	say(t, client, "GET /events HTTP/1.1\r\nHost: d\r\n\r\n")
	engine := accept()
	expect(t, engine, "GET /events HTTP/1.1\r\nHost: d\r\n\r\n")
	say(t, engine, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
	expect(t, client, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
	client.Close()
	expectEnd(t, engine)
}

// TestEngineReturns checks that a client's connection outlives the engine's.
func TestEngineReturns(t *testing.T) {
	client, accept := pair(t, settings(t))
	for range 3 {
		say(t, client, "GET /x HTTP/1.1\r\nHost: d\r\n\r\n")
		engine := accept()
		expect(t, engine, "GET /x HTTP/1.1\r\nHost: d\r\n\r\n")
		say(t, engine, "HTTP/1.1 204 No Content\r\n\r\n")
		expect(t, client, "HTTP/1.1 204 No Content\r\n\r\n")
		engine.Close()
	}
}

func TestEngineAbsent(t *testing.T) {
	l := listen(t)
	socket := run(t, settings(t), l)
	l.Close()
	for target, want := range map[string]string{
		"http://docker/v1.41/info": `{"message":"Could not connect to target: dial unix`, "http://docker/v1.18/info": `Could not connect to target: dial unix`,
	} {
		resp, err := clientOf(socket).Get(target)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != 500 || !strings.HasPrefix(string(body), want) {
			t.Errorf("%s: %d %s", target, resp.StatusCode, body)
		}
	}
}

func TestMalformed(t *testing.T) {
	const post = "POST /x HTTP/1.1\r\nHost: d\r\n"
	for request, status := range map[string]string{
		"hello\r\n\r\n": "400", "\r\n": "400", "GET / HTTP/2.0\r\n\r\n": "505", "GET / HTTP/1.1\r\n\r\n": "400",
		post + "Content-Length: -1\r\n\r\n":                                                       "400",
		post + "Content-Length: 1\r\nContent-Length: 2\r\n\r\n":                                   "400",
		post + "Transfer-Encoding: gzip\r\n\r\n":                                                  "501",
		post + "X: " + strings.Repeat("x", 2*http.DefaultMaxHeaderBytes) + "\r\n\r\n":             "431",
		"POST /containers/create HTTP/1.1\r\nHost: d\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n": "400",
	} {
		client, _ := pair(t, settings(t))
		go func() { _, _ = io.WriteString(client, request) }()
		expect(t, client, "HTTP/1.1 "+status)
	}
	client, _ := pair(t, settings(t))
	say(t, client, fmt.Sprintf("POST /containers/create HTTP/1.1\r\nHost: d\r\nContent-Length: %d\r\n\r\n", maxRequest+1))
	go func() { _, _ = io.Copy(client, io.LimitReader(endless{}, maxRequest+1)) }()
	expect(t, client, "HTTP/1.1 413 Request Entity Too Large\r\n")
}

// FuzzFirstHeader checks that readFirstHeader loses no byte and changes nothing but a Host line.
func FuzzFirstHeader(f *testing.F) {
	for _, seed := range []string{"GET / HTTP/1.1\r\nA: b\r\n\r\nbody", "GET / HTTP/1.1\nhost: /a\n\nHost: /b\n", prefaceHead + prefaceRest, "x"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		near, far := net.Pipe()
		go func() {
			_, _ = io.WriteString(far, text)
			far.Close()
		}()
		read, _ := readFirstHeader(near)
		rest, _ := io.ReadAll(near)
		got := read + string(rest)
		if got != text && (!strings.Contains(strings.ToLower(text), "host:") || !strings.Contains(got, "Host: docker\r\n")) {
			t.Fatalf("%q became %q", text, got)
		}
	})
}
