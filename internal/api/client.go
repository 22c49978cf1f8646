package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	maxReply       = 256 << 20 // bytes
)

// Client calls a daemon's control socket. Most methods return the daemon's response text. They fail with ErrNotRunning if no daemon
// listens, with a *StatusError if it refuses the request, and with other errors if the transport fails.
type Client struct {
	// Warn, if not nil, is called with each warning that accompanies a response.
	Warn func(text string)

	http *http.Client
}

// NewClient returns a client for the socket at path. Each call opens a new connection.
func NewClient(path string) *Client {
	dialer := &net.Dialer{Timeout: connectTimeout}
	return &Client{http: &http.Client{Transport: &http.Transport{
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
	_, err := c.post(ctx, "/connect", form)
	return err
}

// Forget removes targets.
func (c *Client) Forget(ctx context.Context, targets []string) error {
	_, err := c.post(ctx, "/forget", url.Values{"peer": targets})
	return err
}

// Status fetches the output of `weave status SUB`. sub may be empty.
func (c *Client) Status(ctx context.Context, sub string) (string, error) {
	path := "/status"
	if sub != "" {
		path += "/" + url.PathEscape(sub)
	}
	return c.do(ctx, http.MethodGet, path, nil, "")
}

// Report fetches the report as JSON.
func (c *Client) Report(ctx context.Context) (string, error) {
	return c.do(ctx, http.MethodGet, "/report", nil, "application/json")
}

// Format executes a template on the daemon's report.
func (c *Client) Format(ctx context.Context, format string) (string, error) {
	return c.do(ctx, http.MethodGet, "/report", url.Values{"format": {format}}, "")
}

// Attach attaches a namespace. addrs use the syntax of the command line.
func (c *Client) Attach(ctx context.Context, target string, addrs []string, noMulticastRoute bool) (string, error) {
	form := url.Values{"target": {target}, "addr": addrs}
	if noMulticastRoute {
		form.Set("no-multicast-route", "true")
	}
	return c.AttachWith(ctx, form)
}

// AttachWith is like Attach, but takes any parameters of /attach, such as name and without-dns.
func (c *Client) AttachWith(ctx context.Context, form url.Values) (string, error) {
	return c.post(ctx, "/attach", form)
}

// Detach removes addresses from a namespace. The interface is removed with the last one.
func (c *Client) Detach(ctx context.Context, target string, addrs []string) (string, error) {
	return c.do(ctx, http.MethodDelete, "/attach", url.Values{"target": {target}, "addr": addrs}, "")
}

// Containers fetches the output of `weave ps`. If byName is set, it includes the containers' names.
func (c *Client) Containers(ctx context.Context, names []string, byName bool) (string, error) {
	query := url.Values{"name": names}
	if byName {
		query.Set("show", "names")
	}
	return c.do(ctx, http.MethodGet, "/ps", query, "")
}

// Version fetches the daemon's version.
func (c *Client) Version(ctx context.Context) (string, error) {
	text, err := c.do(ctx, http.MethodGet, "/version", nil, "")
	return strings.TrimSpace(text), err
}

// Instance fetches the ID of the running daemon.
func (c *Client) Instance(ctx context.Context) (string, error) {
	text, err := c.do(ctx, http.MethodGet, "/instance", nil, "")
	return strings.TrimSpace(text), err
}

// AddPassword adds a password to those that the daemon accepts.
func (c *Client) AddPassword(ctx context.Context, password string) error {
	_, err := c.post(ctx, "/password/add", url.Values{"password": {password}})
	return err
}

// RetirePassword removes an accepted password, given as itself or by its ID.
func (c *Client) RetirePassword(ctx context.Context, which string) error {
	_, err := c.post(ctx, "/password/retire", url.Values{"password": {which}})
	return err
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
	_, err := c.do(ctx, http.MethodGet, "/password/refusals", nil, "")
	return err
}

// Passwords fetches the output of `weave password list`.
func (c *Client) Passwords(ctx context.Context) (string, error) {
	return c.do(ctx, http.MethodGet, "/password", nil, "")
}

// Stop asks the daemon to exit. It does not wait for that.
func (c *Client) Stop(ctx context.Context) error {
	_, err := c.post(ctx, "/stop", nil)
	return err
}

// HandOver gives this peer's address space to another peer, before a reset.
func (c *Client) HandOver(ctx context.Context) error {
	_, err := c.do(ctx, http.MethodDelete, "/peer", nil, "")
	return err
}

// Prime waits until the peers have divided the address range.
func (c *Client) Prime(ctx context.Context) error {
	_, err := c.do(ctx, http.MethodGet, "/ring", nil, "")
	return err
}

// RemovePeer takes over the address space of a dead peer.
func (c *Client) RemovePeer(ctx context.Context, peer string) (string, error) {
	return c.do(ctx, http.MethodDelete, "/peer/"+url.PathEscape(peer), nil, "")
}

// Repair resolves address conflicts.
func (c *Client) Repair(ctx context.Context) (string, error) {
	return c.post(ctx, "/ipinfo/repair", nil)
}

// Check fetches the output of `weave ipam check`.
func (c *Client) Check(ctx context.Context) (string, error) {
	return c.do(ctx, http.MethodGet, "/status/ipam/check", nil, "")
}

// Waiting fetches the reasons why address requests are waiting, one per line.
func (c *Client) Waiting(ctx context.Context) (string, error) {
	return c.do(ctx, http.MethodGet, "/ipinfo/waiting", nil, "")
}

// Reset makes the daemon remove all of weave's interfaces, rules and files, and exit.
func (c *Client) Reset(ctx context.Context) error {
	_, err := c.post(ctx, "/reset", nil)
	return err
}

// Hook passes an OCI hook's input to the daemon.
func (c *Client) Hook(ctx context.Context, hook HookRequest) (reply HookReply, err error) {
	text, err := c.sendJSON(ctx, "/hook", hook)
	if err != nil {
		return reply, err
	}
	if err := json.Unmarshal([]byte(text), &reply); err != nil {
		return reply, fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return reply, nil
}

// Remembered fetches the daemon's record of a container.
func (c *Client) Remembered(ctx context.Context, id string) (known HookMemory, err error) {
	text, err := c.do(ctx, http.MethodGet, "/hook/"+url.PathEscape(id), nil, "")
	if err != nil {
		return known, err
	}
	if err := json.Unmarshal([]byte(text), &known); err != nil {
		return known, fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return known, nil
}

// HookFailed writes a hook's error, which the engine would not show, to the daemon's log.
func (c *Client) HookFailed(ctx context.Context, trouble HookTrouble) error {
	_, err := c.sendJSON(ctx, "/hook/trouble", trouble)
	return err
}

func (c *Client) sendJSON(ctx context.Context, path string, value any) (string, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return "", fmt.Errorf("api: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://weave"+path, bytes.NewReader(body))
	if err != nil {
		return "", fmt.Errorf("api: %w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	return c.send(req)
}

func (c *Client) post(ctx context.Context, path string, form url.Values) (string, error) {
	return c.submit(ctx, http.MethodPost, path, form)
}

// submit sends a form in the request body, which can hold long texts.
func (c *Client) submit(ctx context.Context, method, path string, form url.Values) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://weave"+path, strings.NewReader(form.Encode()))
	if err != nil {
		return "", fmt.Errorf("api: %w", err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return c.send(req)
}

func (c *Client) do(ctx context.Context, method, path string, query url.Values, accept string) (string, error) {
	address := "http://weave" + path
	if len(query) > 0 {
		address += "?" + query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, method, address, nil)
	if err != nil {
		return "", fmt.Errorf("api: %w", err)
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	return c.send(req)
}

func (c *Client) send(req *http.Request) (string, error) {
	answer, err := c.open(req)
	if err != nil {
		return "", err
	}
	defer answer.Close()
	body, err := io.ReadAll(io.LimitReader(answer, maxReply))
	if err != nil {
		return "", fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return string(body), nil
}

// open sends a request and returns the body of a successful response.
func (c *Client) open(req *http.Request) (io.ReadCloser, error) {
	resp, err := c.http.Do(req)
	if err != nil {
		if errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED) {
			return nil, ErrNotRunning
		}
		if errors.Is(err, syscall.EACCES) {
			return nil, fmt.Errorf("weave serves only the user who launched it, and root (%w)", os.ErrPermission)
		}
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
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if err != nil {
		return nil, fmt.Errorf("api: read the daemon's answer: %w", err)
	}
	return nil, statusError(req, resp.StatusCode, string(body))
}
