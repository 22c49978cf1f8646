package client_test

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// kubeconfig writes a kubeconfig file with these fields for the cluster and the user.
func kubeconfig(t *testing.T, dir, cluster, user string) string {
	t.Helper()
	return write(t, dir, "config", `{"current-context": "x", "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
		"clusters": [{"name": "c", "cluster": {`+cluster+`}}], "users": [{"name": "u", "user": {`+user+`}}]}`)
}

func open(t *testing.T, file string) *client.Client {
	t.Helper()
	config, err := client.Kubeconfig(file)
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// wantAnswer makes a request that a server answers with a string.
func wantAnswer(t *testing.T, c *client.Client, want string) {
	t.Helper()
	var got string
	if err := c.Get(t.Context(), "/", &got); err != nil || got != want {
		t.Errorf("the answer is %q, %v; want %q", got, err, want)
	}
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestTokenFileWins(t *testing.T) {
	server := serve(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, "%q", r.Header.Get("Authorization")) })
	dir := t.TempDir()
	file := write(t, dir, "token", "one\n")
	c := open(t, kubeconfig(t, dir, `"server": "`+server+`"`, `"token": "inline", "tokenFile": "token"`))
	wantAnswer(t, c, "Bearer one")
	write(t, dir, "token", "two")
	wantAnswer(t, c, "Bearer two")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	wantAnswer(t, c, "Bearer inline")
}

func TestProxyURL(t *testing.T) {
	server := serve(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `"direct"`) })
	proxy := serve(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, "%q", r.URL) })
	dir := t.TempDir()
	wantAnswer(t, open(t, kubeconfig(t, dir, `"server": "`+server+`", "proxy-url": "`+proxy+`"`, "")), server+"/")
	_, err := client.Kubeconfig(kubeconfig(t, dir, `"server": "`+server+`", "proxy-url": "ftp://me:secret@proxy"`, ""))
	if err == nil || !strings.Contains(err.Error(), "socks5://") || strings.Contains(err.Error(), "secret") {
		t.Errorf("a wrong proxy-url: %v", err)
	}
}

func newCertificate(t *testing.T, name string) (cert, key string) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: name}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

// A renewed certificate is used from the next request on, even while a watch keeps the old connection open.
func TestRenewedCertificate(t *testing.T) {
	for _, form := range []string{"files", "inline"} {
		t.Run(form, func(t *testing.T) {
			watching := make(chan struct{})
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/watch" {
					close(watching)
					<-r.Context().Done()
				}
				fmt.Fprintf(w, `"%s by %s"`, r.TLS.PeerCertificates[0].Subject.CommonName, r.Proto)
			}))
			server.EnableHTTP2, server.TLS = true, &tls.Config{ClientAuth: tls.RequireAnyClientCert}
			server.StartTLS()
			t.Cleanup(server.Close)
			dir, encode := t.TempDir(), base64.StdEncoding.EncodeToString
			install := func(cert, key string) string {
				user := fmt.Sprintf(`"client-certificate-data": %q, "client-key-data": %q`, encode([]byte(cert)), encode([]byte(key)))
				if form == "files" {
					write(t, dir, "cert", cert)
					write(t, dir, "key", key)
					user = `"client-certificate": "cert", "client-key": "key"`
				}
				return kubeconfig(t, dir, `"insecure-skip-tls-verify": true, "server": "`+server.URL+`"`, user)
			}
			oldCert, oldKey := newCertificate(t, "old")
			newCert, newKey := newCertificate(t, "new")
			c := open(t, install(oldCert, oldKey))
			go func() { _ = c.Get(t.Context(), "/watch", nil) }()
			<-watching
			install(newCert, oldKey)
			wantAnswer(t, c, "old by HTTP/2.0")
			install(newCert, newKey)
			wantAnswer(t, c, "new by HTTP/2.0")
		})
	}
}

func TestRetryAfter(t *testing.T) {
	date := time.Date(2001, 1, 1, 0, 0, 0, 0, time.UTC)
	get := func(ctx context.Context, c *client.Client) error { return c.Get(ctx, "/", nil) }
	for name, test := range map[string]struct {
		code   int
		header string
		use    func(context.Context, *client.Client) error
	}{
		"throttled": {http.StatusTooManyRequests, "1", get},
		"by date":   {http.StatusTooManyRequests, date.Add(time.Second).Format(http.TimeFormat), get},
		"asked again": {http.StatusServiceUnavailable, "1", func(ctx context.Context, c *client.Client) error {
			_ = get(ctx, c)
			return get(ctx, c)
		}},
		"feed": {http.StatusTooManyRequests, "1", func(ctx context.Context, c *client.Client) error {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			feed := client.Feed[*kubernetes.Pod]{Client: c, Path: "/api/v1/pods", OnUpdate: func(podUpdate) { stop() }}
			feed.Run(ctx)
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var refused atomic.Pointer[time.Time]
			server := serve(t, func(w http.ResponseWriter, _ *http.Request) {
				if now := time.Now(); refused.CompareAndSwap(nil, &now) {
					w.Header().Set("Date", date.Format(http.TimeFormat))
					w.Header().Set("Retry-After", test.header)
					http.Error(w, "Too many requests, please try again later.", test.code)
					return
				}
				if pause := time.Since(*refused.Load()); pause < time.Second {
					t.Errorf("the next request comes after %v", pause)
				}
				fmt.Fprint(w, `{"metadata": {"resourceVersion": "1"}}`)
			})
			if err := test.use(t.Context(), open(t, kubeconfig(t, t.TempDir(), `"server": "`+server+`"`, ""))); err != nil {
				t.Error(err)
			}
		})
	}
}
