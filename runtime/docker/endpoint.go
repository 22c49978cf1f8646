package docker

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/moby/client"

	"weave.example/weave/internal/textfile"
)

// DefaultEndpoint is Docker's default socket.
const DefaultEndpoint = "unix:///var/run/docker.sock"

// fromEnvironment returns the endpoint and the TLS settings that the docker command would use.
// See https://docs.docker.com/reference/cli/docker/#environment-variables.
func fromEnvironment() (string, *tls.Config, error) {
	endpoint := os.Getenv(client.EnvOverrideHost)
	if endpoint == "" {
		return DefaultEndpoint, nil, nil
	}
	dir := os.Getenv(client.EnvOverrideCertPath)
	if dir == "" || strings.HasPrefix(endpoint, "unix://") {
		return endpoint, nil, nil
	}
	conf, err := certificates(dir, os.Getenv(client.EnvTLSVerify) != "")
	if err != nil {
		return "", nil, fmt.Errorf("%s=%s: %w", client.EnvOverrideCertPath, dir, err)
	}
	return endpoint, conf, nil
}

// certificates reads cert.pem, key.pem and, if verify is set, ca.pem from dir.
func certificates(dir string, verify bool) (*tls.Config, error) {
	own, err := textfile.KeyPair(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	if err != nil {
		return nil, err
	}
	conf := &tls.Config{
		Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS12,
		InsecureSkipVerify: !verify, // like the docker command without DOCKER_TLS_VERIFY
	}
	if !verify {
		return conf, nil
	}
	pem, err := textfile.PEM(filepath.Join(dir, "ca.pem"))
	if err != nil {
		return nil, err
	}
	conf.RootCAs = x509.NewCertPool()
	if !conf.RootCAs.AppendCertsFromPEM(pem) {
		return nil, errors.New("ca.pem holds no certificate")
	}
	return conf, nil
}

// checkEndpoint rejects endpoints on which the client library would fail only at the first call.
func checkEndpoint(endpoint string) error {
	u, err := url.Parse(endpoint)
	switch {
	case err != nil:
		return fmt.Errorf("docker endpoint %q: %w", endpoint, err)
	case u.Scheme == "unix" && u.Host == "" && len(u.Path) > 1:
		return nil
	case u.Scheme == "tcp" && u.Port() != "":
		return nil
	}
	return fmt.Errorf("docker endpoint %q: give unix:///path/of/the.sock or tcp://host:port", endpoint)
}
