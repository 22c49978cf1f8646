package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"weave.example/weave/internal/util/textfile"
)

// TLS configures the encryption of TCP listeners. The files are in PEM format.
type TLS struct {
	On        bool
	Verify    bool // clients need a certificate from CA; implies On
	CA        string
	Cert, Key string
}

// Endpoints lists where to listen.
type Endpoints struct {
	// Socket is the only real unix socket. Other unix paths are symbolic links to it.
	Socket string
	// List has the user's endpoints: [tcp://][HOST]:PORT or [unix://]/PATH. Socket is opened if any of them is a unix path.
	List []string
	// Like is the engine's socket. If it exists, Socket gets its mode and owner.
	Like string
	TLS  TLS
	// HTTP2 reports whether to accept HTTP/2 from TLS clients that offer it. Nil means no.
	HTTP2 func(context.Context) bool `json:"-"`
}

// Listeners are the open endpoints, for Run.
type Listeners struct {
	all   []net.Listener
	tcp   []string // addresses for clients
	links []string
	main  string // Endpoints.Socket, or "" if it is not open
}

//lint:ignore ST1005 scripts look for it, as Weave Net wrote it
var errRelative = errors.New("When launching the proxy, unix sockets must be specified as an absolute path.")

// ParseEndpoint returns an endpoint's network, "unix" or "tcp", and its address.
func ParseEndpoint(text string) (network, address string, err error) {
	scheme, rest, has := strings.Cut(text, "://")
	if !has {
		scheme, rest = "tcp", text
		if strings.HasPrefix(text, "/") {
			scheme = "unix"
		}
	}
	switch host, port, err := net.SplitHostPort(rest); {
	case scheme == "unix" && !strings.HasPrefix(rest, "/"):
		return "", "", errRelative
	case scheme == "unix":
		return scheme, filepath.Clean(rest), nil
	case scheme == "tcp" && err == nil && port != "":
		return scheme, net.JoinHostPort(cmp.Or(host, "0.0.0.0"), port), nil
	}
	return "", "", fmt.Errorf("invalid endpoint %q, should be [tcp://][IP]:PORT or [unix://]/PATH", text)
}

// Open lists the endpoints that give control of the engine, and thus root, to anyone who can reach this host. TLS without client
// certificates does not prevent that.
func (e Endpoints) Open() []string {
	var open []string
	for _, text := range e.List {
		network, address, err := ParseEndpoint(text)
		if err != nil || network != "tcp" || e.TLS.Verify {
			continue
		}
		host, _, _ := net.SplitHostPort(address) // ParseEndpoint has validated it
		if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
			open = append(open, "tcp://"+address)
		}
	}
	return open
}

// CheckTLS returns the error that Listen would return for the files of e.TLS.
func (e Endpoints) CheckTLS() error {
	hasTCP := slices.ContainsFunc(e.List, func(text string) bool {
		network, _, _ := ParseEndpoint(text) // Listen reports an invalid one
		return network == "tcp"
	})
	if !hasTCP || !e.TLS.On && !e.TLS.Verify {
		return nil
	}
	_, err := e.TLS.config()
	return err
}

// Listen opens the endpoints. The caller passes the listeners to Run, which closes them, and finally calls Close.
func Listen(e Endpoints) (_ *Listeners, err error) {
	l := &Listeners{}
	defer func() {
		if err != nil {
			l.Close()
		}
	}()
	for _, text := range e.List {
		network, address, err := ParseEndpoint(text)
		if err != nil {
			return nil, err
		}
		if network == "unix" {
			err = l.listenUnix(address, e)
		} else {
			err = l.listenTCP(address, e)
		}
		if err != nil {
			return nil, fmt.Errorf("proxy: %w", err)
		}
	}
	return l, nil
}

// Listeners returns the sockets.
func (l *Listeners) Listeners() []net.Listener { return l.all }

// Addresses lists the endpoints for clients: TCP addresses, then links, then the socket.
func (l *Listeners) Addresses() []string {
	out := slices.Clone(l.tcp)
	for _, path := range l.links {
		out = append(out, "unix://"+path)
	}
	if l.main != "" {
		out = append(out, "unix://"+l.main)
	}
	return out
}

// Close closes the sockets and removes them and the links. It may be called again.
func (l *Listeners) Close() {
	for _, s := range l.all {
		_ = s.Close()
	}
	for _, path := range l.links {
		if to, err := os.Readlink(path); err == nil && to == l.main {
			_ = os.Remove(path)
		}
	}
}

