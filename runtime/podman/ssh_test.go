package podman

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
	"golang.org/x/crypto/ssh/knownhosts"

	"weave.example/weave/runtime/enginetest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil)
	return key
}

func writeFile(t *testing.T, path string, text []byte) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, text, 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// listener serves connections until the test ends.
type listener struct {
	net.Listener
	conns sync.Map // the open ones
}

func listen(t *testing.T, network, addr string, handle func(net.Conn)) *listener {
	l := &listener{Listener: must(net.Listen(network, addr))}
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			l.conns.Store(conn, nil)
			go func() {
				defer l.conns.Delete(conn)
				defer conn.Close()
				handle(conn)
			}()
		}
	}()
	t.Cleanup(func() { l.Close(); l.hangUp() })
	return l
}

func (l *listener) hangUp() {
	for conn := range l.conns.Range {
		conn.(net.Conn).Close()
	}
}

// awaitIdle waits until clients have closed all connections.
func (l *listener) awaitIdle(t *testing.T) {
	t.Helper()
	deadline := time.After(timeout)
	for tick := time.Tick(5 * time.Millisecond); ; {
		open := 0
		for range l.conns.Range {
			open++
		}
		if open == 0 {
			return
		}
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("%d connections stay open", open)
		}
	}
}

// sshServer admits one user with one key. It runs commands and forwards unix sockets.
type sshServer struct {
	*listener
	userKey    ed25519.PrivateKey
	hostKey    ssh.Signer // its ECDSA key, which clients prefer, is not kept
	knownHosts string
	elsewhere  atomic.Bool // commands answer like another host
}

// startSSH starts a server and puts the user's key into CONTAINER_SSHKEY.
func startSSH(t *testing.T) *sshServer {
	home := filepath.Join(testHome, ".ssh")
	t.Cleanup(func() { os.RemoveAll(home) })
	s := &sshServer{userKey: newKey(), hostKey: must(ssh.NewSignerFromKey(newKey())), knownHosts: filepath.Join(home, "known_hosts")}
	t.Setenv("SSH_AUTH_SOCK", "")
	t.Setenv("CONTAINER_SSHKEY", writeFile(t, filepath.Join(home, "key"), pem.EncodeToMemory(must(ssh.MarshalPrivateKey(s.userKey, "")))))
	config := &ssh.ServerConfig{PublicKeyCallback: func(c ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
		if c.User() != "core" || !bytes.Equal(key.Marshal(), must(ssh.NewPublicKey(s.userKey.Public())).Marshal()) {
			return nil, errors.New("denied")
		}
		return nil, nil
	}}
	config.AddHostKey(s.hostKey)
	config.AddHostKey(must(ssh.NewSignerFromKey(must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)))))
	s.listener = listen(t, "tcp", "127.0.0.1:0", func(conn net.Conn) {
		_, channels, requests, err := ssh.NewServerConn(conn, config)
		if err != nil {
			return
		}
		go ssh.DiscardRequests(requests)
		for c := range channels {
			if c.ChannelType() == "session" {
				go s.run(c)
			} else {
				go forward(c)
			}
		}
	})
	return s
}

func (s *sshServer) run(c ssh.NewChannel) {
	channel, requests, err := c.Accept()
	if err != nil {
		return
	}
	defer channel.Close()
	var command struct{ Text string }
	if r := <-requests; r == nil || ssh.Unmarshal(r.Payload, &command) != nil || r.Reply(true, nil) != nil {
		return
	}
	out, _ := exec.Command("sh", "-c", command.Text).Output()
	if s.elsewhere.Load() {
		out = append([]byte("another boot"), out[bytes.IndexByte(out, '\n'):]...)
	}
	_, _ = channel.Write(out)
	_, _ = channel.SendRequest("exit-status", false, make([]byte, 4))
}

func forward(c ssh.NewChannel) {
	var to struct {
		Path string
		Rest []byte `ssh:"rest"`
	}
	_ = ssh.Unmarshal(c.ExtraData(), &to)
	socket, err := net.Dial("unix", to.Path)
	if err != nil {
		_ = c.Reject(ssh.ConnectionFailed, "open failed")
		return
	}
	defer socket.Close()
	channel, requests, err := c.Accept()
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	go func() { _, _ = io.Copy(channel, socket); channel.Close() }()
	_, _ = io.Copy(socket, channel)
}

// open returns an Engine that reaches the socket of local through the server.
func (s *sshServer) open(t *testing.T, local *Engine) *Engine {
	e := must(Open("engine", fmt.Sprintf("ssh://core@%s%s", s.Addr(), local.addr)))
	t.Cleanup(e.Close)
	return e
}

func (s *sshServer) trust(t *testing.T, key ssh.PublicKey) {
	writeFile(t, s.knownHosts, []byte(knownhosts.Line([]string{s.Addr().String()}, key)+"\n"))
}

func oneContainer(w http.ResponseWriter, r *http.Request, path string) {
	switch path {
	case "/containers/json":
		fmt.Fprint(w, `[{"Id":"aa"}]`)
	case "/events":
		stream(`{"Type":"container","Action":"start","Actor":{"ID":"aa"}}`)(w, r, path)
	default:
		fmt.Fprint(w, `{"Id":"aa","Name":"web","State":{"Running":true,"Pid":7}}`)
	}
}

func wantContainer(t *testing.T, e *Engine) {
	t.Helper()
	if all, err := e.List(t.Context()); err != nil || len(all) != 1 || all[0].Name != "web" || all[0].PID != 7 {
		t.Fatalf("list: %+v, %v; want the container web", all, err)
	}
}

