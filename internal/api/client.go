package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"
)

const (
	connectTimeout = 3 * time.Second
	maxReply       = 256 << 20            // bytes
	notFoundText   = "404 page not found" // as net/http writes it
)

// Client calls a daemon's control socket. Most methods return the daemon's response text. They fail with ErrNotRunning if no daemon
// listens, with ErrStalled if it does not run, with a *StatusError if it refuses the request, and with other errors if the transport fails.
type Client struct {
	// Warn, if not nil, is called with each warning that accompanies a response.
	Warn func(text string)

	http                    *http.Client
	lookAfter, silenceLimit time.Duration
}

// NewClient returns a client for the socket at path. Each call opens a new connection.
func NewClient(path string) *Client {
	dialer := &net.Dialer{Timeout: connectTimeout}
	return &Client{lookAfter: lookAfter, silenceLimit: silenceLimit, http: &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dialer.DialContext(ctx, "unix", path)
		},
	}}}
}

// Connect adds targets for the daemon to dial, or replaces the list.
func (c *Client) Connect(ctx context.Context, targets []string, replace bool) error {
	form := url.Values{"peer": targets}
	if replace {
		form.Set("replace", "true")
	}
	return errorOf(c.post(ctx, "/connect", form))
}

// Forget removes targets.
func (c *Client) Forget(ctx context.Context, targets []string) error {
	return errorOf(c.post(ctx, "/forget", url.Values{"peer": targets}))
}

// Status fetches the output of `weave status SUB`. sub may be empty.
func (c *Client) Status(ctx context.Context, sub string) (string, error) {
	path := "/status"
	if sub != "" {
		path += "/" + url.PathEscape(sub)
	}
	return c.get(ctx, path)
}

// Report fetches the report as JSON.
func (c *Client) Report(ctx context.Context) (string, error) {
	return c.send(ctx, http.MethodGet, "/report", http.Header{"Accept": {typeJSON}}, nil)
}

// Format executes a template on the daemon's report.
func (c *Client) Format(ctx context.Context, format string) (string, error) {
	return c.do(ctx, http.MethodGet, "/report", url.Values{"format": {format}})
}

// AttachWith attaches a namespace. form holds the parameters that parseAttach reads.
func (c *Client) AttachWith(ctx context.Context, form url.Values) (string, error) {
	return c.post(ctx, "/attach", form)
}

// Detach removes addresses from a namespace. The interface is removed with the last one.
func (c *Client) Detach(ctx context.Context, target string, addrs []string) (string, error) {
	return c.do(ctx, http.MethodDelete, "/attach", url.Values{"target": {target}, "addr": addrs})
}

// Containers fetches the output of `weave ps`. If byName is set, it includes the containers' names.
func (c *Client) Containers(ctx context.Context, names []string, byName bool) (string, error) {
	query := url.Values{"name": names}
	if byName {
		query.Set("show", "names")
	}
	return c.do(ctx, http.MethodGet, "/ps", query)
}

// Version fetches the daemon's version.
func (c *Client) Version(ctx context.Context) (string, error) {
	text, err := c.get(ctx, "/version")
	return strings.TrimSpace(text), err
}

// Instance fetches the ID of the running daemon.
func (c *Client) Instance(ctx context.Context) (string, error) {
	text, err := c.get(ctx, "/instance")
	return strings.TrimSpace(text), err
}

// AddPassword adds a password to those that the daemon accepts.
func (c *Client) AddPassword(ctx context.Context, password string) error {
	return errorOf(c.post(ctx, "/password/add", url.Values{"password": {password}}))
}

// RetirePassword removes an accepted password, given as itself or by its ID.
func (c *Client) RetirePassword(ctx context.Context, which string) error {
	return errorOf(c.post(ctx, "/password/retire", url.Values{"password": {which}}))
}

// FollowPasswords calls Secrets.FollowPasswords and returns the peers that it waits for, one per line.
func (c *Client) FollowPasswords(ctx context.Context, list []string, only bool) (waiting string, err error) {
	form := url.Values{"password": list}
	if only {
		form.Set("only", "true")
	}
	return c.post(ctx, "/password/follow", form)
}

// LaunchWarnings passes the daemon's warnings about its launch to c.Warn. See Secrets.LaunchWarnings.
func (c *Client) LaunchWarnings(ctx context.Context) error {
	return errorOf(c.get(ctx, "/password/refusals"))
}

// Passwords fetches the output of `weave password list`.
func (c *Client) Passwords(ctx context.Context) (string, error) {
	return c.get(ctx, "/password")
}

// Stop asks the daemon to exit. It does not wait for that.
func (c *Client) Stop(ctx context.Context) error {
	return errorOf(c.post(ctx, "/stop", nil))
}

// HandOver gives this peer's address space to another peer, before a reset.
func (c *Client) HandOver(ctx context.Context) error {
	return errorOf(c.do(ctx, http.MethodDelete, "/peer", nil))
}

// Prime waits until the peers have divided the address range.
func (c *Client) Prime(ctx context.Context) error {
	return errorOf(c.get(ctx, "/ring"))
}

// RemovePeer takes over the address space of a dead peer.
func (c *Client) RemovePeer(ctx context.Context, peer string) (string, error) {
	return c.do(ctx, http.MethodDelete, "/peer/"+url.PathEscape(peer), nil)
}

// Repair resolves address conflicts.
func (c *Client) Repair(ctx context.Context) (string, error) {
	return c.post(ctx, "/ipinfo/repair", nil)
}

// Check fetches the output of `weave ipam check`.
func (c *Client) Check(ctx context.Context) (string, error) {
	return c.get(ctx, "/status/ipam/check")
}

