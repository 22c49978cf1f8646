package wire

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"weave.example/weave/internal/api"
)

// Media types.
const (
	TypeJSON  = "application/json"
	TypeReply = "application/vnd.weave.reply+json" // an operation's reply, whatever else its route answers
)

// Headers of responses.
const (
	HeaderWarning = "Weave-Warning" // one value per warning
	HeaderAddress = "Weave-Address" // the remote IP:PORT of an upgraded connection
)

// UpgradeStream is the protocol that turns a connection into a raw stream (RFC 9110, section 7.8).
const UpgradeStream = "weave-stream"

// NoRoute is the text with which net/http answers an unknown path.
const NoRoute = "404 page not found"

var statuses = map[api.Kind]int{
	api.KindFailed:      http.StatusInternalServerError,
	api.KindInvalid:     http.StatusBadRequest,
	api.KindNotFound:    http.StatusNotFound,
	api.KindConflict:    http.StatusConflict,
	api.KindUnavailable: http.StatusServiceUnavailable,
	api.KindForbidden:   http.StatusForbidden,
	api.KindCancelled:   http.StatusOK, // as in Weave Net
}

// FromError returns the status and the text that stand for an error.
func FromError(err error) (status int, text string) {
	kind := api.KindOf(err)
	if kind == api.KindUnsupported {
		return http.StatusNotFound, NoRoute
	}
	return statuses[kind], err.Error()
}

// ToError is the inverse of FromError, for a status that is no success.
func ToError(status int, text string) *api.Error {
	if status == http.StatusNotFound && text == NoRoute || status == http.StatusMethodNotAllowed && text == http.StatusText(status) {
		return &api.Error{Kind: api.KindUnsupported, Text: text}
	}
	for kind, s := range statuses {
		if s == status {
			return &api.Error{Kind: kind, Text: text}
		}
	}
	return &api.Error{Kind: api.KindFailed, Text: text}
}

// wildcards returns the names of a route's wildcards.
func wildcards(route string) (names []string) {
	for segment := range strings.SplitSeq(route, "/") {
		if strings.HasPrefix(segment, "{") {
			names = append(names, strings.Trim(segment, "{}"))
		}
	}
	return names
}

// NewRequest returns the HTTP request for a route and an operation's request.
func NewRequest(ctx context.Context, route string, request any) (*http.Request, error) {
	method, path, _ := strings.Cut(route, " ")
	var body []byte
	var contentType string
	if isForm(request) {
		form := Encode(request)
		for _, name := range wildcards(route) {
			path = strings.Replace(path, "{"+name+"}", url.PathEscape(form.Get(name)), 1)
			form.Del(name)
		}
		switch {
		case len(form) == 0:
		case method == http.MethodGet, method == http.MethodDelete:
			path += "?" + form.Encode()
		default:
			body, contentType = []byte(form.Encode()), "application/x-www-form-urlencoded"
		}
	} else {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return nil, err
		}
		contentType = TypeJSON
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://weave"+path, bytes.NewReader(body))
	if err == nil && contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	return r, err
}

// ReadRequest is the inverse of NewRequest, for a request that a ServeMux has routed and whose form is parsed. request is a pointer.
func ReadRequest(r *http.Request, request any) error {
	if !isForm(request) {
		if err := json.NewDecoder(r.Body).Decode(request); err != nil {
			return api.Invalid("error: cannot decode the request: " + err.Error())
		}
		return nil
	}
	form := maps.Clone(r.Form)
	for _, name := range wildcards(r.Pattern) {
		form.Set(name, r.PathValue(name))
	}
	return Decode(form, request)
}