func TestSSH(t *testing.T) {
	s := startSSH(t)
	e := s.open(t, serve(t, oneContainer))
	wantContainer(t, e)
	if text := must(os.ReadFile(s.knownHosts)); bytes.Count(text, []byte(knownhosts.Normalize(s.Addr().String()))) != 1 {
		t.Errorf("known_hosts should list the new host once:\n%s", text)
	}
	s.hangUp()
	wantContainer(t, e)
	if err := e.Kill(t.Context(), "aa"); err != nil {
		t.Error(err)
	}
	if events, err := enginetest.Collect(t.Context(), t, e); len(events) != 2 || events[1].ID != "aa" {
		t.Errorf("watch: %v, %v; want Watching and Started", events, err)
	}
	s.awaitIdle(t)
}

// A host that was unknown at the first login must show the recorded key at the next one.
func TestSSHChecksEachLogin(t *testing.T) {
	s := startSSH(t)
	e := s.open(t, serve(t, oneContainer))
	wantContainer(t, e)
	s.trust(t, must(ssh.NewPublicKey(newKey().Public())))
	if err := e.ssh.checkSameHost(t.Context()); err == nil || !strings.Contains(err.Error(), "the host key differs") {
		t.Errorf("the second login: %v; want a refusal of the key", err)
	}
}

func TestSSHAgent(t *testing.T) {
	s, keys := startSSH(t), agent.NewKeyring()
	t.Setenv("CONTAINER_SSHKEY", "")
	t.Setenv("SSH_AUTH_SOCK", listen(t, "unix", filepath.Join(t.TempDir(), "a"), func(c net.Conn) { _ = agent.ServeAgent(keys, c) }).Addr().String())
	e := s.open(t, serve(t, oneContainer))
	if _, err := e.List(t.Context()); err == nil || !strings.Contains(err.Error(), "unable to authenticate") {
		t.Errorf("with an empty agent: %v", err)
	}
	if err := keys.Add(agent.AddedKey{PrivateKey: s.userKey}); err != nil {
		t.Fatal(err)
	}
	wantContainer(t, e)
}

// OpenSSH records the Ed25519 key of a host, while Go negotiates ECDSA first.
func TestSSHKnownKeyOfAnotherType(t *testing.T) {
	s := startSSH(t)
	s.trust(t, s.hostKey.PublicKey())
	wantContainer(t, s.open(t, serve(t, oneContainer)))
}

func TestSSHErrors(t *testing.T) {
	useKey := func(t *testing.T, key *pem.Block) {
		writeFile(t, os.Getenv("CONTAINER_SSHKEY"), pem.EncodeToMemory(key))
	}
	for want, prepare := range map[string]func(t *testing.T, s *sshServer, local *Engine){
		"known_hosts, line 1": func(t *testing.T, s *sshServer, _ *Engine) { s.trust(t, must(ssh.NewPublicKey(newKey().Public()))) },
		"host key differs": func(t *testing.T, s *sshServer, _ *Engine) { // the server has no key of this type
			s.trust(t, must(ssh.NewPublicKey(must(ecdsa.GenerateKey(elliptic.P384(), rand.Reader)).Public())))
		},
		"launch weave on that host": func(_ *testing.T, s *sshServer, _ *Engine) { s.elsewhere.Store(true) },
		"set CONTAINER_SSHKEY":      func(t *testing.T, _ *sshServer, _ *Engine) { t.Setenv("CONTAINER_SSHKEY", "") },
		"unable to authenticate":    func(t *testing.T, _ *sshServer, _ *Engine) { useKey(t, must(ssh.MarshalPrivateKey(newKey(), ""))) },
		"without a passphrase": func(t *testing.T, s *sshServer, _ *Engine) {
			useKey(t, must(ssh.MarshalPrivateKeyWithPassphrase(s.userKey, "", []byte("phrase"))))
		},
		"open failed": func(_ *testing.T, _ *sshServer, local *Engine) { os.Remove(local.addr) },
		"not Podman": func(t *testing.T, _ *sshServer, local *Engine) {
			local.addr = listen(t, "unix", local.addr+"2", otherService(http.StatusNotFound)).Addr().String()
		},
	} {
		t.Run(want, func(t *testing.T) {
			s, local := startSSH(t), serve(t, oneContainer)
			prepare(t, s, local)
			if _, err := s.open(t, local).List(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("list: %v, want %q", err, want)
			}
			s.awaitIdle(t)
		})
	}
}

func TestSSHEndpointWithPassword(t *testing.T) {
	for _, endpoint := range []string{"ssh://core:secret@host/s", "ssh://core:secret@host:port/s"} {
		if _, err := Open("engine", endpoint); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("open %s: %v, want an error without the password", endpoint, err)
		}
	}
}

func TestSSHSilentService(t *testing.T) {
	s, asked := startSSH(t), make(chan struct{})
	e := s.open(t, serve(t, func(_ http.ResponseWriter, r *http.Request, _ string) {
		close(asked)
		<-r.Context().Done()
	}))
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-asked; cancel() }()
	if _, err := e.Inspect(ctx, "x"); !errors.Is(err, context.Canceled) {
		t.Errorf("inspect: %v, want the cancellation", err)
	}
	s.awaitIdle(t)
}

func TestSSHSilentServer(t *testing.T) {
	s := startSSH(t)
	ctx, cancel := context.WithCancel(t.Context())
	s.listener = listen(t, "tcp", "127.0.0.1:0", func(c net.Conn) { cancel(); _, _ = io.Copy(io.Discard, c) })
	if _, err := s.open(t, serve(t, oneContainer)).Inspect(ctx, "x"); !errors.Is(err, context.Canceled) {
		t.Errorf("inspect: %v, want the cancellation", err)
	}
	s.awaitIdle(t)
}
