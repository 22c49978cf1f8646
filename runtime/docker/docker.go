package docker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

var errNoID = errors.New("the engine's answer names no container")

// Engine is a client of one Docker endpoint.
type Engine struct {
	name, endpoint string
	http           *http.Client // its transport is copied into every API client

	mu  sync.Mutex
	api *client.Client // nil until an API version has been negotiated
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
	if err := checkEndpoint(endpoint); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	transport := enginelist.NewTransport()
	transport.TLSClientConfig = conf
	return &Engine{name: name, endpoint: endpoint, http: &http.Client{Transport: transport, CheckRedirect: client.CheckRedirect}}, nil
}

// Endpoint returns the address of the engine.
func (e *Engine) Endpoint() string { return e.endpoint }

// Close closes idle connections. The Engine remains usable.
func (e *Engine) Close() { e.forget(nil) }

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

// client returns the cached API client, or dials a new one and sets fresh.
func (e *Engine) client(ctx context.Context) (api *client.Client, fresh bool, err error) {
	e.mu.Lock()
	api = e.api
	e.mu.Unlock()
	if api != nil {
		return api, false, nil
	}
	if api, err = e.dial(ctx); err != nil {
		return nil, true, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.api != nil { // a concurrent call has dialed too
		_ = api.Close()
	} else {
		e.api = api
	}
	return e.api, true, nil
}

// forget drops the cached client if it is api, or if api is nil. The next call negotiates a version again.
func (e *Engine) forget(api *client.Client) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.api != nil && (api == nil || api == e.api) {
		_ = e.api.Close()
		e.api = nil
	}
}

// call runs one operation. It retries once if the cached client belongs to an engine that has been replaced.
func (e *Engine) call(ctx context.Context, what string, do func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, enginelist.CallTimeout)
	defer cancel()
	for {
		api, fresh, err := e.client(ctx)
		if err == nil {
			err = do(ctx, api)
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, runtime.ErrNoContainer):
			return err
		case ctx.Err() != nil:
			return fmt.Errorf("%s: %s: %s does not answer: %w", e.name, what, e.endpoint, context.Cause(ctx))
		}
		if replaced(err) {
			e.forget(api)
			if !fresh {
				continue
			}
		}
		return fmt.Errorf("%s: %s: %w", e.name, what, err)
	}
}

// replaced reports whether err may mean that the engine was replaced: the connection failed, or the negotiated API version is now too old
// or too new, which Docker answers with 400.
func replaced(err error) bool {
	return client.IsErrConnectionFailed(err) || errdefs.IsInvalidArgument(err)
}

// notFound converts the engines' errors for an unknown container to ErrNoContainer. The status alone does not identify them: for an
// ambiguous ID prefix Docker returns 500 or 400, depending on its version, and Podman's compatible API 404 or 500, depending on the call.
// Podman also returns 500 for a container that is removed during the request.
func (e *Engine) notFound(ref string, err error) error {
	if err == nil {
		return nil
	}
	text := strings.ToLower(err.Error())
	switch {
	case errdefs.IsNotFound(err), strings.Contains(text, "no such container"):
		return enginelist.NotFound(e.name, ref)
	case strings.Contains(text, "multiple ids found"), strings.Contains(text, "more than one result"):
		return enginelist.Ambiguous(e.name, ref)
	}
	return err
}

// Inspect implements runtime.Engine.
func (e *Engine) Inspect(ctx context.Context, ref string) (runtime.Container, error) {
	if err := enginelist.CheckRef(e.name, ref); err != nil {
		return runtime.Container{}, err
	}
	var c runtime.Container
	err := e.call(ctx, "inspect "+ref, func(ctx context.Context, api *client.Client) (err error) {
		c, err = e.inspect(ctx, api, ref)
		return err
	})
	return c, err
}

func (e *Engine) inspect(ctx context.Context, api *client.Client, ref string) (runtime.Container, error) {
	got, err := api.ContainerInspect(ctx, ref, client.ContainerInspectOptions{})
	if err != nil {
		return runtime.Container{}, e.notFound(ref, err)
	}
	c := convert(e.name, got.Container)
	if c.ID == "" {
		return runtime.Container{}, errNoID
	}
	target, shares := strings.CutPrefix(c.NetworkMode, "container:")
	if !shares || runtime.IsEngineID(target) {
		return c, nil
	}
	// Engines report the full ID here, but the API's documentation does not promise it.
	if other, err := api.ContainerInspect(ctx, target, client.ContainerInspectOptions{}); err == nil {
		c.NetworkMode = "container:" + other.Container.ID
	}
	return c, nil
}

// List implements runtime.Engine.
func (e *Engine) List(ctx context.Context) ([]runtime.Container, error) {
	var all []runtime.Container
	err := e.call(ctx, "list containers", func(ctx context.Context, api *client.Client) (err error) {
		all, err = e.list(ctx, api)
		return err
	})
	return all, err
}

func (e *Engine) list(ctx context.Context, api *client.Client) ([]runtime.Container, error) {
	// Podman's compatible API lists paused containers only with a filter.
	found, err := api.ContainerList(ctx, client.ContainerListOptions{
		Filters: client.Filters{}.Add("status", "running", "paused"),
	})
	if err != nil {
		return nil, err
	}
	ids := make([]string, len(found.Items))
	for i, item := range found.Items {
		ids[i] = item.ID
	}
	return enginelist.Running(ctx, ids, enginelist.Parallel, func(ctx context.Context, id string) (runtime.Container, error) {
		return e.inspect(ctx, api, id)
	})
}

// Kill sends SIGKILL to a container's first process. It is no error if the container is not running.
func (e *Engine) Kill(ctx context.Context, id string) error {
	if err := enginelist.CheckRef(e.name, id); err != nil {
		return err
	}
	return e.call(ctx, "kill "+id, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerKill(ctx, id, client.ContainerKillOptions{Signal: "KILL"})
		if errdefs.IsConflict(err) || (err != nil && strings.Contains(err.Error(), "container state improper")) {
			return nil // not running, as Docker and Podman's compatible API report it
		}
		return e.notFound(id, err)
	})
}

// Stranded returns the names of containers that have a restart policy and whose last start failed with one of these texts.
func (e *Engine) Stranded(ctx context.Context, texts []string) (names []string, err error) {
	err = e.call(ctx, "list stopped containers", func(ctx context.Context, api *client.Client) error {
		found, err := api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("status", "exited")})
		for _, one := range found.Items {
			got, err := api.ContainerInspect(ctx, one.ID, client.ContainerInspectOptions{})
			if c := got.Container; err == nil && c.State != nil && c.HostConfig != nil && !c.HostConfig.RestartPolicy.IsNone() &&
				slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(c.State.Error, text) }) {
				names = append(names, strings.TrimPrefix(c.Name, "/"))
			}
		}
		return err
	})
	return names, err
}

// Start starts a container.
func (e *Engine) Start(ctx context.Context, ref string) error {
	return e.call(ctx, "start "+ref, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerStart(ctx, ref, client.ContainerStartOptions{})
		return err
	})
}
