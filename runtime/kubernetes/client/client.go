package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/util/wait"
)

const (
	// maxResponse is the size limit of a response or an event, in bytes. A page of a list has several megabytes.
	maxResponse = 128 << 20
	// headerTimeout is how long the server may take to begin its response.
	headerTimeout = 30 * time.Second
)

// Client makes requests to one API server.
type Client struct {
	config Config
	base   *url.URL

	mu        sync.Mutex
	transport *http.Transport
	cert, key []byte       // the certificate that the transport presents
	refusal   *StatusError // the last response that asked for a pause
	resume    time.Time    // the end of that pause
}

// New validates a configuration and returns a client. It sends no request.
func New(c Config) (*Client, error) {
	base, err := url.Parse(c.Server)
	if err != nil || base.Host == "" || base.Scheme != "https" && base.Scheme != "http" {
		return nil, fmt.Errorf("invalid address of an API server %q, should be https://HOST:PORT", c.Server)
	}
	conf := &tls.Config{ServerName: c.ServerName, InsecureSkipVerify: c.Insecure, MinVersion: tls.VersionTLS12}
	if len(c.CA) > 0 {
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM(c.CA) {
			return nil, errors.New("the API server's certificate authority has no certificate in PEM")
		}
	}
	if len(c.Cert) > 0 {
		pair, err := tls.X509KeyPair(c.Cert, c.Key)
		if err != nil {
			return nil, fmt.Errorf("the certificate for the API server: %w", err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	proxy, err := c.proxy()
	if err != nil {
		return nil, err
	}
	// A watch may be silent for minutes. TCP keep-alives and HTTP/2 pings detect a server that has vanished.
	dialer := &net.Dialer{Timeout: 10 * time.Second, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 10 * time.Second, Interval: 5 * time.Second, Count: 3}}
	return &Client{config: c, base: base, cert: c.Cert, key: c.Key, transport: &http.Transport{
		Proxy: proxy, DialContext: dialer.DialContext, TLSClientConfig: conf, TLSHandshakeTimeout: 10 * time.Second,
		ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{SendPingTimeout: 10 * time.Second, PingTimeout: 10 * time.Second},
		ResponseHeaderTimeout: headerTimeout, IdleConnTimeout: 90 * time.Second, MaxIdleConnsPerHost: 4,
	}}, nil
}

// currentTransport returns the transport for a request. A renewed certificate gets a new transport, because connections keep their original
// certificate. Unreadable or mismatched files, as in the middle of a renewal, are ignored.
func (c *Client) currentTransport() *http.Transport {
	c.mu.Lock()
	defer c.mu.Unlock()
	cert, key, err := c.config.certificate()
	if err != nil || bytes.Equal(cert, c.cert) && bytes.Equal(key, c.key) {
		return c.transport
	}
	if pair, err := tls.X509KeyPair(cert, key); err == nil {
		c.transport.CloseIdleConnections()
		c.transport, c.cert, c.key = c.transport.Clone(), cert, key
		c.transport.TLSClientConfig.Certificates = []tls.Certificate{pair}
		c.transport.TLSNextProto = nil // it refers to the old HTTP/2 connections
	}
	return c.transport
}

// Server returns the address of the API server.
func (c *Client) Server() string { return c.config.Server }

// Namespace returns the namespace of the service account or of the kubeconfig's context.
func (c *Client) Namespace() string { return c.config.Namespace }

// Close closes idle connections.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.transport.CloseIdleConnections()
}

// StatusError is an error response of the API.
// See https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/status/.
type StatusError struct {
	Code    int    `json:"code"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
	Details struct {
		RetryAfter int `json:"retryAfterSeconds"` // or the header Retry-After, if that is longer
	} `json:"details"`
}

func (e *StatusError) Error() string {
	text := cmp.Or(e.Message, http.StatusText(e.Code))
	switch e.Code {
	case http.StatusUnauthorized:
		return text + " (401): the API server does not know the token or certificate"
	case http.StatusForbidden:
		return text + " (403): the service account needs a role that allows it"
	}
	return fmt.Sprintf("%s (%d)", text, e.Code)
}

// Is reports whether err is a StatusError with this code.
func Is(err error, code int) bool {
	s, ok := errors.AsType[*StatusError](err)
	return ok && s.Code == code
}

// IsForbidden reports whether the client's role does not allow a request.
func IsForbidden(err error) bool { return Is(err, http.StatusForbidden) }

// Get reads the object at a path such as /api/v1/nodes/NAME.
func (c *Client) Get(ctx context.Context, path string, into any) error {
	return c.exchange(ctx, http.MethodGet, path, nil, into)
}

// Patch applies a JSON merge patch (RFC 7396). If the patch has a resourceVersion and the object has changed since, it fails with 409.
// into, unless nil, receives the updated object.
func (c *Client) Patch(ctx context.Context, path string, change, into any) error {
	return c.exchange(ctx, http.MethodPatch, path, change, into)
}

// Delete deletes an object.
func (c *Client) Delete(ctx context.Context, path string) error {
	return c.exchange(ctx, http.MethodDelete, path, nil, nil)
}

// exchange sends a request after any pause that the server has asked for. It retries a throttled request.
func (c *Client) exchange(ctx context.Context, method, path string, patch, into any) error {
	for attempt := 1; ; attempt++ {
		if err := c.awaitPause(ctx); err != nil {
			return fmt.Errorf("kubernetes: %s %s: %w", strings.ToLower(method), path, err)
		}
		err := c.attempt(ctx, method, path, patch, into)
		if !Is(err, http.StatusTooManyRequests) || retryAfter(err) == 0 || attempt == maxAttempts {
			return err
		}
	}
}

func (c *Client) attempt(ctx context.Context, method, path string, patch, into any) error {
	ctx, cancel := context.WithTimeout(ctx, 2*headerTimeout)
	defer cancel()
	resp, err := c.open(ctx, method, path, nil, patch)
	if err != nil {
		return fmt.Errorf("kubernetes: %s %s: %w", strings.ToLower(method), path, err)
	}
	defer resp.Close()
	text, err := io.ReadAll(io.LimitReader(resp, maxResponse)) // read to the end, so that the connection can be reused
	if err != nil {
		err = &url.Error{Op: "read", URL: path, Err: err} // the same type as other connection errors
	} else if into != nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		return fmt.Errorf("kubernetes: %s %s: the answer: %w", strings.ToLower(method), path, err)
	}
	return nil
}

// open sends a request and returns the body of a successful response.
func (c *Client) open(ctx context.Context, method, path string, query url.Values, patch any) (io.ReadCloser, error) {
	var content io.Reader
	if patch != nil {
		b, err := json.Marshal(patch)
		if err != nil {
			return nil, err
		}
		content = bytes.NewReader(b)
	}
	target := c.base.JoinPath(path)
	target.RawQuery = query.Encode()
	r, err := http.NewRequestWithContext(ctx, method, target.String(), content)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Accept", "application/json")
	r.Header.Set("User-Agent", "weave")
	if patch != nil {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	token, err := c.config.token()
	if err != nil {
		return nil, err
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := (&http.Client{Transport: c.currentTransport()}).Do(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	why := &StatusError{}
	if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(why) != nil {
		*why = StatusError{}
	}
	why.Code = resp.StatusCode
	why.Details.RetryAfter = max(why.Details.RetryAfter, parseRetryAfter(resp.Header))
	c.beginPause(why)
	return nil, why
}

const (
	maxPause    = 600 // seconds: a wrong Retry-After must not stop a node for days
	maxAttempts = 5   // for a request that the server throttles
)

// parseRetryAfter returns the seconds in a Retry-After header (RFC 9110, section 10.2.3), or 0.
func parseRetryAfter(h http.Header) int {
	text := h.Get("Retry-After")
	if seconds, err := strconv.Atoi(text); err == nil {
		return seconds
	}
	until, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date")) // the server's clock
	if err != nil {
		now = time.Now().Truncate(time.Second)
	}
	return int(until.Sub(now) / time.Second)
}

// retryAfter returns the pause that an error response asks for, or 0.
func retryAfter(err error) time.Duration {
	if s, ok := errors.AsType[*StatusError](err); ok {
		return time.Duration(min(max(s.Details.RetryAfter, 0), maxPause)) * time.Second
	}
	return 0
}

// beginPause delays later calls of Get and Patch for as long as an error response asks.
func (c *Client) beginPause(why *StatusError) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if until := time.Now().Add(retryAfter(why)); until.After(c.resume) {
		c.refusal, c.resume = why, until
	}
}

// awaitPause waits until the pause is over. If ctx ends first, it returns the error that began the pause.
func (c *Client) awaitPause(ctx context.Context) error {
	c.mu.Lock()
	why, left := c.refusal, time.Until(c.resume)
	c.mu.Unlock()
	if left > 0 && !wait.Sleep(ctx, left) {
		return why
	}
	return nil
}