// Waiting fetches the reasons why address requests are waiting, one per line.
func (c *Client) Waiting(ctx context.Context) (string, error) {
	return c.get(ctx, "/ipinfo/waiting")
}

// Reset makes the daemon remove all of weave's interfaces, rules and files, and exit.
func (c *Client) Reset(ctx context.Context) error {
	return errorOf(c.post(ctx, "/reset", nil))
}

// Backup writes a copy of the daemon's state.
func (c *Client) Backup(ctx context.Context, w io.Writer) error {
	body, err := c.open(ctx, http.MethodGet, "/backup", nil, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	if _, err := io.Copy(w, body); err != nil {
		return fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return nil
}

// Restart restarts the daemon with a restored state.
func (c *Client) Restart(ctx context.Context) error {
	return errorOf(c.post(ctx, "/restart", nil))
}

// Hook passes an OCI hook's input to the daemon.
func (c *Client) Hook(ctx context.Context, hook HookRequest) (HookReply, error) {
	return decode[HookReply](c.sendJSON(ctx, "/hook", hook))
}

// Remembered fetches the daemon's record of a container.
func (c *Client) Remembered(ctx context.Context, id string) (HookMemory, error) {
	return decode[HookMemory](c.get(ctx, "/hook/"+url.PathEscape(id)))
}

// HookFailed writes a hook's error, which the engine would not show, to the daemon's log.
func (c *Client) HookFailed(ctx context.Context, trouble HookTrouble) error {
	return errorOf(c.sendJSON(ctx, "/hook/trouble", trouble))
}

// errorOf discards the text of a response.
func errorOf(_ string, err error) error { return err }

// decode parses the text of a response as JSON.
func decode[T any](text string, err error) (out T, _ error) {
	if err != nil {
		return out, err
	}
	if err := json.Unmarshal([]byte(text), &out); err != nil {
		return out, fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return out, nil
}

func (c *Client) get(ctx context.Context, path string) (string, error) {
	return c.do(ctx, http.MethodGet, path, nil)
}

// do sends a request with its parameters in the URL.
func (c *Client) do(ctx context.Context, method, path string, query url.Values) (string, error) {
	if len(query) > 0 {
		path += "?" + query.Encode()
	}
	return c.send(ctx, method, path, nil, nil)
}

// post sends a form in the request body, which can hold long texts.
func (c *Client) post(ctx context.Context, path string, form url.Values) (string, error) {
	return c.submit(ctx, http.MethodPost, path, form)
}

// submit is like post, with any method.
func (c *Client) submit(ctx context.Context, method, path string, form url.Values) (string, error) {
	return c.send(ctx, method, path, http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}, strings.NewReader(form.Encode()))
}

func (c *Client) sendJSON(ctx context.Context, path string, value any) (string, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return "", fmt.Errorf("api: %w", err)
	}
	return c.send(ctx, http.MethodPost, path, http.Header{"Content-Type": {typeJSON}}, bytes.NewReader(body))
}

// send sends a request and returns the text of a successful response.
func (c *Client) send(ctx context.Context, method, path string, header http.Header, content io.Reader) (string, error) {
	body, err := c.open(ctx, method, path, header, content)
	if err != nil {
		return "", err
	}
	return readBody(body)
}

// readBody reads and closes the body of a response.
func readBody(body io.ReadCloser) (string, error) {
	defer body.Close()
	text, err := io.ReadAll(io.LimitReader(body, maxReply))
	if err != nil {
		return "", fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return string(text), nil
}

// open sends a request and returns the body of a successful response.
func (c *Client) open(ctx context.Context, method, path string, header http.Header, content io.Reader) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://weave"+path, content)
	if err != nil {
		return nil, fmt.Errorf("api: %w", err)
	}
	maps.Copy(req.Header, header)
	resp, err := c.roundTrip(req)
	switch {
	case errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.ECONNREFUSED):
		return nil, ErrNotRunning
	case errors.Is(err, syscall.EACCES):
		return nil, fmt.Errorf("weave serves only the user who launched it, and root (%w)", os.ErrPermission)
	case err != nil:
		return nil, err
	}
	if c.Warn != nil {
		for _, text := range resp.Header.Values(warningHeader) {
			c.Warn(text)
		}
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, nil
	}
	text, err := readBody(resp.Body)
	if err != nil {
		return nil, err
	}
	return nil, statusError(req, resp.StatusCode, text)
}

// statusError returns the error for a response that is not a success. It replaces the text with which http.ServeMux rejects an
// unknown route by the cause and the remedy.
func statusError(req *http.Request, code int, body string) *StatusError {
	text := strings.TrimSuffix(body, "\n")
	if code == http.StatusNotFound && text == notFoundText || code == http.StatusMethodNotAllowed && text == http.StatusText(code) {
		return &StatusError{Code: code, Text: whyNoRoute(req.URL.Path), NoRoute: true}
	}
	return &StatusError{Code: code, Text: text}
}

// whyNoRoute explains why a daemon does not serve a path. Every release serves addresses and names unless launch turned them off.
func whyNoRoute(path string) string {
	if strings.HasSuffix(path, "/") {
		return "an argument is empty"
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch first {
	case "ip", "ipinfo", "ring", "peer":
		return `weave was launched with --ipalloc-range "": addresses are not allocated here`
	case "name", "domain":
		return "weave was launched with --no-dns: names are not served here"
	}
	return "the running daemon is older than this program and does not support the request, so nothing was done.\n" +
		"Restart it, then try again: 'systemctl restart weave', or 'weave stop' and 'weave launch --resume'."
}
