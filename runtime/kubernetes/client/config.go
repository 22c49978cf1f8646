package client

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"weave.example/weave/internal/util/textfile"
)

// ServiceAccountDir is where a pod finds its service account.
// See https://kubernetes.io/docs/tasks/run-application/access-api-from-pod/.
const ServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// maxFile limits the bytes of a kubeconfig or a token.
const maxFile = 16 << 20

// Config holds the address of an API server and the credentials for it.
type Config struct {
	Server     string // https://HOST:PORT, or http:// for a server without TLS
	ServerName string // the name in the server's certificate, if it differs from the host of Server
	CA         []byte // PEM; empty means the system's roots
	Insecure   bool   // do not verify the server's certificate
	Proxy      string // URL; empty means HTTPS_PROXY, HTTP_PROXY and NO_PROXY apply
	Namespace  string // of the service account or the context

	Token     string // used if TokenFile yields none
	TokenFile string // read before each request, because the token is rotated

	Cert, Key         []byte // PEM
	CertFile, KeyFile string // the files of Cert and Key, if any; read before each request
	Kubeconfig, User  string // the source of an inline Cert or Key, if any; read before each request
}

// ErrNoPod is returned by ServiceAccount outside a pod.
var ErrNoPod = errors.New("this is no pod of Kubernetes")

// ServiceAccount returns the configuration of a pod's service account, whose files are in dir.
func ServiceAccount(dir string) (Config, error) {
	host, port := os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return Config{}, fmt.Errorf("%w: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set", ErrNoPod)
	}
	c := Config{Server: "https://" + net.JoinHostPort(host, port), TokenFile: filepath.Join(dir, "token")}
	if _, err := os.Stat(c.TokenFile); err != nil {
		return Config{}, fmt.Errorf("the pod has no token of a service account (automountServiceAccountToken: true gives it one): %w", err)
	}
	var err error
	if c.CA, err = os.ReadFile(filepath.Join(dir, "ca.crt")); err != nil {
		return Config{}, fmt.Errorf("the service account's certificate: %w", err)
	}
	if namespace, err := os.ReadFile(filepath.Join(dir, "namespace")); err == nil {
		c.Namespace = strings.TrimSpace(string(namespace))
	}
	return c, nil
}

// token returns the bearer token for a request.
func (c *Config) token() (string, error) {
	if c.TokenFile == "" {
		return c.Token, nil
	}
	b, err := textfile.Read(c.TokenFile, maxFile)
	if err != nil && c.Token == "" {
		return "", fmt.Errorf("the token for the API server: %w", err)
	}
	return cmp.Or(strings.TrimSpace(string(b)), c.Token), nil
}

// certificate reads the current client certificate and its key.
func (c *Config) certificate() (cert, key []byte, err error) {
	cert, key = c.Cert, c.Key
	if c.Kubeconfig != "" {
		if k, err := loadKubeconfig(c.Kubeconfig); err == nil { // the kubeconfig may be gone while the other files are still renewed
			u := k.user(c.User)
			cert, key = u.CertData, u.KeyData
		}
	}
	if c.CertFile != "" {
		cert, err = textfile.PEM(c.CertFile)
	}
	if c.KeyFile != "" && err == nil {
		key, err = textfile.PEM(c.KeyFile)
	}
	return cert, key, err
}

// proxy returns the function that chooses the proxy for a request.
func (c *Config) proxy() (func(*http.Request) (*url.URL, error), error) {
	if c.Proxy == "" {
		return http.ProxyFromEnvironment, nil
	}
	u, err := url.Parse(c.Proxy)
	if err != nil || u.Host == "" || !slices.Contains([]string{"http", "https", "socks5"}, u.Scheme) {
		// Do not quote the URL: it may contain a password.
		return nil, errors.New("invalid proxy-url, should be http://HOST:PORT, https://HOST:PORT or socks5://HOST:PORT")
	}
	return http.ProxyURL(u), nil
}
