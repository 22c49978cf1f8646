package api

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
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
func (s *Server) readRoutes() *http.ServeMux {
	mux := http.NewServeMux()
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

func (s *Server) addReadRoutes(mux *http.ServeMux) {
	if s.backends.Reporter != nil {
		mux.HandleFunc("GET /status", s.status(RenderStatus))
		mux.HandleFunc("GET /status/targets", s.status(RenderTargets))
		mux.HandleFunc("GET /status/connections", s.status(RenderConnections))
		mux.HandleFunc("GET /status/peers", s.status(RenderPeers))
		mux.HandleFunc("GET /status/networks", s.status(RenderNetworks))
		if s.backends.Space != nil {
			mux.HandleFunc("GET /status/ipam", s.status(RenderSpace))
			mux.HandleFunc("GET /status/ipam/check", s.status(RenderSpaceCheck))
		}
		if s.backends.Names != nil {
			mux.HandleFunc("GET /status/dns", s.status(RenderNames))
		}
		mux.HandleFunc("GET /report", s.report)
	}
	if s.backends.Metrics != nil {
		mux.Handle("GET /metrics", s.backends.Metrics)
	}
}

// writeRoutes returns all routes.
func (s *Server) writeRoutes() *http.ServeMux {
	mux := http.NewServeMux()
	s.addReadRoutes(mux)
	mux.HandleFunc("GET /version", func(w http.ResponseWriter, _ *http.Request) { writeText(w, Version+"\n") })
	mux.HandleFunc("GET /instance", func(w http.ResponseWriter, _ *http.Request) { writeText(w, s.cfg.Instance+"\n") })
	if s.backends.Peers != nil {
		mux.HandleFunc("POST /connect", s.connect)
		mux.HandleFunc("POST /forget", s.forget)
	}
	if s.backends.Attacher != nil {
		mux.HandleFunc("POST /attach", addressRoute(parseAttach, s.backends.Attacher.Attach))
		mux.HandleFunc("DELETE /attach", addressRoute(parseAttach, s.backends.Attacher.Detach))
		mux.HandleFunc("GET /ps", s.ps)
	}
	if s.backends.Secrets != nil {
		s.addPasswordRoutes(mux)
	}
	if s.backends.Lifecycle != nil {
		mux.HandleFunc("POST /stop", s.stop)
		mux.HandleFunc("POST /reset", s.reset)
	}
	s.addMemberRoutes(mux)
	s.addInviteRoutes(mux)
	s.addSpaceRoutes(mux)
	s.addNameRoutes(mux)
	s.addHookRoutes(mux)
	s.addNetworkRoutes(mux)
	s.addProxyRoutes(mux)
	s.addExposeRoutes(mux)
	s.addServiceRoutes(mux)
	s.addPolicyRoutes(mux)
	s.addPodRoutes(mux)
	s.addStateRoutes(mux)
	s.addEndpointRoutes(mux)
	return mux
}

// guard limits the body, parses the form, and turns a panic into an error response. One bad request must not take the switch down.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if p := recover(); p != nil && p != http.ErrAbortHandler { // net/http compares with == too
				s.cfg.Log.Error("request panicked", "method", r.Method, "path", r.URL.Path, "panic", p)
				http.Error(w, "internal error; see the log", http.StatusInternalServerError)
			}
		}()
		r.Body = http.MaxBytesReader(w, r.Body, maxBody)
		if err := r.ParseForm(); err != nil {
			http.Error(w, "cannot read the request: "+err.Error(), http.StatusBadRequest)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// jsonRoute returns a handler whose request and response are JSON.
func jsonRoute[Q, R any](do func(context.Context, Q) (R, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var req Q
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
			fail(w, BadRequest("error: the request is no JSON that is known here: "+err.Error()))
			return
		}
		reply, err := do(r.Context(), req)
		answerJSON(w, reply, err)
	}
}

// answerJSON writes reply as JSON, or err if it is not nil.
func answerJSON(w http.ResponseWriter, reply any, err error) {
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(reply)
}

// answerList writes a list as JSON. Unlike answerJSON, it adds no trailing newline.
func answerList(w http.ResponseWriter, list any) {
	text, _ := json.Marshal(list) // plain data
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(text)
}

// answerText writes text, or err if it is not nil.
func answerText(w http.ResponseWriter, text string, err error) {
	if err != nil {
		fail(w, err)
		return
	}
	writeText(w, text)
}

