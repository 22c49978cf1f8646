package proxy

import (
	"bytes"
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
	requestTimeout = 30 * time.Second // for a question of ours to the engine
	maxInspect     = 64 << 20         // bytes of what the engine answers to an inspection
	maxRequest     = 16 << 20         // bytes of a request that we change
	contentType    = "Content-Type"
	jsonType       = "application/json"
	noImage        = "No such image: "
)

// engine is the upstream.
type engine struct {
	network, address string
	http             *http.Client // for our own questions
}

// newEngine reads unix:///PATH or tcp://HOST:PORT.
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

// failure is an error as the engine words them.
func failure(c call, status int, text string) *reply {
	if c.before(1, 24) { // Docker's errors were plain text then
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

// message is the text of an engine's error; what is given if it has none.
func (r *reply) message(fallback string) string {
	var body struct{ Message string }
	if json.Unmarshal(r.body, &body) != nil || body.Message == "" {
		return fallback
	}
	return body.Message
}

// ask has the engine answer a question of ours.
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

// image is what an image gives containers that do not say otherwise.
type image struct {
	Entrypoint, Cmd words
	Env             []string
	Labels          map[string]string
}

// image asks for one. The reply, if there is one, is for the client in place of what it asked for.
func (e *engine) image(ctx context.Context, c call, name string) (image, *reply) {
	path := c.prefix + "/images/" + escapeName(name) + "/json"
	if wanted, ok := platformOf(c.query.Get("platform")); ok {
		// An image may hold several. Only version 1.49 of the API tells them apart, which the client may not speak: without
		// a version the engine takes its newest. Older engines ignore the question.
		path = "/images/" + escapeName(name) + "/json?platform=" + url.QueryEscape(wanted.query())
	}
	r, err := e.ask(ctx, http.MethodGet, path)
	switch {
	case err != nil:
		return image{}, notConnected(c, err)
	case r.status == http.StatusNotFound:
		text := r.message(noImage + name)
		if i := strings.LastIndex(text, noImage); i > 0 { // Docker 20.10 says it twice to this question, and once to clients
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

// escapeName makes an image's name part of a path, whose slashes stay: registry/name:tag.
func escapeName(name string) string {
	parts := strings.Split(name, "/")
	for i := range parts {
		parts[i] = url.PathEscape(parts[i])
	}
	return strings.Join(parts, "/")
}

// container is what we need to know of one.
type container struct {
	ID     string
	Config struct {
		Entrypoint, Cmd      words
		Env                  []string
		Hostname, Domainname string
	}
	Mounts []struct{ Destination string }
	// Volumes is in place of Mounts before version 1.20 of the API.
	Volumes    map[string]string
	HostConfig struct{ NetworkMode string }
	State      struct {
		Running       bool
		Pid, ExitCode int
	}
}

// waits tells that it was made to start with the shim, and has it.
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

// container asks for one; false if the engine will have its own word to say about the request that asked.
func (e *engine) container(ctx context.Context, c call) (container, bool) {
	r, err := e.ask(ctx, http.MethodGet, c.containerPath("json"))
	if err != nil || r.status != http.StatusOK {
		return container{}, false
	}
	var info container
	if err := json.Unmarshal(r.body, &info); err != nil {
		return container{}, false
	}
	return info, true
}

// stat looks at a file of a container, whether that runs or not. What a link leads to is not looked at.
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

// stop ends a container, and returns when it has ended.
func (e *engine) stop(ctx context.Context, c call) error {
	r, err := e.ask(ctx, http.MethodPost, c.containerPath("stop?t=1"))
	if err == nil && r.status >= 400 && r.status != http.StatusNotFound {
		err = fmt.Errorf("stop: status %d: %s", r.status, bytes.TrimSpace(r.body))
	}
	return err
}

// kill ends a container; one that has ended is fine.
func (e *engine) kill(ctx context.Context, c call) error {
	r, err := e.ask(ctx, http.MethodPost, c.containerPath("kill"))
	if err != nil {
		return err
	}
	if r.status >= 300 && r.status != http.StatusConflict && r.status != http.StatusNotFound {
		return fmt.Errorf("kill: status %d: %s", r.status, bytes.TrimSpace(r.body))
	}
	return nil
}

// platform is what the API calls an OCI platform.
type platform struct {
	OS           string `json:"os"`
	Architecture string `json:"architecture"`
	Variant      string `json:"variant,omitempty"`
}

// platformOf reads what a request to create a container says: OS/ARCHITECTURE[/VARIANT], or one of the first two alone, for which the
// other is the host's. The engine knows other spellings of architectures itself. false: there is none.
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

// query is the platform as the inspection of an image takes it.
func (p platform) query() string {
	text, _ := json.Marshal(p) // strings always are JSON
	return string(text)
}
