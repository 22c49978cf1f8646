package proxy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	goruntime "runtime"
	"strings"
	"syscall"
	"time"
)

const (
	dialTimeout    = 10 * time.Second
	requestTimeout = 30 * time.Second // for the proxy's own requests to the engine
	maxInspect     = 64 << 20         // bytes of a response that the proxy reads whole
	maxRequest     = 16 << 20         // bytes of a request that the proxy rewrites
	contentType    = "Content-Type"
	jsonType       = "application/json"
	noImage        = "No such image: "
)

// engine is the Docker engine behind the proxy.
type engine struct {
	network, address string
	http             *http.Client // for the proxy's own requests
}

// newEngine parses unix:///PATH or tcp://HOST:PORT.
func newEngine(upstream string) (*engine, error) {
	e := &engine{}
	scheme, rest, _ := strings.Cut(upstream, "://")
	switch {
	case scheme == "unix" && strings.HasPrefix(rest, "/"):
		e.network, e.address = "unix", rest
	case (scheme == "tcp" || scheme == "http") && rest != "":
		if _, _, err := net.SplitHostPort(rest); err != nil {
			return nil, fmt.Errorf("proxy: invalid engine address %q: %w", upstream, err)
		}
		e.network, e.address = "tcp", rest
	default:
		return nil, fmt.Errorf("proxy: invalid engine address %q, should be unix:///PATH or tcp://HOST:PORT", upstream)
	}
	e.http = &http.Client{Transport: &http.Transport{
		DialContext:        func(ctx context.Context, _, _ string) (net.Conn, error) { return e.dial(ctx) },
		DisableCompression: true, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute,
	}}
	return e, nil
}

func (e *engine) dial(ctx context.Context) (net.Conn, error) {
	d := net.Dialer{Timeout: dialTimeout}
	return d.DialContext(ctx, e.network, e.address)
}

// connect dials the engine. The connection is closed when ctx ends.
func (e *engine) connect(ctx context.Context) (net.Conn, error) {
	conn, err := e.dial(ctx)
	if err == nil {
		context.AfterFunc(ctx, func() { _ = conn.Close() })
	}
	return conn, err
}

// failure returns an error in the engine's format.
func failure(c call, status int, text string) *reply {
	if c.before(1, 24) { // errors were plain text before API 1.24
		return &reply{status, http.Header{contentType: {"text/plain; charset=utf-8"}}, []byte(text + "\n")}
	}
	return jsonReply(status, map[string]string{"message": text})
}

func jsonReply(status int, fields map[string]string) *reply {
	body, _ := json.Marshal(fields) // cannot fail for strings
	return &reply{status, http.Header{contentType: {jsonType}}, append(body, '\n')}
}

// notConnected returns the reply for a request that the engine did not answer.
func notConnected(c call, err error) *reply {
	return failure(c, http.StatusInternalServerError, "Could not connect to target: "+err.Error())
}

// unreachable logs err and returns the reply of notConnected.
func (p *Proxy) unreachable(c call, err error) *reply {
	p.cfg.Log.Warn("cannot reach the engine", "engine", p.cfg.Upstream, "err", err)
	return notConnected(c, err)
}

// ask sends a request without a body to the engine and reads the whole response.
func (e *engine) ask(ctx context.Context, method, path string) (*reply, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := e.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxInspect))
	if err != nil {
		return nil, err
	}
	return &reply{resp.StatusCode, resp.Header, body}, nil
}

// get decodes the engine's description of a resource, and reports whether there is one.
func (e *engine) get(ctx context.Context, path string, into any) bool {
	r, err := e.ask(ctx, http.MethodGet, path)
	return err == nil && r.status == http.StatusOK && json.Unmarshal(r.body, into) == nil
}

// image holds an image's defaults for containers.
type image struct {
	Entrypoint, Cmd words
	Env             []string
	Labels          map[string]string
}

