package docker

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime/enginelist"
)

// Engine is a client of one Docker endpoint.
type Engine struct {
	name, endpoint string
	http           *http.Client                  // its transport is copied into every API client
	api            atomic.Pointer[client.Client] // nil until an API version has been negotiated
}

// Open returns a client of the engine at unix:///path or tcp://host:port. An empty endpoint means that of the docker command: DOCKER_HOST
// with the TLS files in DOCKER_CERT_PATH, or else DefaultEndpoint. name appears in errors and in Container.Engine. Open does not connect,
// so it succeeds while the engine is down.
func Open(name, endpoint string) (*Engine, error) {
	var conf *tls.Config
	if endpoint == "" {
		var err error
		if endpoint, conf, err = fromEnvironment(); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	if _, _, err := enginelist.ParseEndpoint(endpoint); err != nil { // the client library would fail only at the first call
		return nil, fmt.Errorf("%s: docker %w", name, err)
	}
	transport := enginelist.NewTransport()
	transport.TLSClientConfig = conf
	return &Engine{name: name, endpoint: endpoint, http: &http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}}, nil
}

// Endpoint returns the address of the engine.
func (e *Engine) Endpoint() string { return e.endpoint }

// Close closes idle connections. The Engine remains usable: the next call negotiates a version again.
func (e *Engine) Close() {
	if api := e.api.Swap(nil); api != nil {
		_ = api.Close()
	}
}

// dial returns an API client that has negotiated a version. It discards a client whose first ping fails, because that client would use the
// newest version forever.
func (e *Engine) dial(ctx context.Context, more ...client.Opt) (*client.Client, error) {
	opts := append([]client.Opt{client.WithHTTPClient(e.http), client.WithHost(e.endpoint)}, more...)
	api, err := client.New(opts...)
	if err != nil {
		return nil, err
	}
	if _, err := api.Ping(ctx, client.PingOptions{NegotiateAPIVersion: true}); err != nil {
		_ = api.Close()
		return nil, err
	}
	return api, nil
}

// Call runs one operation. It retries once if the cached client belongs to an engine that has been replaced.
func (e *Engine) Call(ctx context.Context, op string, do func(context.Context, *client.Client) error) error {
	return enginelist.Call(ctx, e.name, e.endpoint, op, func(ctx context.Context) error {
		if api := e.api.Load(); api != nil {
			if retry, err := e.try(ctx, api, do); !retry {
				return err
			}
		}
		api, err := e.dial(ctx)
		if err != nil {
			return err
		}
		if other := e.api.Swap(api); other != nil { // a concurrent call has dialed too
			_ = other.Close()
		}
		_, err = e.try(ctx, api, do)
		return err
	})
}

// try calls do. It drops the client and reports true if the engine may have been replaced: the connection failed, or the negotiated API
// version is now too old or too new, which Docker answers with 400.
func (e *Engine) try(ctx context.Context, api *client.Client, do func(context.Context, *client.Client) error) (replaced bool, err error) {
	err = do(ctx, api)
	replaced = ctx.Err() == nil && (client.IsErrConnectionFailed(err) || errdefs.IsInvalidArgument(err))
	if replaced {
		e.api.CompareAndSwap(api, nil)
		_ = api.Close()
	}
	return replaced, err
}

// Silent reports whether the engine leaves a ping unanswered for some time, as it does while it restarts its containers.
func (e *Engine) Silent(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	api, err := e.dial(ctx)
	if err == nil {
		_ = api.Close()
	}
	return err != nil && ctx.Err() != nil
}

// DefaultEndpoint is Docker's default socket.
const DefaultEndpoint = "unix:///var/run/docker.sock"

// fromEnvironment returns the endpoint and the TLS settings that the docker command would use.
// See https://docs.docker.com/reference/cli/docker/#environment-variables.
func fromEnvironment() (string, *tls.Config, error) {
	endpoint := os.Getenv(client.EnvOverrideHost)
	if endpoint == "" {
		return DefaultEndpoint, nil, nil
	}
	dir := os.Getenv(client.EnvOverrideCertPath)
	if dir == "" || strings.HasPrefix(endpoint, "unix://") {
		return endpoint, nil, nil
	}
	conf, err := certificates(dir, os.Getenv(client.EnvTLSVerify) != "")
	if err != nil {
		return "", nil, fmt.Errorf("%s=%s: %w", client.EnvOverrideCertPath, dir, err)
	}
	return endpoint, conf, nil
}

// certificates reads cert.pem, key.pem and, if verify is set, ca.pem from dir.
func certificates(dir string, verify bool) (*tls.Config, error) {
	own, err := textfile.KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err != nil {
		return nil, err
	}
	conf := &tls.Config{
		Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS12,
		InsecureSkipVerify: !verify, // like the docker command without DOCKER_TLS_VERIFY
	}
	if !verify {
		return conf, nil
	}
	pem, err := textfile.PEM(filepath.Join(dir, "ca.pem"))
	if err != nil {
		return nil, err
	}
	conf.RootCAs = x509.NewCertPool()
	if !conf.RootCAs.AppendCertsFromPEM(pem) {
		return nil, errors.New("ca.pem holds no certificate")
	}
	return conf, nil
}