// answerDone writes status 204 with the warnings, or err if it is not nil.
func answerDone(w http.ResponseWriter, warnings []string, err error) {
	if err != nil {
		fail(w, err)
		return
	}
	warn(w, warnings)
	w.WriteHeader(http.StatusNoContent)
}

// status serves a rendered report. Until the daemon is ready, it sends the same text with status 503, so a waiting client sees the reason
// without a second request.
func (s *Server) status(render func(Report) string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		report := s.backends.Reporter.Report()
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if !report.Ready {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = io.WriteString(w, Visible(render(report)))
	}
}

func (s *Server) report(w http.ResponseWriter, r *http.Request) {
	if slices.Contains(r.Header.Values("Accept"), "application/json") {
		text, err := json.MarshalIndent(s.backends.Reporter.Report(), "", "    ")
		if err != nil {
			fail(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, Visible(string(text))+"\n")
		return
	}
	formats := r.Form["format"]
	if len(formats) != 1 {
		http.Error(w, "error: must supply one format parameter", http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeoutCause(r.Context(), templateTime, errTemplateTime)
	defer cancel()
	text, err := executeTemplate(ctx, formats[0], s.backends.Reporter.Report())
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	writeRaw(w, text)
}

// connect adds the targets that are valid and resolve. If any do not, it answers 400 with one line for each.
func (s *Server) connect(w http.ResponseWriter, r *http.Request) {
	good, problems := s.checkTargets(r.Context(), r.Form["peer"])
	replace := r.Form.Get("replace") == "true"
	if len(good) > 0 || (replace && len(problems) == 0) {
		if err := s.backends.Peers.Connect(r.Context(), good, replace); err != nil {
			fail(w, err)
			return
		}
		if len(good) > 0 && s.backends.Secrets != nil {
			warn(w, s.backends.Secrets.Refusals(r.Context(), good))
		}
	}
	if len(problems) > 0 {
		http.Error(w, strings.Join(problems, "\n"), http.StatusBadRequest)
	}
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

func (s *Server) forget(w http.ResponseWriter, r *http.Request) {
	if err := s.backends.Peers.Forget(r.Context(), r.Form["peer"]); err != nil {
		fail(w, err)
	}
}

// addressRoute returns a handler that adds or removes addresses and responds with them.
func addressRoute[R any](parse func(url.Values) (R, error), act func(context.Context, R) (AttachReply, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		req, err := parse(r.Form)
		if err != nil {
			fail(w, err)
			return
		}
		reply, err := act(r.Context(), req)
		if err != nil {
			fail(w, err)
			return
		}
		warn(w, reply.Warnings)
		writeText(w, renderAddresses(reply.Addresses))
	}
}

// warningHeader is the response header for warnings to the user, one value per warning.
const warningHeader = "Weave-Warning"

func warn(w http.ResponseWriter, warnings []string) {
	for _, text := range warnings {
		w.Header().Add(warningHeader, strings.Join(strings.Fields(text), " "))
	}
}

func (s *Server) ps(w http.ResponseWriter, r *http.Request) {
	names := r.Form["name"]
	containers, err := s.backends.Attacher.Containers(r.Context(), names)
	if err != nil {
		fail(w, err)
		return
	}
	if r.Form.Get("show") != "names" {
		for i := range containers {
			containers[i].Name = ""
		}
	}
	if s.backends.Reporter != nil { // as warnings, because scripts parse the list
		warn(w, sharedTexts(s.backends.Reporter.Report().IPAM, names))
	}
	writeText(w, RenderContainers(containers, len(names) > 0))
}

func (s *Server) stop(w http.ResponseWriter, r *http.Request) {
	noContent(w, r)
	s.backends.Lifecycle.Stop()
}

func (s *Server) reset(w http.ResponseWriter, r *http.Request) {
	if err := s.backends.Lifecycle.Reset(r.Context()); err != nil {
		fail(w, err)
		return
	}
	noContent(w, r)
	s.backends.Lifecycle.Stop()
}

func noContent(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }

// writeText writes text for a terminal, with control characters escaped.
func writeText(w http.ResponseWriter, text string) { writeRaw(w, Visible(text)) }

// writeRaw writes text without escaping, for content that the user wrote or formatted.
func writeRaw(w http.ResponseWriter, text string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, strings.ToValidUTF8(text, "\ufffd"))
}

func fail(w http.ResponseWriter, err error) {
	code := http.StatusInternalServerError
	if se, ok := errors.AsType[*StatusError](err); ok && se.Code >= 200 && se.Code <= 599 {
		code = se.Code
	}
	http.Error(w, Visible(err.Error()), code)
}
