package api

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	readOnlyText   = "this address is read-only; use the unix socket in the run directory"
	resolveTimeout = 10 * time.Second // for all names of one request
)

// readRoutes returns the read-only routes, which any local user may call.
func (s *Server) readRoutes() router {
	mux := router{http.NewServeMux()}
	s.addReadRoutes(mux)
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet || r.Method == http.MethodHead {
			http.NotFound(w, r)
			return
		}
		http.Error(w, readOnlyText, http.StatusForbidden)
	})
	return mux
}

func (s *Server) addReadRoutes(mux router) {
	if s.backends.Reporter != nil {
		mux.Handle("GET /status", s.status(RenderStatus))
		mux.Handle("GET /status/targets", s.status(RenderTargets))
		mux.Handle("GET /status/connections", s.status(RenderConnections))
		mux.Handle("GET /status/peers", s.status(RenderPeers))
		mux.Handle("GET /status/networks", s.status(RenderNetworks))
		if s.backends.Space != nil {
			mux.Handle("GET /status/ipam", s.status(RenderSpace))
			mux.Handle("GET /status/ipam/check", s.status(RenderSpaceCheck))
		}
		if s.backends.Names != nil {
			mux.Handle("GET /status/dns", s.status(RenderNames))
		}
		mux.Handle("GET /report", s.report)
	}
	if s.backends.Metrics != nil {
		mux.HandleFunc("GET /metrics", s.backends.Metrics.ServeHTTP)
	}
}

// writeRoutes returns all routes.
func (s *Server) writeRoutes() router {
	mux, b := router{http.NewServeMux()}, s.backends
	s.addReadRoutes(mux)
	mux.Handle("GET /version", textRoute(func() string { return Version + "\n" }))
	mux.Handle("GET /instance", textRoute(func() string { return s.cfg.Instance + "\n" }))
	mux.Handle("DELETE /peer", s.handOver)
	for _, group := range []struct {
		backend any
		add     func(router)
	}{
		{b.Peers, s.addPeerRoutes},
		{b.Attacher, s.addAttachRoutes},
		{b.Secrets, s.addPasswordRoutes},
		{b.Lifecycle, s.addLifecycleRoutes},
		{b.Members, s.addMemberRoutes},
		{b.Inviter, s.addInviteRoutes},
		{b.Holders, s.addHolderRoutes},
		{b.Space, s.addSpaceRoutes},
		{b.Names, s.addNameRoutes},
		{b.Hooks, s.addHookRoutes},
		{b.Networks, s.addNetworkRoutes},
		{b.Proxies, s.addProxyRoutes},
		{b.Exposer, s.addExposeRoutes},
		{b.Services, s.addServiceRoutes},
		{b.Policies, s.addPolicyRoutes},
		{b.Pods, s.addPodRoutes},
		{b.States, s.addStateRoutes},
		{b.Endpoints, s.addEndpointRoutes},
		{b.Clients, s.addClientRoutes},
		{b.Surveyor, s.addSurveyRoutes},
		{b.Capturer, s.addCaptureRoutes},
		{b.Tracer, s.addTraceRoutes},
		{b.AllHosts, s.addAllHostsRoutes},
	} {
		if group.backend != nil {
			group.add(mux)
		}
	}
	return mux
}

// status serves a rendered report. Until the daemon is ready, it sends the same text with status 503, so a waiting client sees the reason
// without a second request.
func (s *Server) status(render func(Report) string) handler {
	return func(*http.Request) (response, error) {
		report := s.backends.Reporter.Report()
		out := asText(render(report))
		if !report.Ready {
			out.code = http.StatusServiceUnavailable
		}
		return out, nil
	}
}

func (s *Server) report(r *http.Request) (response, error) {
	if slices.Contains(r.Header.Values("Accept"), typeJSON) {
		text, err := json.MarshalIndent(s.backends.Reporter.Report(), "", "    ")
		return response{contentType: typeJSON, body: Visible(string(text)) + "\n"}, err
	}
	formats := r.Form["format"]
	if len(formats) != 1 {
		return response{}, BadRequest("error: must supply one format parameter")
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), templateTime, errTemplateTime)
	defer cancel()
	text, err := executeTemplate(ctx, formats[0], s.backends.Reporter.Report())
	if err != nil {
		return response{}, BadRequest(err.Error())
	}
	return asRaw(text), nil
}

func (s *Server) addPeerRoutes(mux router) {
	mux.Handle("POST /connect", s.connect)
	mux.Handle("POST /forget", func(r *http.Request) (response, error) {
		return response{}, s.backends.Peers.Forget(r.Context(), r.Form["peer"])
	})
}

// connect adds the targets that are valid and resolve. If any do not, it answers 400 with one line for each.
func (s *Server) connect(r *http.Request) (out response, err error) {
	good, problems := s.checkTargets(r.Context(), r.Form["peer"])
	if len(problems) > 0 { // a response rather than an error, so that it can carry warnings
		out = asText(lines(problems))
		out.code = http.StatusBadRequest
	}
	replace := r.Form.Get("replace") == "true"
	if len(good) > 0 || (replace && len(problems) == 0) {
		err = s.backends.Peers.Connect(r.Context(), good, replace)
	}
	if err == nil && len(good) > 0 && s.backends.Secrets != nil {
		out.warnings = s.backends.Secrets.TargetWarnings(r.Context(), good)
	}
	return out, err
}

// checkTargets resolves the targets concurrently, so that a slow name server delays the request only once.
func (s *Server) checkTargets(ctx context.Context, targets []string) (good, problems []string) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	errs := make([]error, len(targets))
	var lookups sync.WaitGroup
	for i, target := range targets {
		lookups.Go(func() { errs[i] = CheckTarget(ctx, s.cfg.Resolver, target) })
	}
	lookups.Wait()
	for i, target := range targets {
		if errs[i] == nil {
			good = append(good, target)
		} else {
			problems = append(problems, errs[i].Error())
		}
	}
	return good, problems
}

func (s *Server) addLifecycleRoutes(mux router) {
	b := s.backends.Lifecycle
	mux.Handle("POST /stop", func(*http.Request) (response, error) {
		b.Stop()
		return noContent, nil
	})
	mux.Handle("POST /reset", func(r *http.Request) (response, error) {
		err := b.Reset(r.Context())
		if err == nil {
			b.Stop()
		}
		return noContent, err
	})
}

func (s *Server) addStateRoutes(mux router) {
	b := s.backends.States
	mux.Handle("GET /backup", func(*http.Request) (response, error) {
		var state strings.Builder // buffered, so that a failure cannot look like a short backup
		err := b.Backup(&state)
		return response{contentType: "application/octet-stream", body: state.String()}, err
	})
	mux.Handle("POST /restart", func(*http.Request) (response, error) { return noContent, b.Restart() })
}
