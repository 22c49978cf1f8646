package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"time"

	"weave.example/weave/internal/util/wait"
)

// startPoll is how often a Relay tries to reach a daemon that is about to start.
const startPoll = 50 * time.Millisecond

// offlineOK lists the methods that succeed without a daemon. A swarm creates and deletes networks and removes containers whether the daemon
// runs or not.
var offlineOK = map[string]bool{
	"/NetworkDriver.CreateNetwork": true, "/NetworkDriver.DeleteNetwork": true,
	"/NetworkDriver.Leave": true, "/NetworkDriver.DeleteEndpoint": true,
}

// errNoDaemon is the error of all other methods but Join.
var errNoDaemon = errors.New("weave does not run on this host: start it with 'weave launch', or disable and enable its plugin")

// Relay serves the protocol in a managed plugin, so that dockerd always gets an answer. It answers the calls whose results dockerd caches,
// and forwards all others to a daemon that may stop and start.
type Relay struct {
	Fault    error       // why no daemon can be asked, or nil
	Daemon   string      // the socket on which the daemon serves its Swarm
	Starting func() bool // reports whether a daemon is about to listen; requests then wait for it
	Changed  func()      // called when the swarm's nodes may have changed; must not block
	Log      *slog.Logger
}

// Run answers until ctx ends.
func (r *Relay) Run(ctx context.Context, l net.Listener) error {
	return run(ctx, &http.Server{Handler: r.routes()}, r.Log, l)
}

func (r *Relay) routes() http.Handler {
	mux := http.NewServeMux()
	fixed(mux, "Plugin.Activate", map[string][]string{"Implements": {"NetworkDriver"}})
	fixed(mux, "NetworkDriver.GetCapabilities", map[string]string{"Scope": "global", "ConnectivityScope": "global"})
	for _, path := range []string{"DiscoverNew", "DiscoverDelete"} {
		mux.HandleFunc("POST /NetworkDriver."+path, func(w http.ResponseWriter, _ *http.Request) {
			r.Changed()
			answer(w, none{})
		})
	}
	for _, path := range afterJoin {
		fixed(mux, "NetworkDriver."+path, none{})
	}
	client := &http.Client{Timeout: Timeout, Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return r.dial(ctx) },
	}}
	mux.HandleFunc("POST /", func(w http.ResponseWriter, req *http.Request) {
		c, err := readCall(w, req)
		err = cmp.Or(r.Fault, err)
		if err == nil {
			err = c.forward(req.Context(), client, w)
		}
		switch {
		case err == nil:
		case r.Fault != nil && c.method == "/NetworkDriver.AllocateNetwork": // Docker hides this call's error, but shows that of a task
			var unchanged allocateReply
			_ = json.Unmarshal(c.body, &unchanged) // an unreadable request has no options
			answer(w, unchanged)
		case offlineOK[c.method] && (r.Fault != nil || errors.Is(err, errNoDaemon)):
			answer(w, none{})
		default:
			c.unanswered(w, r.Log, err)
		}
	})
	return mux
}

// dial connects to the daemon. It retries while the daemon is starting.
func (r *Relay) dial(ctx context.Context) (net.Conn, error) {
	for {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", r.Daemon)
		if err == nil || !r.Starting() {
			return conn, err
		}
		if !wait.Sleep(ctx, startPoll) {
			return nil, ctx.Err()
		}
	}
}

// ask makes the call of another process.
func (c call) ask(ctx context.Context, client *http.Client) (status int, reply []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://weave"+c.method, bytes.NewReader(c.body))
	if err != nil {
		return 0, nil, err
	}
	got, err := client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer got.Body.Close()
	reply, err = io.ReadAll(got.Body)
	return got.StatusCode, reply, err
}

// forward passes the call to the daemon and copies the response to w. It writes nothing if it fails.
func (c call) forward(ctx context.Context, client *http.Client, w http.ResponseWriter) error {
	status, reply, err := c.ask(ctx, client)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return errNoDaemon
	}
	if err != nil {
		return fmt.Errorf("weave does not answer: %w", err)
	}
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_, _ = w.Write(reply) // fails only if the client has gone
	return nil
}
