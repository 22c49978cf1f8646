package podman

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/sirupsen/logrus"
	"go.podman.io/podman/v6/pkg/bindings"

	"weave.example/weave/runtime/enginelist"
)

// Engine is a client of one Podman service.
type Engine struct {
	name, endpoint string
	network, addr  string                              // for net.Dial, unless ssh is set
	ssh            *sshDialer                          // set for an ssh:// endpoint
	conn           atomic.Pointer[bindings.Connection] // nil until the service has answered a ping

	own     string     // the endpoint of the Podman that the command podman stands for
	refused chan error // holds the error of a call that found no socket
}

// Open returns a client of the service at unix:///path, tcp://host:port or ssh://user@host[:port]/path. The default is RootEndpoint.
// name appears in errors and in Container.Engine. Open does not connect, so it succeeds while the service is down.
func Open(name, endpoint string) (e *Engine, err error) {
	logrus.SetLevel(logrus.PanicLevel) // the bindings log to stderr through this global logger
	e = &Engine{name: name, endpoint: cmp.Or(endpoint, RootEndpoint), own: DefaultEndpoint(), refused: make(chan error, 1)}
	if strings.HasPrefix(e.endpoint, "ssh://") {
		e.ssh, err = newSSHDialer(e.endpoint)
	} else {
		e.network, e.addr, err = enginelist.ParseEndpoint(e.endpoint)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return e, nil
}

// Endpoint returns the address of the service.
func (e *Engine) Endpoint() string { return e.endpoint }

// Close closes idle connections. The Engine remains usable: the next call connects and checks the service again.
func (e *Engine) Close() {
	if conn := e.conn.Swap(nil); conn != nil {
		conn.Client.CloseIdleConnections()
	}
}

// connection returns the connection to the service, and connects if there is none.
func (e *Engine) connection(ctx context.Context) (*bindings.Connection, error) {
	if conn := e.conn.Load(); conn != nil {
		return conn, nil
	}
	connect := e.connectSocket
	if e.ssh != nil {
		connect = e.connectSSH
	}
	conn, err := connect(ctx)
	if errors.Is(err, errNotPodman) {
		return nil, fmt.Errorf("what listens at %s is %w", e.endpoint, err)
	}
	if err != nil {
		return nil, err
	}
	if other := e.conn.Swap(conn); other != nil { // a concurrent call has connected too
		other.Client.CloseIdleConnections()
	}
	return conn, nil
}

var errNotPodman = errors.New("not Podman")

// connectSocket connects to a unix or TCP socket. The bindings ping the service and check its version.
//
// bindings.NewConnection retries a failed ping for 600 ms, even after its context has ended. To report an absent service at once,
// connectSocket dials first. To return as soon as ctx ends, it runs NewConnection in a goroutine.
func (e *Engine) connectSocket(ctx context.Context) (*bindings.Connection, error) {
	probe, err := e.dial(ctx, "", "")
	if err != nil {
		return nil, err
	}
	_ = probe.Close()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// After an error NewConnection leaves the ping's socket open and returns nothing to close it by.
	closing := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		context.AfterFunc(ctx, func() { _ = got.Conn.Close() })
	}})
	var connected context.Context
	done := make(chan error, 1)
	go func() {
		var err error
		connected, err = bindings.NewConnection(closing, e.endpoint)
		done <- err
	}()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case err = <-done:
	}
	switch {
	case err != nil && strings.Contains(err.Error(), "ping response was 4"), err == nil && bindings.ServiceVersion(connected).Major == 0:
		return nil, errNotPodman
	case err != nil:
		return nil, err
	}
	conn, err := bindings.GetClient(connected)
	if err != nil {
		return nil, err
	}
	conn = newConnection(conn.URI, e.dial)
	if e.network == "unix" {
		conn.Client.Transport.(noRetry).IdleConnTimeout = keepIdle
	}
	return conn, nil
}

// connectSSH connects through ssh. It does not use bindings.NewConnection, whose ssh connection cannot be cancelled or closed: each
// attempt on a stopped service would leak one.
func (e *Engine) connectSSH(ctx context.Context) (*bindings.Connection, error) {
	if err := e.ssh.checkSameHost(ctx); err != nil {
		return nil, err
	}
	conn := newConnection(e.ssh.url, e.ssh.dial)
	resp, err := request(ctx, conn, http.MethodGet, "/_ping", nil)
	if err != nil {
		return nil, err
	}
	_ = resp.Body.Close()
	if resp.Header.Get("Libpod-Api-Version") == "" {
		conn.Client.CloseIdleConnections()
		return nil, errNotPodman
	}
	return conn, nil
}

// newConnection returns a connection that keeps enough idle sockets for List and closes them after a while.
func newConnection(u *url.URL, dial func(ctx context.Context, network, addr string) (net.Conn, error)) *bindings.Connection {
	transport := enginelist.NewTransport()
	transport.DialContext, transport.DisableCompression = dial, true
	return &bindings.Connection{URI: u, Client: &http.Client{Transport: noRetry{transport}}}
}

// noRetry hides transport errors from Connection.DoRequest, which would retry for 600 ms even after its context has ended. It passes
// an error as the body of a response, from which request takes it.
type noRetry struct{ *http.Transport }

type errorBody struct {
	io.ReadCloser
	err error
}

func (t noRetry) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(r)
	if err != nil {
		return &http.Response{Body: errorBody{http.NoBody, err}}, nil
	}
	return resp, nil
}

// request sends one request to the libpod API. path has a %s for each value.
func request(ctx context.Context, conn *bindings.Connection, method, path string, query url.Values, values ...string) (*http.Response, error) {
	resp, err := conn.DoRequest(ctx, nil, method, path, query, nil, values...)
	if err != nil {
		return nil, err
	}
	if failed, ok := resp.Body.(errorBody); ok {
		return nil, failed.err
	}
	return resp.Response, nil
}

// RootEndpoint is the socket of the system's podman.socket unit.
const RootEndpoint = "unix:///run/podman/podman.sock"

// UserEndpoint returns the socket of a user's podman.socket unit. runtimeDir is the user's XDG_RUNTIME_DIR.
func UserEndpoint(runtimeDir string) string {
	return "unix://" + filepath.Join(runtimeDir, "podman", "podman.sock")
}

// DefaultEndpoint returns the socket of the current user's service.
func DefaultEndpoint() string {
	if os.Geteuid() == 0 {
		return RootEndpoint
	}
	return UserEndpoint(cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), fmt.Sprintf("/run/user/%d", os.Geteuid())))
}

// NoService returns advice for a user who names the container ref while the service is down.
func NoService(endpoint, ref string, rootless bool) string {
	start := "systemctl enable --now podman.socket"
	if rootless {
		start = "systemctl --user enable --now podman.socket"
	}
	if _, err := os.Stat("/run/systemd/system"); err != nil { // sd_booted(3)
		start = "podman system service --time 0 " + endpoint + " &"
	}
	return fmt.Sprintf("Podman's service does not answer at %s: start it with '%s', or give the pid that 'podman inspect -f {{.State.Pid}} %s' prints",
		endpoint, start, ref)
}
