package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/fair"
	"weave.example/weave/internal/view/ui"
)

// maxWatchers limits the concurrent surveys, and the streams of flows, on the TCP listener, so that open pages leave connections for readers of the status.
const maxWatchers = 16

// addPage adds the page, the survey and the flows to the routes of the TCP listener at Config.HTTPAddr.
func (s *Server) addPage(mux *http.ServeMux) {
	surveys := http.NewServeMux()
	for _, pattern := range []string{api.GetSurvey.Route, api.WatchSurvey.Route} {
		surveys.Handle(pattern, s.serve(s.routes[pattern]))
	}
	limited := atMost(maxWatchers, surveys)
	for pattern, h := range map[string]http.Handler{
		"GET /{$}": http.HandlerFunc(ui.Serve), "GET /ui/": http.HandlerFunc(ui.Serve), api.GetSurvey.Route: limited, api.WatchSurvey.Route: limited,
		api.WatchFlows.Route: atMost(maxWatchers, withoutQuery(s.serve(s.routes[api.WatchFlows.Route]))),
	} {
		mux.Handle(pattern, withPageHeaders(onlyOwnSite(h)))
	}
}

// withoutQuery hides a request's parameters. Those of the flows would reveal any label of containers to every reader of the page.
func withoutQuery(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.RawQuery, r.Form = "", url.Values{}
		next.ServeHTTP(w, r)
	})
}

func withPageHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", ui.ContentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("X-Frame-Options", "DENY")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Connection", "close") // a browser would keep six of the listener's connections idle
		next.ServeHTTP(w, r)
	})
}

// atMost serves n requests at a time, which it shares among the clients. It refuses more.
func atMost(n int, next http.Handler) http.Handler {
	places := &fair.Table{Limit: n}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := connOf(r)
		if excess := places.Add(c); excess == c {
			http.Error(w, fmt.Sprintf("%d readers watch the network already; close a page, or use 'weave top'", n), http.StatusServiceUnavailable)
			return
		} else if excess != nil {
			_ = excess.Close()
		}
		defer places.Remove(c)
		next.ServeHTTP(w, r)
	})
}

// pageAddress implements api.GetPage.
func (s *Server) pageAddress(context.Context) (string, error) {
	const remedy = "launch weave with a free address, such as --http-addr 127.0.0.1:6784"
	l, err := s.http.state()
	switch {
	case l != nil && s.hasPage(s.http, l):
		return pageURL(l.Addr().(*net.TCPAddr).AddrPort()) + s.token() + "/", nil
	case err != nil:
		return "", api.Invalid(fmt.Sprintf("there is no page: %v; %s", err, remedy))
	case s.cfg.HTTPAddr == "":
		return "", api.Invalid("there is no page, because --http-addr is empty; " + remedy)
	}
	return "", api.Invalid("there is no page, because --http-addr is a unix socket; " + remedy)
}

// pageURL returns the address at which a browser on this host reaches a listener.
func pageURL(at netip.AddrPort) string {
	addr := at.Addr().Unmap()
	if addr.IsUnspecified() { // Go listens on both families
		addr = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	return (&url.URL{Scheme: "http", Host: netip.AddrPortFrom(addr, at.Port()).String(), Path: "/"}).String()
}
