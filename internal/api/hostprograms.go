package api

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"sync"
	"time"
)

// upgradeStream is the Upgrade protocol that turns a connection into a raw stream (RFC 9110, section 7.8).
const upgradeStream = "weave-stream"

// headerAddress is the response header with a stream's remote IP:PORT.
const headerAddress = "Weave-Address"

func addHostRoutes(mux router, b HostPrograms) {
	mux.Handle("POST /hostproxy", func(r *http.Request) (response, error) {
		at := r.Form.Get("at")
		if _, err := netip.ParseAddrPort(at); err != nil && at != "" {
			return response{}, BadRequest("invalid address " + strconv.Quote(at) + ", should be IP:PORT")
		}
		at, err := b.HostProxy(r.Context(), at)
		return asText(at + "\n"), err
	})
	mux.Handle("GET /ping/{host}", func(r *http.Request) (response, error) {
		addr, took, err := b.Ping(r.Context(), r.PathValue("host"))
		return asText(fmt.Sprintf("%s %.3f ms\n", addr, float64(took)/float64(time.Millisecond))), err
	})
	mux.HandleFunc("POST /dial/{host}/{port}", func(w http.ResponseWriter, r *http.Request) { serveDial(w, r, b) })
}

// serveDial upgrades the request's connection and relays it to a TCP port on the network.
func serveDial(w http.ResponseWriter, r *http.Request, b HostPrograms) {
	port, ok := parsePort(r.PathValue("port"))
	if !ok || r.Header.Get("Upgrade") != upgradeStream {
		fail(w, BadRequest("invalid port "+strconv.Quote(r.PathValue("port"))))
		return
	}
	far, err := b.Dial(r.Context(), r.PathValue("host"), port)
	if err != nil {
		fail(w, err)
		return
	}
	defer far.Close()
	w.Header().Set(headerAddress, far.RemoteAddr().String())
	w.Header().Set("Connection", "Upgrade")
	w.Header().Set("Upgrade", upgradeStream)
	w.WriteHeader(http.StatusSwitchingProtocols)
	near, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer near.Close()
	_ = near.SetDeadline(time.Time{}) // clear the request's deadlines
	var ways sync.WaitGroup
	ways.Go(func() { pipe(far, buffered.Reader) })
	pipe(near, far)
	ways.Wait()
}

// pipe copies until EOF and then closes the write side of to.
func pipe(to net.Conn, from io.Reader) {
	_, _ = io.Copy(to, from)
	if half, ok := to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// HostProxy starts the proxy for the host's programs at an address. An empty address stops it.
func (c *Client) HostProxy(ctx context.Context, at string) (string, error) {
	return c.post(ctx, "/hostproxy", url.Values{"at": {at}})
}

// Ping sends one echo request to a host on the network.
func (c *Client) Ping(ctx context.Context, host string) (string, error) {
	return c.get(ctx, "/ping/"+url.PathEscape(host))
}

// Stream is a connection to a port of a host on the network. Reads may come from a buffer.
type Stream struct {
	*net.UnixConn
	To       string // the remote IP:PORT
	buffered *bufio.Reader
}

// Read implements io.Reader.
func (s *Stream) Read(b []byte) (int, error) { return s.buffered.Read(b) }

// Dial connects to a TCP port of a host on the network, through the daemon whose socket is at path.
func Dial(ctx context.Context, path, host string, port uint16) (*Stream, error) {
	d := net.Dialer{Timeout: connectTimeout}
	conn, err := d.DialContext(ctx, "unix", path)
	if err != nil {
		return nil, ErrNotRunning
	}
	target := fmt.Sprintf("http://weave/dial/%s/%d", url.PathEscape(host), port)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, target, nil)
	if err == nil {
		req.Header.Set("Connection", "Upgrade")
		req.Header.Set("Upgrade", upgradeStream)
		err = req.Write(conn)
	}
	s := &Stream{UnixConn: conn.(*net.UnixConn), buffered: bufio.NewReader(conn)}
	var resp *http.Response
	if err == nil {
		resp, err = http.ReadResponse(s.buffered, req)
	}
	if err == nil && resp.StatusCode != http.StatusSwitchingProtocols {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, maxBody))
		err = &StatusError{Code: resp.StatusCode, Text: string(text)}
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	s.To = resp.Header.Get(headerAddress)
	return s, nil
}
