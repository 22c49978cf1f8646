package discovery

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"
)

const (
	// The versions of Docker's API that the replies suit.
	apiVersion    = "1.52"
	minAPIVersion = "1.24"

	maxConnections = 256
	maxHeader      = 64 << 10 // bytes, with the query
	headerTimeout  = 5 * time.Second
	replyTimeout   = time.Minute
	idleTimeout    = time.Minute

	// A proxy inspects each container of a list, and drops the routes of those for which that fails. A server that stops therefore goes on
	// until it has had no such request for passPause, but no longer than passTimeout.
	passPause   = 300 * time.Millisecond
	passTimeout = 5 * time.Second
)

// A Server serves listings in Docker's API.
type Server struct {
	version string
	listing atomic.Pointer[Listing]
	asked   atomic.Pointer[time.Time] // when it last described containers
}

// NewServer returns a Server that shows a first listing. version is that of weave.
func NewServer(version string, first *Listing) *Server {
	s := &Server{version: version}
	s.asked.Store(new(time.Time))
	s.Publish(first)
	return s
}

// Publish replaces the listing.
func (s *Server) Publish(l *Listing) {
	l.outdated = make(chan struct{})
	l.byID = make(map[string]*Container, len(l.Containers))
	for _, c := range l.Containers {
		l.byID[c.ID] = c
	}
	if was := s.listing.Swap(l); was != nil {
		close(was.outdated)
	}
}

// connection is the state of one client's connection. Its requests come one after the other.
type connection struct {
	stopping context.Context
	listed   *Listing // of the last list of containers; nil if there was none
}

type connectionKey struct{}

func connectionOf(r *http.Request) *connection {
	return r.Context().Value(connectionKey{}).(*connection)
}

// Serve answers requests until ctx ends or the listener fails. It closes the listener.
func (s *Server) Serve(ctx context.Context, l net.Listener, log *slog.Logger) error {
	srv := &http.Server{
		Handler: s.handler(), ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
		ReadHeaderTimeout: headerTimeout, WriteTimeout: replyTimeout, IdleTimeout: idleTimeout, MaxHeaderBytes: maxHeader,
		ConnContext: func(base context.Context, _ net.Conn) context.Context {
			return context.WithValue(base, connectionKey{}, &connection{stopping: ctx})
		},
	}
	defer srv.Close()
	failed := make(chan error, 1)
	go func() { failed <- srv.Serve(netutil.LimitListener(l, maxConnections)) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	limit := time.After(passTimeout)
	for busy := true; busy; {
		select {
		case <-time.After(passPause - time.Since(*s.asked.Load())):
			busy = time.Since(*s.asked.Load()) < passPause
		case <-limit:
			busy = false
		}
	}
	srv.Close()
	<-failed
	return nil
}

var versionPrefix = regexp.MustCompile(`^/v[0-9]+(\.[0-9]+)*/`)

func (s *Server) handler() http.Handler {
	routes := http.NewServeMux()
	routes.HandleFunc("/_ping", ping)
	routes.HandleFunc("/version", s.describe)
	routes.HandleFunc("/containers/json", s.list)
	routes.HandleFunc("/containers/{word}/json", s.inspect)
	routes.HandleFunc("/networks", s.listNetworks)
	routes.HandleFunc("/networks/{$}", s.listNetworks)
	routes.HandleFunc("/networks/{word}", s.inspectNetwork)
	routes.HandleFunc("/events", s.events)
	routes.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		refuse(w, http.StatusForbidden, fmt.Sprintf("weave's discovery does not serve %.120q: it only lists and inspects containers and networks, and "+
			"reports events. Use the engine's own socket", r.URL.Path))
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", apiVersion)
		w.Header().Set("Ostype", goruntime.GOOS)
		w.Header().Set("Content-Type", "application/json")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			refuse(w, http.StatusMethodNotAllowed, "weave's discovery is read-only; use the engine's own socket on the container's host")
			return
		}
		prefix := strings.TrimSuffix(versionPrefix.FindString(r.URL.Path), "/")
		http.StripPrefix(prefix, routes).ServeHTTP(w, r)
	})
}

// answer sends a reply. An error means that the client has gone.
func answer(w http.ResponseWriter, reply any) { _ = json.NewEncoder(w).Encode(reply) }

func refuse(w http.ResponseWriter, status int, text string) {
	w.WriteHeader(status)
	answer(w, map[string]string{"message": text})
}

func ping(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, "OK")
}

func (s *Server) describe(w http.ResponseWriter, _ *http.Request) {
	answer(w, map[string]any{
		"Platform": map[string]string{"Name": "weave discovery"}, "Version": s.version, "ApiVersion": apiVersion, "MinAPIVersion": minAPIVersion,
		"Os": goruntime.GOOS, "Arch": goruntime.GOARCH, "GoVersion": goruntime.Version(),
	})
}

// list writes the containers one by one, so that a request takes little memory. All of them run, so the parameter "all" changes nothing.
func (s *Server) list(w http.ResponseWriter, r *http.Request) {
	conn := connectionOf(r)
	if conn.stopping.Err() != nil {
		refuse(w, http.StatusServiceUnavailable, "weave is stopping; try again")
		return
	}
	query := r.URL.Query()
	wanted, err := parseFilters(query.Get("filters"), containerFilters)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), "0"))
	if err != nil {
		refuse(w, http.StatusBadRequest, "invalid limit, should be a number")
		return
	}
	defer s.noteAsked()
	s.noteAsked()
	conn.listed = s.listing.Load()
	now := time.Now()
	out := bufio.NewWriterSize(w, 64<<10) // it keeps its first error
	defer out.Flush()
	elements := json.NewEncoder(out)
	count := 0
	_ = out.WriteByte('[')
	for _, c := range conn.listed.Containers {
		if !wanted(c) {
			continue
		}
		if count > 0 {
			_ = out.WriteByte(',')
		}
		count++
		if elements.Encode(c.summary(now)) != nil || count == limit {
			break
		}
	}
	_, _ = out.WriteString("]\n")
}

func (s *Server) noteAsked() { s.asked.Store(new(time.Now())) }

func (s *Server) inspect(w http.ResponseWriter, r *http.Request) {
	s.noteAsked()
	word := r.PathValue("word")
	switch found := s.listing.Load().find(word); len(found) {
	case 0:
		refuse(w, http.StatusNotFound, fmt.Sprintf("No such container: %.120s", word))
	case 1:
		answer(w, found[0].inspection())
	default:
		refuse(w, http.StatusBadRequest, fmt.Sprintf("%.120q stands for %d containers; give an ID that 'docker ps' lists", word, len(found)))
	}
}

func (s *Server) listNetworks(w http.ResponseWriter, r *http.Request) {
	wanted, err := parseFilters(r.URL.Query().Get("filters"), networkFilters)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	all := []networkReply{}
	for _, n := range s.listing.Load().Networks {
		if wanted(n) {
			all = append(all, n.reply())
		}
	}
	answer(w, all)
}

func (s *Server) inspectNetwork(w http.ResponseWriter, r *http.Request) {
	word := r.PathValue("word")
	all := s.listing.Load().Networks
	at := slices.IndexFunc(all, func(n *Network) bool { return n.Name == word })
	if at < 0 {
		at = slices.IndexFunc(all, func(n *Network) bool { return n.is(word) })
	}
	if at < 0 {
		refuse(w, http.StatusNotFound, fmt.Sprintf("network %.120s not found", word))
		return
	}
	answer(w, all[at].reply())
}
