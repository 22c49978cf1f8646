package server

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/wire"
)

const readOnlyText = "this address is read-only; use the unix socket in the run directory"

// A route serves one operation at one pattern.
type route struct {
	api.Handler
	// read completes the request that package wire has decoded. It may be nil.
	read func(r *http.Request, request any) error
	// answer writes the reply for a caller that does not accept wire.TypeReply. It may be nil.
	answer func(w http.ResponseWriter, r *http.Request, request, reply any)
}

// routes holds routes by their patterns.
type routes map[string]*route

// newRoutes returns the routes of handlers, with the adapters of those that were released.
func (s *Server) newRoutes(handlers []api.Handler) routes {
	all := routes{}
	for _, h := range handlers {
		if all[h.Route] != nil {
			panic("two handlers for " + h.Route)
		}
		if h.Route != "" {
			all[h.Route] = &route{Handler: h}
		}
	}
	s.addReleased(all)
	return all
}

// serve answers a request whose form is parsed.
func (s *Server) serve(rt *route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request any
		reply, err := rt.Serve(r.Context(), func(empty any) error {
			request = empty
			if err := wire.ReadRequest(r, request); err != nil || rt.read == nil {
				return err
			}
			return rt.read(r, request)
		})
		if warner, ok := reply.(interface{ Warned() []string }); ok {
			for _, text := range warner.Warned() {
				w.Header().Add(wire.HeaderWarning, strings.Join(strings.Fields(text), " "))
			}
		}
		events, lasts := reply.(events)
		switch {
		case err != nil:
			fail(w, err)
		case accepts(r, wire.TypeReply) && !lasts:
			asJSON(reply, "\n").write(w)
		case rt.answer != nil:
			rt.answer(w, r, request, reply)
		case lasts:
			s.sendEvents(w, r, events)
		default:
			plain(reply).write(w)
		}
	})
}

func accepts(r *http.Request, mediaType string) bool {
	return slices.Contains(r.Header.Values("Accept"), mediaType)
}

// mux returns a ServeMux with the metrics, and with all routes or only the public ones.
func (s *Server) mux(all bool) *http.ServeMux {
	mux := http.NewServeMux()
	for pattern, rt := range s.routes {
		if all || rt.Public {
			mux.Handle(pattern, s.serve(rt))
		}
	}
	if s.cfg.Metrics != nil {
		mux.Handle("GET /metrics", s.cfg.Metrics)
	}
	if !all {
		mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet || r.Method == http.MethodHead {
				http.NotFound(w, r)
				return
			}
			http.Error(w, readOnlyText, http.StatusForbidden)
		})
	}
	return mux
}

// The functions below adapt the route of an operation. They do nothing if the daemon lacks it.

// write makes a route answer by a function.
func write[Q, R any](all routes, op api.Op[Q, R], f func(http.ResponseWriter, *http.Request, Q, R)) {
	if rt := all[op.Route]; rt != nil {
		rt.answer = func(w http.ResponseWriter, r *http.Request, request, reply any) { f(w, r, *request.(*Q), reply.(R)) }
	}
}

// answer is like write for a response that is complete at once.
func answer[Q, R any](all routes, op api.Op[Q, R], f func(Q, R) response) {
	write(all, op, func(w http.ResponseWriter, _ *http.Request, request Q, reply R) { f(request, reply).write(w) })
}

// text makes a route answer with a text for a terminal.
func text[Q, R any](all routes, op api.Op[Q, R], f func(R) string) {
	answer(all, op, func(_ Q, reply R) response { return asText(f(reply)) })
}

// answerAny makes a route give the same response for every reply.
func answerAny(all routes, pattern string, out response) {
	if rt := all[pattern]; rt != nil {
		rt.answer = func(w http.ResponseWriter, _ *http.Request, _, _ any) { out.write(w) }
	}
}

// alias serves an operation at a pattern. read completes the request, from the pattern's wildcards for instance.
func alias[Q, R any](all routes, op api.Op[Q, R], pattern string, read func(*http.Request, *Q) error) {
	if rt := all[op.Route]; rt != nil {
		all[pattern] = &route{rt.Handler, func(r *http.Request, request any) error { return read(r, request.(*Q)) }, rt.answer}
	}
}

// succeeding returns a route that does nothing.
func succeeding(out response) *route {
	return &route{
		Serve:  func(context.Context, func(any) error) (any, error) { return api.None{}, nil },
		answer: func(w http.ResponseWriter, _ *http.Request, _, _ any) { out.write(w) },
	}
}