func (l *Listeners) listenTCP(address string, e Endpoints) error {
	s, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	l.all = append(l.all, s)
	host, _, _ := net.SplitHostPort(address) // ParseEndpoint has validated it
	_, port, _ := net.SplitHostPort(s.Addr().String())
	l.tcp = append(l.tcp, "tcp://"+net.JoinHostPort(host, port))
	if !e.TLS.On && !e.TLS.Verify {
		return nil
	}
	cfg, err := e.TLS.config()
	if err != nil {
		return err
	}
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if e.HTTP2 == nil || !slices.Contains(hello.SupportedProtos, protoHTTP2) || !e.HTTP2(hello.Context()) {
			return nil, nil
		}
		also := cfg.Clone()
		also.NextProtos = append([]string{protoHTTP2}, cfg.NextProtos...)
		return also, nil
	}
	l.all[len(l.all)-1] = tls.NewListener(s, cfg)
	return nil
}

const protoHTTP2 = "h2" // the ALPN identifier (RFC 7301)

func (t TLS) config() (*tls.Config, error) {
	cert, err := textfile.KeyPair(t.Cert, t.Key)
	if err != nil {
		return nil, fmt.Errorf("cannot use the TLS certificate %s with key %s: %w", t.Cert, t.Key, err)
	}
	// Attach and exec need HTTP/1.1 to switch protocols.
	cfg := &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
	if !t.Verify {
		return cfg, nil
	}
	pem, err := textfile.PEM(t.CA)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA for client certificates: %w", err)
	}
	cfg.ClientCAs, cfg.ClientAuth = x509.NewCertPool(), tls.RequireAndVerifyClientCert
	if !cfg.ClientCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("no certificate in %s", t.CA)
	}
	return cfg, nil
}

// listenUnix opens the socket if it is not open yet, and makes path a link to it.
func (l *Listeners) listenUnix(path string, e Endpoints) error {
	if l.main == "" {
		if err := makeRoom(e.Socket); err != nil {
			return err
		}
		s, err := net.Listen("unix", e.Socket)
		if err != nil {
			return err
		}
		l.main, l.all = e.Socket, append(l.all, s)
		if err := copyRights(e.Socket, e.Like); err != nil {
			return err
		}
	}
	if same(path, l.main) || slices.Contains(l.links, path) {
		return nil
	}
	if err := makeRoom(path); err != nil {
		return err
	}
	if err := os.Symlink(l.main, path); err != nil {
		return err
	}
	l.links = append(l.links, path)
	return nil
}

// same reports whether two paths name the same directory entry, as they can through /run and /var/run.
func same(a, b string) bool {
	if a == b {
		return true
	}
	infoA, errA := os.Stat(filepath.Dir(a))
	infoB, errB := os.Stat(filepath.Dir(b))
	return errA == nil && errB == nil && filepath.Base(a) == filepath.Base(b) && os.SameFile(infoA, infoB)
}

// makeRoom creates a socket's directory and removes a stale socket or link at path.
func makeRoom(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	switch info, err := os.Lstat(path); {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode()&os.ModeSymlink != 0:
	case info.Mode()&os.ModeSocket == 0:
		return fmt.Errorf("%s exists and is not a socket; remove it, or choose another with -H", path)
	default:
		conn, err := net.Dial("unix", path)
		if err == nil {
			_ = conn.Close()
		}
		if err == nil || errors.Is(err, syscall.EAGAIN) { // EAGAIN: the listener's backlog is full
			return fmt.Errorf("another process listens on %s; stop it, or choose another socket with -H", path)
		}
	}
	return os.Remove(path)
}

// copyRights gives a socket the owner and mode of the engine's. If that is not possible, only the socket's owner may use it.
func copyRights(path, like string) error {
	mode, uid, gid := os.FileMode(0o600), os.Geteuid(), os.Getegid()
	if info, err := os.Stat(like); err == nil {
		mode = info.Mode().Perm()
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			uid, gid = int(st.Uid), int(st.Gid)
		}
	}
	if err := os.Chown(path, uid, gid); errors.Is(err, fs.ErrPermission) { // rootless Docker's socket has a subordinate group
		mode = 0o600
	} else if err != nil {
		return err
	}
	return os.Chmod(path, mode)
}
