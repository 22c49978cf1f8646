package api

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

type credentialsKey struct{}

// withCredentials adds the credentials of a unix connection's peer to ctx (SO_PEERCRED, unix(7)).
func withCredentials(ctx context.Context, c net.Conn) context.Context {
	conn, ok := c.(*net.UnixConn)
	if !ok {
		return ctx
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return ctx
	}
	_ = raw.Control(func(fd uintptr) { // without credentials, onlyOwner refuses the caller
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			ctx = context.WithValue(ctx, credentialsKey{}, *cred)
		}
	})
	return ctx
}

// onlyOwner refuses callers other than the daemon's user and root. The socket's mode does the same, but it may have been changed, or the
// socket mounted elsewhere.
func onlyOwner(next http.Handler) http.Handler {
	own := uint32(os.Geteuid())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cred, ok := r.Context().Value(credentialsKey{}).(unix.Ucred)
		if !ok || !allowed(cred.Uid, own) {
			http.Error(w, fmt.Sprintf("this socket serves only uid %d and root", own), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func allowed(uid, own uint32) bool { return uid == own || uid == 0 }

const foreignHostText = "this host does not answer to that name here; use its IP address or its host name"

// onlyOwnNames refuses requests whose Host header names another host. This defeats DNS rebinding, by which a web page could read the report
// through a visitor's browser. Metrics are served under any name on non-loopback addresses, because monitoring systems use many names for a
// host.
func onlyOwnNames(listen string, next http.Handler) http.Handler {
	flagged, _, _ := net.SplitHostPort(listen)
	hostname, _ := os.Hostname()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isOwnName(r.Host, flagged, hostname) || r.URL.Path == "/metrics" && !onLoopback(r) {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, foreignHostText, http.StatusForbidden)
	})
}

// isOwnName reports whether a Host header is an IP address, localhost, or one of names in any domain.
func isOwnName(header string, names ...string) bool {
	host := header
	if h, _, err := net.SplitHostPort(header); err == nil {
		host = h
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil || host == "" { // HTTP/1.0 may omit Host, but browsers never do
		return true
	}
	label, _, _ := strings.Cut(host, ".")
	return strings.EqualFold(strings.TrimSuffix(host, "."), "localhost") || slices.ContainsFunc(names, func(name string) bool {
		if _, err := netip.ParseAddr(name); err == nil {
			return false
		}
		own, _, _ := strings.Cut(name, ".")
		return own != "" && strings.EqualFold(own, label)
	})
}

const foreignSiteText = "other web sites may not use this address; open it in the browser itself"

// onlyOwnSite refuses what a browser requests for another site. That site could not read the answer, but it would make all hosts measure.
// A link to the page is allowed. The Host header must name this host exactly, because anybody can register this host's name in a domain.
func onlyOwnSite(listen string, next http.Handler) http.Handler {
	flagged, _, _ := net.SplitHostPort(listen)
	hostname, _ := os.Hostname()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), ".")
		origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
		followsLink := r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Dest") == "document"
		switch {
		case !isOwnName(r.Host) && !strings.EqualFold(host, flagged) && !strings.EqualFold(host, hostname):
			http.Error(w, foreignHostText, http.StatusForbidden)
		case origin != "" && !strings.EqualFold(origin, "http://"+r.Host), site != "" && site != "same-origin" && site != "none" && !followsLink:
			http.Error(w, foreignSiteText, http.StatusForbidden)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func onLoopback(r *http.Request) bool {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}
