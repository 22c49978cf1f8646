package server

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/wire"
	"weave.example/weave/internal/view/render"
)

// response is the answer to a request. The zero value is status 200 without a body.
type response struct {
	code        int
	contentType string
	body        string
}

var noContent = response{code: http.StatusNoContent}

// asText returns text for a terminal, with control characters escaped.
func asText(text string) response { return asRaw(render.Visible(text)) }

// asRaw returns text without escaping, for content that the user wrote or formatted.
func asRaw(text string) response {
	return response{contentType: "text/plain; charset=utf-8", body: strings.ToValidUTF8(text, "\ufffd")}
}

// asJSON returns v, which must be plain data, as JSON followed by end.
func asJSON(v any, end string) response {
	text, _ := json.Marshal(v)
	return response{contentType: wire.TypeJSON, body: string(text) + end}
}

// plain returns the response for a reply that has no adapter: nothing for None and Warnings, text for a string or a value that has a text,
// and JSON for the rest.
func plain(reply any) response {
	switch reply := reply.(type) {
	case api.None, api.Warnings:
		return noContent
	case string:
		return asText(reply)
	case encoding.TextMarshaler:
		return asText(fmt.Sprint(reply))
	}
	return asJSON(reply, "\n")
}

func (out response) write(w http.ResponseWriter) {
	if out.contentType != "" {
		w.Header().Set("Content-Type", out.contentType)
	}
	w.WriteHeader(cmp.Or(out.code, http.StatusOK))
	_, _ = io.WriteString(w, out.body)
}

// fail writes an error, with the status of its kind.
func fail(w http.ResponseWriter, err error) {
	status, text := wire.FromError(err)
	http.Error(w, render.Visible(text), status)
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
