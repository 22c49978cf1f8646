package api

import (
	"net/http"
	"strings"
)

// statusError returns the error for a response that is not a success. It replaces the text with which http.ServeMux rejects an
// unknown route by the cause and the remedy.
func statusError(req *http.Request, code int, body string) *StatusError {
	text := strings.TrimSuffix(body, "\n")
	if code == http.StatusNotFound && text == "404 page not found" || code == http.StatusMethodNotAllowed && text == http.StatusText(code) {
		return &StatusError{Code: code, Text: whyNoRoute(req.URL.Path), NoRoute: true}
	}
	return &StatusError{Code: code, Text: text}
}

// whyNoRoute explains why a daemon does not serve a path. Every release serves addresses and names unless launch turned them off.
func whyNoRoute(path string) string {
	if strings.HasSuffix(path, "/") {
		return "an argument is empty"
	}
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	switch first {
	case "ip", "ipinfo", "ring", "peer":
		return `weave was launched with --ipalloc-range "": addresses are not allocated here`
	case "name", "domain":
		return "weave was launched with --no-dns: names are not served here"
	}
	return "the running daemon is older than this program and does not support the request, so nothing was done.\n" +
		"Restart it, then try again: 'systemctl restart weave', or 'weave stop' and 'weave launch' with the same options."
}
