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
	id     string // the client's name or ID for the container or exec; "" if the proxy does not need it
	query  url.Values
}

var (
	version = regexp.MustCompile(`^/v[0-9][0-9.]*`)
	// path allows slashes in IDs, because linked containers once had names such as a/b.
	path = regexp.MustCompile(`^((?:/libpod)?/(?:containers|exec))/(.+)(/[^/]+)$`)
)

// kinds classifies requests by method and route. The routes below /libpod belong to Podman's own API.
var kinds = map[string]kind{
	"POST /commit": commit, "POST /networks/create": newNetwork, "POST /containers/create": create,
	"POST /containers/ID/start": start, "POST /containers/ID/restart": start, "POST /containers/ID/exec": exec,
	"GET /containers/ID/json": inspect, "GET /exec/ID/json": execInspect,
	"POST /containers/ID/attach": stream, "POST /exec/ID/start": stream,
	"POST /libpod/containers/ID/attach": stream, "POST /libpod/exec/ID/start": stream,
}

// callOf classifies a request.
func callOf(method, target string) call {
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return call{}
	}
	// The engine routes by the unescaped path, also for slashes in names.
	c := call{prefix: version.FindString(u.Path), query: u.Query()}
	route := u.Path[len(c.prefix):]
	if m := path.FindStringSubmatch(route); m != nil {
		c.id, route = m[2], m[1]+"/ID"+m[3]
	}
	switch c.kind = kinds[method+" "+route]; c.kind {
	case commit:
		c.id = c.query.Get("container")
	case other, stream:
		c.id = ""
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
