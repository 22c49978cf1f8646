package server

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/peercred"
)

type credentialsKey struct{}

// withCredentials adds the credentials of a unix connection's peer to ctx.
func withCredentials(ctx context.Context, c net.Conn) context.Context {
	cred, err := peercred.Of(c)
	if err != nil {
		return ctx // without credentials, onlyOwner refuses the caller
	}
	return context.WithValue(ctx, credentialsKey{}, *cred)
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

// token returns the secret first element of paths. It outlasts a restart, so that open pages do, and changes with Config.HTTPAddr.
func (s *Server) token() string {
	mac := hmac.New(sha256.New, s.cfg.Key[:])
	mac.Write([]byte("weave page " + s.cfg.HTTPAddr))
	return hex.EncodeToString(mac.Sum(nil)[:16])
}

const strangerText = "only the daemon's owner and root may read this, on loopback; " +
	"use the address that 'weave ui' prints for them, or launch weave with --public-status"

// onlyReaders passes on the requests of the daemon's owner and root, and those below the token, which it removes. Others get only the
// probe of health and the masked metrics. A cookie could not hold the token, because browsers send it to all ports of a host.
func (s *Server) onlyReaders(next http.Handler) http.Handler {
	token := s.token()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
		from, to := connOf(r).RemoteAddr().(*net.TCPAddr), connOf(r).LocalAddr().(*net.TCPAddr)
		switch {
		case hmac.Equal([]byte(first), []byte(token)):
			http.StripPrefix("/"+token, next).ServeHTTP(w, r)
		case r.URL.Path == "/health":
			asText("ok\n").write(w)
		case s.cfg.Public || peercred.OwnerOrRoot(from.AddrPort(), to.AddrPort()):
			next.ServeHTTP(w, r)
		case r.URL.Path == "/metrics" && s.cfg.Masked != nil:
			s.cfg.Masked.ServeHTTP(w, r)
		default:
			http.Error(w, strangerText, http.StatusForbidden)
		}
	})
}

const foreignHostText = "this host does not answer to that name here; use its IP address or its host name"

// OwnNames are the names by which an HTTP request may address this host. Refusing all others defeats DNS rebinding, by which a web page
// could use a listener through a visitor's browser. Names must match whole: anybody can put this host's name in front of a domain.
type OwnNames []string

// NewOwnNames returns localhost, the host's name, its forms in /etc/hosts, and the name in a listening address, which may be empty.
func NewOwnNames(listen string) OwnNames {
	flagged, _, _ := net.SplitHostPort(listen)
	hostname, _ := os.Hostname()
	hosts, _ := os.ReadFile("/etc/hosts") // it may be missing
	return append(formsOf(hostname, string(hosts)), "localhost", hostname, flagged)
}

// formsOf returns a host's other names from the lines of a hosts(5) file that list it: the canonical name, which `hostname -f` prints, and
// the aliases that differ from the host's name only in the domain.
func formsOf(hostname, hosts string) (forms OwnNames) {
	own, _, _ := strings.Cut(hostname, ".")
	for line := range strings.Lines(hosts) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) < 2 || !OwnNames(fields[1:]).has(hostname) {
			continue
		}
		for i, name := range fields[1:] {
			if label, _, _ := strings.Cut(name, "."); i == 0 || strings.EqualFold(label, own) {
				forms = append(forms, name)
			}
		}
	}
	return forms
}

func (own OwnNames) has(name string) bool {
	return slices.ContainsFunc(own, func(n string) bool {
		return n != "" && strings.EqualFold(strings.TrimSuffix(n, "."), strings.TrimSuffix(name, "."))
	})
}

// match reports whether a Host header is an IP address or one of the names.
func (own OwnNames) match(header string) bool {
	host := header
	if h, _, err := net.SplitHostPort(header); err == nil {
		host = h
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || host == "" || own.has(host) // HTTP/1.0 may omit Host, but browsers never do
}

// RefuseBrowser refuses a browser's request for another name, and reports whether it did. It suits listeners that programs know by names
// that the host cannot know.
func (own OwnNames) RefuseBrowser(w http.ResponseWriter, r *http.Request) bool {
	if own.match(r.Host) || !fromBrowser(r) {
		return false
	}
	http.Error(w, foreignHostText, http.StatusForbidden)
	return true
}

// fromBrowser reports whether a request has a header typical of browsers. Monitoring systems and Docker's clients omit these headers.
func fromBrowser(r *http.Request) bool {
	return r.Header["Origin"] != nil || r.Header["Accept-Language"] != nil || strings.HasPrefix(r.UserAgent(), "Mozilla/")
}

// onlyOwnNames refuses requests whose Host header names another host. On non-loopback addresses, programs other than browsers get the
// metrics and the probe of health under any name, because monitoring systems use many names for a host.
func onlyOwnNames(listen string, next http.Handler) http.Handler {
	own := NewOwnNames(listen)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		monitors := path.Base(r.URL.Path) == "metrics" || r.URL.Path == "/health"
		if own.match(r.Host) || monitors && !onLoopback(r) && !fromBrowser(r) {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, foreignHostText, http.StatusForbidden)
	})
}

const foreignSiteText = "other web sites may not use this address; open it in the browser itself"

// onlyOwnSite refuses what a browser requests for another site. That site could not read the answer, but it would make all hosts measure.
// A link to the page is allowed.
func onlyOwnSite(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
		followsLink := r.URL.Path == "/" && r.Header.Get("Sec-Fetch-Dest") == "document"
		if origin != "" && !strings.EqualFold(origin, "http://"+r.Host) || site != "" && site != "same-origin" && site != "none" && !followsLink {
			http.Error(w, foreignSiteText, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func onLoopback(r *http.Request) bool {
	addr, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}
