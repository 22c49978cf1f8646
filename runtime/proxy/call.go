package proxy

import (
	"net/url"
	"regexp"
	"strings"
)

// kind classifies a request by what the proxy does with it.
type kind uint8

const (
	other       kind = iota // passes unchanged
	create                  // creates a container, which is changed to start with the shim
	start                   // starts or restarts a container; the response waits until it is attached
	inspect                 // inspects a container; may be changed to show its weave addresses
	exec                    // creates an exec, which is changed to wait like its container
	execInspect             // inspects an exec, which includes its container in old API versions
	newNetwork              // creates a network, which another host may have created already
	commit                  // commits a container to an image, which must start without the shim
	stream                  // attaches to a container or starts an exec: the connection may become a raw stream
)

// call is a request's method and target, parsed as the engine parses them.
type call struct {
	kind   kind
	prefix string // "/v1.41", or "" if the client names no API version
	id     string // the client's name or ID for the container or exec
	query  url.Values
}

var (
	version = regexp.MustCompile(`^/v[0-9][0-9.]*`)
	// path allows slashes in IDs, because linked containers once had names such as a/b.
	path = regexp.MustCompile(`^/(containers|exec)/(.+)$`)
	// streamPath also matches the routes of Podman's own API.
	streamPath = regexp.MustCompile(`^(/libpod)?/(containers/.+/attach|exec/.+/start)$`)
)

// callOf classifies a request.
func callOf(method, target string) call {
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return call{}
	}
	// The engine routes by the unescaped path, also for slashes in names.
	c := call{prefix: version.FindString(u.Path), query: u.Query()}
	route := u.Path[len(c.prefix):]
	if method == "POST" && route == "/commit" {
		c.kind, c.id = commit, c.query.Get("container")
		return c
	}
	if method == "POST" && route == "/networks/create" {
		c.kind = newNetwork
		return c
	}
	if method == "POST" && streamPath.MatchString(route) {
		c.kind = stream
		return c
	}
	m := path.FindStringSubmatch(route)
	if m == nil {
		return c
	}
	rest := m[2]
	if m[1] == "containers" && rest == "create" && method == "POST" {
		c.kind = create
		return c
	}
	cut := strings.LastIndexByte(rest, '/')
	if cut <= 0 {
		return c
	}
	c.id = rest[:cut]
	switch method + " " + m[1] + " " + rest[cut+1:] {
	case "POST containers start", "POST containers restart":
		c.kind = start
	case "POST containers exec":
		c.kind = exec
	case "GET containers json":
		c.kind = inspect
	case "GET exec json":
		c.kind = execInspect
	}
	return c
}

// containerPath returns the path of an operation on the call's container, in the client's API version.
func (c call) containerPath(operation string) string {
	return c.prefix + "/containers/" + escapeName(c.id) + "/" + operation
}

// before reports whether the client's API version is older than major.minor. No version means the newest.
func (c call) before(major, minor int) bool {
	if c.prefix == "" {
		return false
	}
	var v [2]int
	for i, part := range strings.SplitN(strings.TrimPrefix(c.prefix, "/v"), ".", 3) {
		if i == len(v) {
			break
		}
		for _, ch := range part {
			v[i] = min(v[i]*10+int(ch-'0'), 1<<20)
		}
	}
	return v[0] < major || v[0] == major && v[1] < minor
}