// image inspects an image. On failure it returns the reply for the client.
func (e *engine) image(ctx context.Context, c call, name string) (image, *reply) {
	path := c.prefix + "/images/" + escapeName(name) + "/json"
	if wanted, ok := platformOf(c.query.Get("platform")); ok {
		// An image may hold several platforms. Only API 1.49 and later can select one, so the path omits the client's version and the
		// engine uses its newest. Older engines ignore the parameter.
		path = "/images/" + escapeName(name) + "/json?platform=" + url.QueryEscape(string(marshal(wanted)))
	}
	r, err := e.ask(ctx, http.MethodGet, path)
	switch {
	case err != nil:
		return image{}, notConnected(c, err)
	case r.status == http.StatusNotFound:
		var body struct{ Message string }
		_ = json.Unmarshal(r.body, &body) // an error without a message gets the default
		text := cmp.Or(body.Message, noImage+name)
		if i := strings.LastIndex(text, noImage); i > 0 { // Docker 20.10 repeats the prefix here, but not for a create
			text = text[i:]
		}
		return image{}, failure(c, http.StatusNotFound, text)
	case r.status != http.StatusOK:
		return image{}, r
	}
	var info struct{ Config image }
	if err := json.Unmarshal(r.body, &info); err != nil {
		return image{}, failure(c, http.StatusInternalServerError, "cannot read the engine's answer about image "+name+": "+err.Error())
	}
	return info.Config, nil
}

// escapeName escapes a name for a URL path, but keeps its slashes: registry/name:tag.
func escapeName(name string) string {
	parts := strings.Split(name, "/")
	for i := range parts {
		parts[i] = url.PathEscape(parts[i])
	}
	return strings.Join(parts, "/")
}

// container holds the fields of a container's inspection that the proxy reads.
type container struct {
	ID     string
	Config struct {
		Entrypoint, Cmd      words
		Env                  []string
		Hostname, Domainname string
	}
	Mounts []struct{ Destination string }
	// Volumes replaces Mounts before API 1.20.
	Volumes    map[string]string
	HostConfig struct{ NetworkMode string }
	State      struct {
		Status        string
		Running       bool
		Pid, ExitCode int
	}
}

// waits reports whether the container starts with the shim and has it mounted.
func (c container) waits() bool {
	if !c.Config.Entrypoint.shimmed() {
		return false
	}
	_, has := c.Volumes[shimDir]
	for _, m := range c.Mounts {
		has = has || m.Destination == shimDir
	}
	return has
}

// container inspects the call's container. If it returns false, the caller passes the request on and the engine reports the error.
func (e *engine) container(ctx context.Context, c call) (info container, ok bool) {
	ok = e.get(ctx, c.containerPath("json"), &info)
	return info, ok
}

// stat returns the mode of a file in a running or stopped container. It does not follow a symbolic link.
func (e *engine) stat(ctx context.Context, c call, name string) (mode uint32, err error) {
	r, err := e.ask(ctx, http.MethodHead, c.containerPath("archive?path="+url.QueryEscape(name)))
	if err != nil {
		return 0, err
	}
	if r.status == http.StatusNotFound {
		return 0, syscall.ENOENT
	}
	text, err := base64.StdEncoding.DecodeString(r.header.Get("X-Docker-Container-Path-Stat"))
	var info struct{ Mode fs.FileMode }
	if err := errors.Join(err, json.Unmarshal(text, &info)); err != nil {
		return 0, err
	}
	mode = uint32(info.Mode.Perm())
	if info.Mode.IsDir() {
		mode |= syscall.S_IFDIR
	}
	return mode, nil
}

// end stops or kills a container, even if ctx has ended. The engine answers with the status exited if the container no longer runs.
func (e *engine) end(ctx context.Context, c call, operation, query string, exited int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()
	r, err := e.ask(ctx, http.MethodPost, c.containerPath(operation+query))
	if err == nil && r.status >= 300 && r.status != exited && r.status != http.StatusNotFound {
		err = fmt.Errorf("%s: status %d: %s", operation, r.status, bytes.TrimSpace(r.body))
	}
	return err
}

// platform is an OCI platform, as the API encodes it.
type platform struct {
	OS           string `json:"os"`
	Architecture string `json:"architecture"`
	Variant      string `json:"variant,omitempty"`
}

// platformOf parses the platform parameter of a create: OS/ARCHITECTURE[/VARIANT], or one of the first two, with the host's value for the
// other. The engine normalises architecture names itself. It returns false if text is empty or invalid.
func platformOf(text string) (platform, bool) {
	parts := strings.Split(strings.ToLower(text), "/")
	switch {
	case text == "" || len(parts) > 3:
		return platform{}, false
	case len(parts) == 3:
		return platform{parts[0], parts[1], parts[2]}, true
	case len(parts) == 2:
		return platform{parts[0], parts[1], ""}, true
	case parts[0] == goruntime.GOOS:
		return platform{parts[0], goruntime.GOARCH, ""}, true
	}
	return platform{goruntime.GOOS, parts[0], ""}, true
}
