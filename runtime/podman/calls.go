package podman

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

// maxResponse is the size limit of a response, in bytes. One container needs a thousandth of it.
const maxResponse = 64 << 20

// apiError is an error response of libpod.
// See https://docs.podman.io/en/latest/_static/api.html, ErrorModel.
type apiError struct {
	Cause   string `json:"cause"`
	Message string `json:"message"`
	Status  int    `json:"response"`
}

func (r *apiError) Error() string {
	if r.Message == "" {
		return fmt.Sprintf("the service answers with status %d", r.Status)
	}
	return r.Message
}

// open sends a request and returns the body of a successful response. path has a %s for each value.
func (e *Engine) open(ctx context.Context, method, path string, query url.Values, values ...string) (io.ReadCloser, error) {
	conn, err := e.connection(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := request(ctx, conn, method, path, query, values...)
	if err != nil && ctx.Err() == nil { // the socket may have belonged to a service that has restarted since
		resp, err = request(ctx, conn, method, path, query, values...)
	}
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 == 2 {
		return resp.Body, nil
	}
	defer resp.Body.Close()
	why := &apiError{}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(why); err != nil {
		why.Message = "the service answers " + resp.Status
	}
	why.Status = resp.StatusCode
	return nil, why
}

// get sends a GET request and decodes the response.
func (e *Engine) get(ctx context.Context, into any, path string, query url.Values, values ...string) error {
	body, err := e.open(ctx, http.MethodGet, path, query, values...)
	if err != nil {
		return err
	}
	defer body.Close()
	if err := json.NewDecoder(io.LimitReader(body, maxResponse)).Decode(into); err != nil {
		return fmt.Errorf("the service's answer: %w", err)
	}
	return nil
}

// notFound converts Podman's errors for an unknown container to ErrNoContainer. An ambiguous ID prefix yields 404 or 500, depending on the
// call.
func (e *Engine) notFound(ref string, err error) error {
	switch r, ok := errors.AsType[*apiError](err); {
	case !ok:
		return err
	case strings.Contains(r.Message, "more than one result"):
		return enginelist.Ambiguous(e.name, ref)
	case r.Status == http.StatusNotFound:
		return enginelist.NotFound(e.name, ref)
	}
	return err
}

// Inspect implements runtime.Engine.
func (e *Engine) Inspect(ctx context.Context, ref string) (c runtime.Container, err error) {
	if err := enginelist.CheckRef(e.name, ref); err != nil {
		return c, err
	}
	err = enginelist.Call(ctx, e.name, e.endpoint, "inspect "+ref, func(ctx context.Context) (err error) {
		c, err = e.inspect(ctx, ref)
		return err
	})
	return c, err
}

func (e *Engine) inspect(ctx context.Context, ref string) (runtime.Container, error) {
	var in inspected
	if err := e.get(ctx, &in, "/containers/%s/json", nil, ref); err != nil {
		return runtime.Container{}, e.notFound(ref, err)
	}
	if in.ID == "" {
		return runtime.Container{}, errors.New("the service's answer names no container")
	}
	return in.convert(e.name), nil
}

// List implements runtime.Engine.
func (e *Engine) List(ctx context.Context) (all []runtime.Container, err error) {
	err = enginelist.Call(ctx, e.name, e.endpoint, "list containers", func(ctx context.Context) (err error) {
		var found []struct{ ID string } // matches Podman's "Id"
		// Podman lists paused containers only with a filter.
		if err := e.get(ctx, &found, "/containers/json", url.Values{"filters": {`{"status":["running","paused"]}`}}); err != nil {
			return err
		}
		ids := make([]string, len(found))
		for i, item := range found {
			ids[i] = item.ID
		}
		all, err = enginelist.Running(ctx, ids, enginelist.Parallel, e.inspect)
		return err
	})
	return all, err
}

// All implements runtime.Inventory.
func (e *Engine) All(ctx context.Context) (all []runtime.Container, err error) {
	var found []struct {
		ID     string
		Names  []string
		Labels map[string]string
	}
	err = enginelist.Call(ctx, e.name, e.endpoint, "list all containers", func(ctx context.Context) error {
		return e.get(ctx, &found, "/containers/json", url.Values{"all": {"true"}})
	})
	for _, item := range found {
		for _, name := range item.Names {
			all = append(all, runtime.Container{ID: item.ID, Name: name, Engine: e.name, Labels: item.Labels})
		}
	}
	return all, err
}

// Kill sends SIGKILL to a container's first process. It is no error if the container is not running.
func (e *Engine) Kill(ctx context.Context, id string) error {
	if err := enginelist.CheckRef(e.name, id); err != nil {
		return err
	}
	return enginelist.Call(ctx, e.name, e.endpoint, "kill "+id, func(ctx context.Context) error {
		body, err := e.open(ctx, http.MethodPost, "/containers/%s/kill", url.Values{"signal": {"KILL"}}, id)
		if err == nil {
			return body.Close()
		}
		if r, ok := errors.AsType[*apiError](err); ok && (r.Status == http.StatusConflict || r.Cause == "container state improper") {
			return nil // not running
		}
		return e.notFound(id, err)
	})
}

// inspected holds the fields of libpod's inspect response that weave uses.
// See https://docs.podman.io/en/latest/_static/api.html, InspectContainerData.
type inspected struct {
	ID             string // matches Podman's "Id"
	Name           string
	ImageName      string
	IsInfra        bool
	Path           string
	Args           []string
	HostsPath      string
	ResolvConfPath string
	State          struct {
		Running, Paused bool
		Pid             int
		StartedAt       time.Time
		Health          struct{ Status string }
	}
	Config struct {
		Hostname, Domainname string
		Env                  []string
		Labels               map[string]string
		ExposedPorts         map[string]any // only in later versions
	}
	Mounts          []struct{ Type, Name string }
	HostConfig      struct{ NetworkMode string }
	NetworkSettings struct {
		SandboxKey string
		Ports      map[string]any // exposed or published; those of the namespace's owner if it shares one
		Networks   map[string]struct{ Aliases []string }
	}
}

func (in *inspected) convert(engine string) runtime.Container {
	c := runtime.Container{
		ID: in.ID, Name: in.Name, Engine: engine, Infra: in.IsInfra, HostsPath: in.HostsPath, ResolvPath: in.ResolvConfPath,
		Hostname: in.Config.Hostname, Domain: in.Config.Domainname,
		Env: in.Config.Env, Labels: in.Config.Labels, NetworkMode: in.HostConfig.NetworkMode, Image: in.ImageName,
	}
	ports := slices.Collect(maps.Keys(in.Config.ExposedPorts))
	if !c.Shares() || len(ports) == 0 {
		ports = slices.AppendSeq(ports, maps.Keys(in.NetworkSettings.Ports))
	}
	c.Exposed = runtime.ExposedPorts(ports)
	if in.Path != "" { // the effective entrypoint and command, from the image or the user
		c.Entrypoint = []string{in.Path}
		if len(in.Args) != 1 || in.Args[0] != in.Path { // Podman repeats a command that has no arguments
			c.Entrypoint = append(c.Entrypoint, in.Args...)
		}
	}
	if (in.State.Running || in.State.Paused) && in.State.Pid > 0 {
		c.Running, c.PID = true, in.State.Pid
		c.Started = in.State.StartedAt
		c.Health = runtime.HealthOf(in.State.Health.Status, in.State.Paused)
		if visible(in.NetworkSettings.SandboxKey) {
			c.Sandbox = in.NetworkSettings.SandboxKey
		}
	}
	for _, m := range in.Mounts {
		c.NamedVolume = c.NamedVolume || m.Type == "volume" && runtime.IsNamedVolume(m.Name)
	}
	if c.Shares() { // Podman reports the other container's networks
		return c
	}
	for _, n := range in.NetworkSettings.Networks {
		for _, name := range n.Aliases {
			if enginelist.IsUserAlias(c, name) {
				c.Aliases = append(c.Aliases, name)
			}
		}
	}
	slices.Sort(c.Aliases)
	c.Aliases = slices.Compact(c.Aliases)
	return c
}

// visible reports whether a namespace's path is valid for this process. A user's Podman mounts its namespaces under the user's directory in
// a private mount namespace, so other processes see empty files there.
func visible(sandbox string) bool {
	return strings.HasPrefix(sandbox, "/run/netns/") || strings.HasPrefix(sandbox, "/var/run/netns/")
}
