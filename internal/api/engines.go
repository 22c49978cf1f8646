package api

import (
	"context"
	"net/http"
	"strings"
)

// Proxies gives access to the Docker API proxy.
type Proxies interface {
	// ProxyAddresses returns the proxy's endpoints, the one for users first. The error says why there are none.
	ProxyAddresses() ([]string, error)
}

// Proxy describes the Docker API proxy.
type Proxy struct {
	Addresses []string
}

func (s *Server) addProxyRoutes(mux *http.ServeMux) {
	b := s.backends.Proxies
	if b == nil {
		return
	}
	mux.HandleFunc("GET /proxyaddrs", func(w http.ResponseWriter, _ *http.Request) {
		addresses, err := b.ProxyAddresses()
		if err != nil {
			fail(w, &StatusError{Code: http.StatusNotFound, Text: err.Error()})
			return
		}
		writeText(w, strings.Join(addresses, "\n")+"\n")
	})
}

func renderProxy(line func(label, value string), p *Proxy) {
	line("Service", "proxy")
	line("Address", list(p.Addresses))
}

// ProxyAddresses fetches the proxy's endpoints. If there is no proxy, the error is a *StatusError with the reason.
func (c *Client) ProxyAddresses(ctx context.Context) ([]string, error) {
	text, err := c.get(ctx, "/proxyaddrs")
	return strings.Fields(text), err
}

// Runtime describes the container engines.
type Runtime struct {
	Engines []Engine
}

// Engine describes one container engine.
type Engine struct {
	Name      string // "docker", "podman"
	Endpoint  string
	Connected bool
	Version   string // "" = it never answered
	Reason    string // why it is not connected
}

func renderRuntime(line func(label, value string), r *Runtime) {
	line("Service", "runtime")
	for _, e := range r.Engines {
		state := e.Version + " at " + e.Endpoint
		if !e.Connected {
			state = "not reachable at " + e.Endpoint + " (" + e.Reason + "), trying again"
		}
		line(strings.ToUpper(e.Name[:1])+e.Name[1:], state)
	}
}
