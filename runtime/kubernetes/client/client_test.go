package client_test

import (
	"crypto/tls"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/fakeapi"
)

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// clusterOf starts an API server with TLS that requires a token.
func clusterOf(t *testing.T, api http.Handler, token *string) (server *httptest.Server, ca string) {
	t.Helper()
	server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+*token {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		api.ServeHTTP(w, r)
	}))
	server.EnableHTTP2 = true
	server.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
}

func TestServiceAccount(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	if _, err := client.ServiceAccount(dir); !errors.Is(err, client.ErrNoPod) {
		t.Errorf("outside a pod: %v", err)
	}
	api, token := fakeapi.New(), "one"
	api.Put("/api/v1/nodes/n1", kubernetes.Node{Spec: kubernetes.NodeSpec{PodCIDRs: []string{"10.1.0.0/24"}}})
	server, ca := clusterOf(t, api, &token)
	u, _ := url.Parse(server.URL)
	t.Setenv("KUBERNETES_SERVICE_HOST", u.Hostname())
	t.Setenv("KUBERNETES_SERVICE_PORT", u.Port())
	if _, err := client.ServiceAccount(dir); err == nil || !strings.Contains(err.Error(), "automountServiceAccountToken") {
		t.Errorf("without a token: %v", err)
	}
	write(t, dir, "token", "one\n")
	write(t, dir, "ca.crt", ca)
	write(t, dir, "namespace", "kube-system")
	config, err := client.ServiceAccount(dir)
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var node kubernetes.Node
	if err := c.Get(t.Context(), "/api/v1/nodes/n1", &node); err != nil || node.Spec.PodCIDRs[0] != "10.1.0.0/24" || c.Namespace() != "kube-system" {
		t.Fatalf("%+v, %v", node, err)
	}
	token = "two" // tokens are rotated every hour
	if err := c.Get(t.Context(), "/api/v1/nodes/n1", &node); !client.Is(err, http.StatusUnauthorized) {
		t.Errorf("with an old token: %v", err)
	}
	write(t, dir, "token", "two")
	if err := c.Get(t.Context(), "/api/v1/nodes/n1", &node); err != nil {
		t.Errorf("with the new one: %v", err)
	}
}

func TestPatch(t *testing.T) {
	api := fakeapi.New()
	server := httptest.NewServer(api)
	defer server.Close()
	c, err := client.New(client.Config{Server: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	type secret struct {
		kubernetes.Meta `json:"metadata"`
		Data            map[string][]byte `json:"data"`
	}
	const secrets = "/api/v1/namespaces/kube-system/secrets"
	made := secret{Name: "weave", Data: map[string][]byte{"a": []byte("1"), "b": []byte("2")}}
	api.Put(secrets+"/weave", made)
	if err := c.Get(t.Context(), secrets+"/weave", &made); err != nil || made.ResourceVersion == "" {
		t.Fatalf("%+v, %v", made, err)
	}
	var now secret
	change := map[string]any{"metadata": map[string]any{"resourceVersion": made.ResourceVersion}, "data": map[string]any{"a": []byte("3"), "b": nil}}
	if err := c.Patch(t.Context(), secrets+"/weave", change, &now); err != nil || string(now.Data["a"]) != "3" || len(now.Data) != 1 {
		t.Fatalf("%+v, %v", now, err)
	}
	if err := c.Patch(t.Context(), secrets+"/weave", change, nil); !client.Is(err, http.StatusConflict) {
		t.Errorf("of an old version: %v", err)
	}
	api.Delete(secrets + "/weave")
	if err := c.Get(t.Context(), secrets+"/weave", &now); !client.Is(err, http.StatusNotFound) || !strings.Contains(err.Error(), `"weave" not found`) {
		t.Errorf("afterwards: %v", err)
	}
}

func TestKubeconfig(t *testing.T) {
	api, token := fakeapi.New(), "abc: #1"
	api.Put("/api/v1/nodes/n1", kubernetes.Node{})
	server, ca := clusterOf(t, api, &token)
	dir := t.TempDir()
	write(t, dir, "ca.pem", ca)
	file := write(t, dir, "config", `# as kubectl writes it
apiVersion: v1
clusters:
- cluster:
    certificate-authority: ca.pem
    server: `+server.URL+`
  name: lab
contexts:
- context:
    cluster: lab
    namespace: shop
    user: "admin"
  name: admin@lab
- context: {}
  name: other
current-context: admin@lab
kind: Config
preferences: {}
users:
  - name: admin
    user:
      token: 'abc: #1'
`)
	config, err := client.Kubeconfig(file)
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Get(t.Context(), "/api/v1/nodes/n1", &kubernetes.Node{}); err != nil || c.Namespace() != "shop" {
		t.Errorf("namespace %q, %v", c.Namespace(), err)
	}
	for text, want := range map[string]string{
		"":                                     "empty",
		"a: &b c":                              "kubectl config use-context",
		"current-context: x":                   "leads to no cluster",
		"clusters: []":                         "kubectl config use-context",
		`{"current-context": "x", "users": 3}`: "cannot unmarshal",
		"a:\n   b: c\n  d: e":                  "line 3",
		"- a\n-":                               "line 1: cannot construct",
		"a: *b":                                "unknown anchor",
	} {
		if _, err := client.Kubeconfig(write(t, dir, "bad", text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, should name %q", text, err, want)
		}
	}
}

func TestKubeconfigWithAnchorsAndFlowStyle(t *testing.T) {
	config, err := client.Kubeconfig(write(t, t.TempDir(), "config", `current-context: &name 2024
contexts: [{name: *name, context: {cluster: *name, user: *name}}]
clusters: [{name: *name, cluster: {server: "https://api.invalid", certificate-authority-data: Y2E=, insecure-skip-tls-verify: true}}]
users:
- name: *name
  user:
    token: >-
      one
      two
`))
	if err != nil || config.Server != "https://api.invalid" || string(config.CA) != "ca" || !config.Insecure || config.Token != "one two" {
		t.Errorf("%+v, %v", config, err)
	}
}

func FuzzKubeconfig(f *testing.F) {
	f.Add("clusters:\n- cluster: {}\n  name: a\n- - b\n")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = client.Kubeconfig(write(t, t.TempDir(), "config", text)) // it may fail but must not panic
	})
}
