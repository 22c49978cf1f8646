package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/wire"
)

const (
	connectTimeout = 3 * time.Second
	maxReply       = 256 << 20 // bytes
)

// Client is the way to one daemon. A call fails with ErrNotRunning if no daemon listens, with ErrStalled if it does not run, with an
// *api.Error if it refuses the request, and with other errors if the transport fails.
type Client struct {
	// Warn, if not nil, is called with each warning that accompanies a response.
	Warn func(text string)

	path                    string
	http                    *http.Client
	lookAfter, silenceLimit time.Duration
}

// New returns a client for the socket at path. Each call opens a new connection.
func New(path string) *Client {
	dialer := &net.Dialer{Timeout: connectTimeout}
	return &Client{path: path, lookAfter: lookAfter, silenceLimit: silenceLimit, http: &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", path)
		},
	}}}
}

// readBody reads and closes the body of a response.
func readBody(body io.ReadCloser) (string, error) {
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, maxReply))
	if err != nil {
		return "", fmt.Errorf("read the daemon's answer: %w", err)
	}
	return string(text), nil
}

// whyNoRoute explains why a daemon does not serve a path. A daemon serves addresses and names unless launch turned them off.
func whyNoRoute(path string) string {
	if strings.HasSuffix(path, "/") {
		return "an argument is empty"
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch first {
	case "ip", "ipinfo", "ring", "peer":
		return api.NoAllocator
	case "name", "domain":
		return api.NoNames
	}
	return olderText
}

// ErrNotRunning is the error of a call when nothing listens on the socket.
var ErrNotRunning = errors.New("weave is not running")

// Call performs an operation and returns its reply.
func Call[Q, R any](ctx context.Context, c *Client, op api.Op[Q, R], request Q) (reply R, err error) {
	resp, err := c.open(ctx, op.Route, request, wire.TypeReply, wire.TypeJSON)
	if err != nil {
		return reply, err
	}
	text, err := readBody(resp.Body)
	switch {
	case err != nil:
		return reply, err
	case resp.Header.Get("Content-Type") != wire.TypeJSON: // an error of api.KindCancelled has the status of a success
		return reply, wire.ToError(resp.StatusCode, strings.TrimSuffix(text, "\n"))
	}
	if err := json.Unmarshal([]byte(text), &reply); err != nil {
		return reply, fmt.Errorf("read the daemon's answer: %w", err)
	}
	return reply, nil
}

// Get is like Call for an operation without a request.
func Get[R any](ctx context.Context, c *Client, op api.Op[api.None, R]) (R, error) {
	return Call(ctx, c, op, api.None{})
}

// Do is like Call, but discards the reply.
func Do[Q, R any](ctx context.Context, c *Client, op api.Op[Q, R], request Q) error {
	_, err := Text(ctx, c, op, request)
	return err
}

// Text performs an operation and returns the text that its route answers with.
func Text[Q, R any](ctx context.Context, c *Client, op api.Op[Q, R], request Q) (string, error) {
	return c.text(ctx, op.Route, request)
}

// JoinEndpoint calls api.JoinEndpoint. If ctx has a deadline, the daemon gives up before it, so that its reason arrives.
func (c *Client) JoinEndpoint(ctx context.Context, req api.EndpointRequest) (api.Endpoint, error) {
	if end, ok := ctx.Deadline(); ok {
		req.Wait = time.Until(end) * 4 / 5
	}
	return Call(ctx, c, api.JoinEndpoint, req)
}

// Version returns the daemon's version. It reads the text, which even a daemon before api.OldestVersion answers with.
func (c *Client) Version(ctx context.Context) (string, error) {
	text, err := Text(ctx, c, api.GetVersion, api.None{})
	return strings.TrimSpace(text), err
}

// ReportJSON returns the report as the daemon formats it, with any fields that this program does not know.
func (c *Client) ReportJSON(ctx context.Context) (string, error) {
	return c.text(ctx, api.GetReport.Route, api.None{}, wire.TypeJSON)
}

// FormatReport lets the daemon execute a template on its report.
func (c *Client) FormatReport(ctx context.Context, template string) (string, error) {
	return c.text(ctx, api.GetReport.Route, struct {
		Format *string `form:"format"`
	}{&template})
}

func (c *Client) text(ctx context.Context, route string, request any, accept ...string) (string, error) {
	resp, err := c.open(ctx, route, request, accept...)
	if err != nil {
		return "", err
	}
	return readBody(resp.Body)
}

// open sends a request and returns a successful response. The caller closes its body.
func (c *Client) open(ctx context.Context, route string, request any, accept ...string) (*http.Response, error) {
	req, err := wire.NewRequest(ctx, route, request)
	if err != nil {
		return nil, err
	}
	req.Header["Accept"] = accept
	resp, err := c.roundTrip(req)
	if err != nil {
		return nil, explain(err)
	}
	for _, text := range resp.Header.Values(wire.HeaderWarning) {
		c.warn(text)
	}
	if resp.StatusCode/100 != 2 {
		return nil, refusal(resp)
	}
	return resp, nil
}

func (c *Client) warn(text string) {
	if c.Warn != nil {
		c.Warn(text)
	}
}

// explain replaces the errors of connecting that have a known cause.
func explain(err error) error {
	switch {
	case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ECONNREFUSED):
		return ErrNotRunning
	case errors.Is(err, syscall.ECONNRESET):
		return fmt.Errorf("the daemon ended before it answered; try again, and see 'weave log' (%w)", syscall.ECONNRESET)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("the daemon ended before it answered; try again, and see 'weave log' (%w)", io.EOF)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("weave serves only the user who launched it, and root (%w)", os.ErrPermission)
	}
	return err
}

// refusal returns the error of a response that is no success, and closes its body.
func refusal(resp *http.Response) error {
	text, err := readBody(resp.Body)
	if err != nil {
		return err
	}
	e := wire.ToError(resp.StatusCode, strings.TrimSuffix(text, "\n"))
	if e.Kind == api.KindUnsupported {
		e.Text = whyNoRoute(resp.Request.URL.Path)
	}
	return e
}

const olderText = "the running daemon is older than this program and does not support the request, so nothing was done.\n" +
	"Restart it with 'weave restart', then try again."
