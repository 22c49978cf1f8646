package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
)

const (
	typeJSON = "application/json"
	// warningHeader is the response header for warnings to the user, one value per warning.
	warningHeader = "Weave-Warning"
)

// handler answers a request whose form is parsed. If it returns an error, the response is ignored.
type handler func(r *http.Request) (response, error)

// response is a handler's answer. The zero value is status 200 without a body.
type response struct {
	code        int
	contentType string
	body        string
	warnings    []string
}

var noContent = response{code: http.StatusNoContent}

// asText returns text for a terminal, with control characters escaped.
func asText(text string) response { return asRaw(Visible(text)) }

// asRaw returns text without escaping, for content that the user wrote or formatted.
func asRaw(text string) response {
	return response{contentType: "text/plain; charset=utf-8", body: strings.ToValidUTF8(text, "\ufffd")}
}

// asJSON returns v, which must be plain data, as JSON followed by end.
func asJSON(v any, end string) response {
	text, _ := json.Marshal(v)
	return response{contentType: typeJSON, body: string(text) + end}
}

// with returns the response with warnings for the user.
func (r response) with(warnings []string) response {
	r.warnings = warnings
	return r
}

// router is a ServeMux for handlers.
type router struct{ *http.ServeMux }

// Handle registers h and writes its responses and errors.
func (mux router) Handle(pattern string, h handler) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		out, err := h(r)
		if err != nil {
			fail(w, err)
			return
		}
		for _, text := range out.warnings {
			w.Header().Add(warningHeader, strings.Join(strings.Fields(text), " "))
		}
		if out.contentType != "" {
			w.Header().Set("Content-Type", out.contentType)
		}
		w.WriteHeader(cmp.Or(out.code, http.StatusOK))
		_, _ = io.WriteString(w, out.body)
	})
}

// textRoute returns a handler that takes no parameters and cannot fail.
func textRoute(text func() string) handler {
	return func(*http.Request) (response, error) { return asText(text()), nil }
}

// jsonRoute returns a handler whose request and response are JSON.
func jsonRoute[Q, R any](do func(context.Context, Q) (R, error)) handler {
	return func(r *http.Request) (response, error) {
		var req Q
		if err := json.NewDecoder(r.Body).Decode(&req); err != nil {
			return response{}, BadRequest("error: cannot decode the request: " + err.Error())
		}
		reply, err := do(r.Context(), req)
		return asJSON(reply, "\n"), err
	}
}

// fail writes an error, with its status if it is a StatusError.
func fail(w http.ResponseWriter, err error) {
	code := http.StatusInternalServerError
	if se, ok := errors.AsType[*StatusError](err); ok && se.Code >= 200 && se.Code <= 599 {
		code = se.Code
	}
	http.Error(w, Visible(err.Error()), code)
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
