package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/http/httpguts"
)

const (
	handshakeTimeout = 10 * time.Second
	headerTimeout    = 5 * time.Minute        // for reading a request's header, as in Docker's server
	lingerTime       = 500 * time.Millisecond // for a client to read a refusal before its connection is closed
)

// A client that knows that the server speaks HTTP/2 begins with this preface (RFC 9113, section 3.4).
const (
	prefaceHead = "PRI * HTTP/2.0\r\n\r\n" // looks like an HTTP/1 request
	prefaceRest = "SM\r\n\r\n"
	noSettings  = "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // an empty SETTINGS frame; the fourth byte is the type
)

// serve serves one client connection and returns when all of its requests are done.
//
// Each connection has its own http.Server, because the first request must be inspected before net/http reads it: see
// readFirstHeader and acceptHTTP2.
func (p *Proxy) serve(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if c, ok := conn.(*tls.Conn); ok {
		limited, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		if err := c.HandshakeContext(limited); err != nil {
			p.cfg.Log.Debug("a client's TLS handshake failed", "client", conn.RemoteAddr(), "err", err)
			return
		}
	}
	read, err := readFirstHeader(conn)
	if err != nil {
		return
	}
	s := &session{Proxy: p, ctx: ctx}
	server := &http.Server{
		Handler: s, BaseContext: func(net.Listener) context.Context { return ctx },
		ErrorLog: slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelWarn),
	}
	if _, clear := conn.(*net.TCPConn); clear && p.cfg.Refuse != nil {
		server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !p.cfg.Refuse(w, r) {
				s.ServeHTTP(w, r)
			}
		})
	}
	switch {
	case !strings.HasPrefix(read, prefaceHead):
		server.ReadHeaderTimeout = headerTimeout
	case p.acceptHTTP2(ctx, conn):
		// Clients do not share a connection to the engine: a stalled upload would use up the flow control window of all.
		server.Protocols = onlyHTTP2()
		s.http2 = &http.Transport{
			Protocols: onlyHTTP2(), DisableCompression: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return p.engine.connect(ctx) },
		}
	default:
		return
	}
	// Serve fails when the connection is closed, since the listener has no other.
	_ = server.Serve(&clientConn{Conn: conn, r: io.MultiReader(strings.NewReader(read), conn), closed: make(chan struct{})})
	cancel()
	s.wait()
}

// readFirstHeader reads at least the header of the first request and returns all bytes that it read.
//
// It replaces a Host that net/http would refuse, here and in the engine: old versions of docker send the path of the socket.
// Later requests cannot be corrected, so such a client gets one request per connection.
func readFirstHeader(conn net.Conn) (string, error) {
	r := bufio.NewReader(io.LimitReader(conn, http.DefaultMaxHeaderBytes))
	if _, err := r.Peek(1); err != nil { // an idle client has no time limit
		return "", err
	}
	_ = conn.SetReadDeadline(time.Now().Add(headerTimeout))
	defer conn.SetReadDeadline(time.Time{})
	var read strings.Builder
	for {
		line, err := r.ReadString('\n')
		if err != nil && !errors.Is(err, io.EOF) { // the server reports a header that is cut short or too long
			return "", err
		}
		name, value, _ := strings.Cut(line, ":")
		if strings.EqualFold(name, "Host") && !httpguts.ValidHostHeader(strings.TrimSpace(value)) {
			line = "Host: docker\r\nConnection: close\r\n"
		}
		read.WriteString(line)
		if strings.TrimRight(line, "\r\n") == "" {
			rest, _ := r.Peek(r.Buffered())
			return read.String() + string(rest), nil
		}
	}
}

// acceptHTTP2 reports whether the engine speaks HTTP/2. If it does not, the client gets the engine's own refusal.
func (p *Proxy) acceptHTTP2(ctx context.Context, client net.Conn) bool {
	refusal, err := p.engine.probeHTTP2(ctx)
	switch {
	case err != nil:
		_ = p.unreachable(call{}, err).response().Write(client)
	case refusal != nil:
		_, _ = client.Write(refusal)
	default:
		return true
	}
	// Closing a socket with unread bytes resets the connection, and the client may lose the refusal.
	closeWrite(client)
	_ = client.SetReadDeadline(time.Now().Add(lingerTime))
	_, _ = io.Copy(io.Discard, client)
	return false
}

// HTTP2 reports whether the engine speaks HTTP/2.
func (p *Proxy) HTTP2(ctx context.Context) bool {
	refusal, err := p.engine.probeHTTP2(ctx)
	return refusal == nil && err == nil
}

// probeHTTP2 sends the HTTP/2 preface to the engine. It returns nil if the engine accepts it, and otherwise the engine's
// response. Docker accepts it from version 29.2 on.
func (e *engine) probeHTTP2(ctx context.Context) (refusal []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	conn, err := e.connect(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := io.WriteString(conn, prefaceHead+prefaceRest+noSettings); err != nil {
		return nil, err
	}
	answer := make([]byte, len(noSettings))
	if _, err := io.ReadFull(conn, answer); err != nil {
		return nil, err
	}
	if answer[3] == noSettings[3] {
		return nil, nil
	}
	rest, _ := io.ReadAll(io.LimitReader(conn, http.DefaultMaxHeaderBytes)) // the engine may reset the connection
	return append(answer, rest...), nil
}

func onlyHTTP2() *http.Protocols {
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	return p
}

// clientConn is a connection whose first bytes are read again. It is also a listener that yields only this connection.
type clientConn struct {
	net.Conn
	r        io.Reader
	accepted bool
	once     sync.Once
	closed   chan struct{}
}

func (c *clientConn) Read(b []byte) (int, error) { return c.r.Read(b) }

func (c *clientConn) CloseWrite() error {
	closeWrite(c.Conn)
	return nil
}

func (c *clientConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func (c *clientConn) Addr() net.Addr { return c.LocalAddr() }

// Accept returns the connection. The second call blocks until the connection is closed.
func (c *clientConn) Accept() (net.Conn, error) {
	if c.accepted {
		<-c.closed
		return nil, net.ErrClosed
	}
	c.accepted = true
	return c, nil
}

func closeWrite(c net.Conn) {
	if w, ok := c.(interface{ CloseWrite() error }); ok {
		_ = w.CloseWrite()
	}
}
