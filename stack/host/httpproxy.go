package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
)

// httpTarget returns a request's destination. CONNECT names a host and port (RFC 9110 section 9.3.6); other methods have an absolute
// http:// URL (RFC 9112 section 3.2.2).
func httpTarget(r *http.Request) (host string, port uint16, err error) {
	target := r.Host
	if r.Method != http.MethodConnect {
		if r.URL.Scheme != "http" || r.URL.Host == "" {
			return "", 0, errors.New("this is a proxy: send CONNECT, or a whole http:// URL")
		}
		target = r.URL.Host
		if r.URL.Port() == "" {
			target = net.JoinHostPort(r.URL.Hostname(), "80")
		}
	}
	host, service, err := net.SplitHostPort(target)
	n, numErr := strconv.ParseUint(service, 10, 16)
	if err != nil || numErr != nil || n == 0 || host == "" {
		return "", 0, fmt.Errorf("%q is not host:port", target)
	}
	return host, uint16(n), nil
}

// serveHTTP serves one proxy request.
func (p *Proxy) serveHTTP(ctx context.Context, b *buffered) {
	r, err := http.ReadRequest(b.r)
	if err != nil {
		if !errors.Is(err, io.EOF) {
			refuseHTTP(b, http.StatusBadRequest, "the request is malformed")
		}
		return
	}
	host, port, err := httpTarget(r)
	if err != nil {
		refuseHTTP(b, http.StatusBadRequest, err.Error())
		return
	}
	out, err := p.dial(ctx, host, port)
	if err != nil {
		refuseHTTP(b, httpCode(err), err.Error())
		return
	}
	if r.Method != http.MethodConnect {
		forwardHTTP(ctx, b, r, out)
		return
	}
	if _, err := io.WriteString(b, "HTTP/1.1 200 Connection established\r\n\r\n"); err != nil {
		abort(out)
		return
	}
	b.connected()
	splice(ctx, b, out)
}

// forwardHTTP forwards a plain HTTP request and its response.
func forwardHTTP(ctx context.Context, b *buffered, r *http.Request, out stream) {
	stop := context.AfterFunc(ctx, func() { abort(out) })
	defer stop()
	defer out.Close()
	b.connected()
	for _, name := range hopByHop(r.Header) {
		r.Header.Del(name)
	}
	r.Close = true // one request per connection, so EOF ends the response
	sent := make(chan struct{})
	go func() { // concurrently, since the response may start before the body is sent
		defer close(sent)
		if r.Write(out) != nil {
			abort(out)
		}
	}()
	_, err := io.Copy(struct{ io.Writer }{b}, struct{ io.Reader }{out})
	if err != nil {
		abort(b)
	} else {
		_ = b.CloseWrite()
	}
	abort(out) // the server has answered and needs no more of the body
	b.Close()
	<-sent
}

// hopByHop returns the names of the headers that a proxy must not forward (RFC 9110 section 7.6.1).
func hopByHop(h http.Header) []string {
	names := []string{"Connection", "Proxy-Connection", "Proxy-Authorization", "Keep-Alive", "Te", "Upgrade"}
	for _, v := range h.Values("Connection") {
		for name := range strings.SplitSeq(v, ",") {
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names
}

func httpCode(err error) int {
	switch {
	case errors.Is(err, ErrForbidden):
		return http.StatusForbidden
	case errors.Is(err, errNoName):
		return http.StatusNotFound
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT):
		return http.StatusGatewayTimeout
	}
	return http.StatusBadGateway
}

// refuseHTTP writes an error response.
func refuseHTTP(w io.Writer, code int, why string) {
	why = "weave proxy: " + why + "\n"
	_, _ = fmt.Fprintf(w, "HTTP/1.1 %d %s\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s",
		code, http.StatusText(code), len(why), why)
}
