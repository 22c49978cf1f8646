package proxy

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"strconv"
	"sync"
	"sync/atomic"
)

// session handles the requests of one client connection.
type session struct {
	*Proxy
	ctx     context.Context   // ends with the connection, but not when the client only half-closes it
	http2   http.RoundTripper // nil if the client speaks HTTP/1
	running sync.RWMutex      // read-locked by each handler; the HTTP/2 server does not wait for its handlers
	uploads sync.WaitGroup
}

// wait waits for the running handlers and keeps others from starting.
func (s *session) wait() {
	s.running.Lock()
	s.uploads.Wait()
}

func (s *session) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.running.TryRLock() {
		return
	}
	defer s.running.RUnlock()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	x := &exchange{session: s, ctx: ctx, w: w, r: r.Clone(r.Context()), call: callOf(r.Method, r.RequestURI)}
	x.r.Trailer = r.Trailer // the server fills this map at the end of the body
	// An upgrade of the API connection to HTTP/2 (RFC 7540, section 3.2) is ignored, as by Docker: a tunnel would hide the
	// requests that follow. BuildKit asks for "h2c" without HTTP2-Settings, and then speaks only gRPC.
	upgrade := r.Header.Get("Upgrade") != "" && r.Header.Values("HTTP2-Settings") == nil
	if s.http2 == nil && (x.call.kind == stream || x.call.kind == other && upgrade) {
		x.tunnel()
	} else if instead := x.rewriteRequest(); instead != nil {
		instead.send(w)
	} else {
		x.relay()
	}
}

// exchange is one request and its response.
type exchange struct {
	*session
	ctx      context.Context // ends when the handler returns; r.Context() ends as soon as the client stops sending
	w        http.ResponseWriter
	r        *http.Request
	call     call
	warnings []string // added to the response to a create
}

// tunnel sends the request's header to the engine and then copies raw bytes both ways until both directions have ended.
//
// ReverseProxy cannot do this. It drops bytes that the client sent before the response, and it does not know Docker's
// "200 OK" that turns the connection into a raw stream.
func (x *exchange) tunnel() {
	engine, err := x.engine.connect(x.ctx)
	if err != nil {
		x.unreachable(x.call, err).send(x.w)
		return
	}
	client, buffered, err := http.NewResponseController(x.w).Hijack()
	if err != nil {
		return
	}
	defer client.Close()
	// If the engine gives an ordinary response, no further request may follow on this connection and bypass the proxy.
	x.r.Header.Add("Connection", "close")
	x.r.Header["Transfer-Encoding"] = x.r.TransferEncoding
	head := bytes.NewBufferString(fmt.Sprintf("%s %s %s\r\nHost: %s\r\n", x.r.Method, x.r.RequestURI, x.r.Proto, x.r.Host))
	_ = x.r.Header.Write(head)
	head.WriteString("\r\n")
	var upload sync.WaitGroup
	defer upload.Wait()
	upload.Go(func() {
		_, _ = io.Copy(engine, io.MultiReader(head, buffered))
		closeWrite(engine)
	})
	if _, err := io.Copy(client, engine); err != nil {
		_, _ = client.Close(), engine.Close()
	}
	closeWrite(client)
}

// rewriteRequest replaces the body of the calls that the proxy changes. If it returns a reply, the engine is not asked.
func (x *exchange) rewriteRequest() (instead *reply) {
	kind := x.call.kind
	changesBody := kind == create || kind == newNetwork || kind == exec || kind == start && x.call.before(1, 24)
	if kind != commit && (!changesBody || x.r.ContentLength == 0) { // only a commit may get a body that it did not have
		return nil
	}
	body, err := io.ReadAll(http.MaxBytesReader(x.w, x.r.Body, maxRequest))
	if _, tooLong := errors.AsType[*http.MaxBytesError](err); tooLong {
		text := fmt.Sprintf("the body of this request is longer than the %d bytes that weave's proxy takes", maxRequest)
		return failure(x.call, http.StatusRequestEntityTooLarge, text)
	} else if err != nil {
		return failure(x.call, http.StatusBadRequest, "weave's proxy cannot read this request: "+err.Error())
	}
	switch kind {
	case create:
		body, instead = x.create(body)
	case newNetwork:
		instead = x.createNetwork(body)
	case exec:
		body = edit(body, x.exec)
	case start:
		body = edit(body, x.startOld)
	case commit:
		body = x.commit(body)
	}
	if x.r.ContentLength == 0 && len(body) > 0 {
		x.r.Header.Set(contentType, jsonType)
	}
	x.r.Header.Del("Expect")
	x.r.Body, x.r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	x.r.TransferEncoding, x.r.Trailer = nil, nil
	return instead
}

// relay passes the request to the engine and the response to the client, each part as soon as it arrives.
func (x *exchange) relay() {
	x.r.Header.Del("Upgrade")
	relay := httputil.ReverseProxy{
		Transport: x, FlushInterval: -1, ModifyResponse: x.rewriteResponse,
		ErrorLog:     slog.NewLogLogger(x.cfg.Log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { x.fail(err).send(w) },
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", "docker"
			// Restore what ReverseProxy removes.
			r.Out.URL.RawQuery, r.Out.Trailer = r.In.URL.RawQuery, r.In.Trailer
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				r.Out.Header[name] = r.In.Header[name]
			}
		},
	}
	relay.ServeHTTP(x.w, x.r)
}

// fail returns the reply for a request that got no usable response. It logs nothing if the client has gone.
func (x *exchange) fail(err error) *reply {
	if x.r.Context().Err() != nil {
		return notConnected(x.call, err)
	}
	return x.unreachable(x.call, err)
}

// rewriteResponse delays the response to a start until the container is attached, and changes the bodies of some others.
func (x *exchange) rewriteResponse(resp *http.Response) error {
	x.w.Header()["Date"], x.w.Header()[contentType] = nil, nil // keeps the server from adding its own
	var rewrite func(object) bool
	inspected := x.cfg.RewriteInspect && resp.StatusCode == http.StatusOK
	switch kind := x.call.kind; {
	case kind == start && (resp.StatusCode < 300 || resp.StatusCode == http.StatusNotModified):
		if instead := x.awaitAttach(x.r.Context(), x.call, resp.StatusCode); instead != nil {
			_ = resp.Body.Close()
			*resp = *instead.response()
		}
	case kind == create && len(x.warnings) > 0 && resp.StatusCode == http.StatusCreated:
		rewrite = x.addWarnings
	case kind == inspect && inspected:
		rewrite = x.inspect
	case kind == execInspect && inspected:
		rewrite = x.execInspect
	}
	if rewrite == nil || resp.Header.Get("Content-Encoding") != "" {
		return nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(http.MaxBytesReader(nil, resp.Body, maxInspect))
	if err != nil {
		return fmt.Errorf("read the engine's response: %w", err)
	}
	body = edit(body, rewrite)
	resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	resp.Header.Set("Content-Length", strconv.Itoa(len(body)))
	return nil
}

// RoundTrip sends an HTTP/1 request over a connection of its own, which is closed when the handler returns.
//
// It replaces http.Transport, which aborts a request when the client half-closes its connection, as nc and socat do. Here
// the engine sees the half-close and still responds. Transport can also lose a response that interrupts an upload.
func (x *exchange) RoundTrip(req *http.Request) (*http.Response, error) {
	if x.http2 != nil {
		return x.http2.RoundTrip(req)
	}
	engine, err := x.engine.connect(x.ctx)
	if err != nil {
		return nil, err
	}
	wanted, proceed := context.WithCancel(x.ctx)
	if req.Header.Get("Expect") == "" {
		proceed()
	}
	if req.Body != nil {
		body := &upload{ReadCloser: req.Body, wanted: wanted.Done()}
		req.Body = body
		defer func() {
			if !body.done.Load() { // the engine responds during the upload, which may never end
				_ = http.NewResponseController(x.w).EnableFullDuplex()
				x.w.Header().Set("Connection", "close")
			}
		}()
	}
	x.uploads.Go(func() {
		defer proceed()
		w := bufio.NewWriterSize(engine, 64<<10)
		if errors.Join(req.Write(w), w.Flush()) == nil {
			<-req.Context().Done()
		}
		closeWrite(engine)
	})
	for r := bufio.NewReader(engine); ; {
		resp, err := http.ReadResponse(r, req)
		if err != nil {
			return nil, err
		}
		if resp.StatusCode < 300 {
			proceed()
		}
		if resp.StatusCode >= 200 {
			resp.Body = io.NopCloser(resp.Body) // its Close would read an endless stream to the end
			return resp, nil
		}
	}
}

// upload is the body of a request to the engine. The server answers "Expect: 100-continue" at the first read, so Read
// blocks until the engine wants the body.
type upload struct {
	io.ReadCloser
	wanted <-chan struct{}
	done   atomic.Bool // the whole body was read
}

func (u *upload) Read(b []byte) (int, error) {
	<-u.wanted
	n, err := u.ReadCloser.Read(b)
	if errors.Is(err, io.EOF) {
		u.done.Store(true)
	}
	return n, err
}

// reply is a complete response, from the proxy or from the engine.
type reply struct {
	status int
	header http.Header // only Content-Type is passed to clients
	body   []byte
}

func (r *reply) send(w http.ResponseWriter) {
	w.Header().Set(contentType, r.header.Get(contentType))
	w.WriteHeader(r.status)
	_, _ = w.Write(r.body)
}

func (r *reply) response() *http.Response {
	return &http.Response{
		ProtoMajor: 1, ProtoMinor: 1, StatusCode: r.status, Header: http.Header{contentType: r.header[contentType]},
		Body: io.NopCloser(bytes.NewReader(r.body)), ContentLength: int64(len(r.body)),
	}
}
