package client

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v4"

	"weave.example/weave/internal/util/textfile"
)

// kubeconfig holds the fields of the file that weave uses.
// See https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/.
type kubeconfig struct {
	Current  string `json:"current-context" yaml:"current-context"`
	Contexts []struct {
		Name    string
		Context struct{ Cluster, User, Namespace string }
	}
	Clusters []struct {
		Name    string
		Cluster struct {
			Server     string
			ServerName string  `json:"tls-server-name" yaml:"tls-server-name"`
			Proxy      string  `json:"proxy-url" yaml:"proxy-url"`
			Insecure   bool    `json:"insecure-skip-tls-verify" yaml:"insecure-skip-tls-verify"`
			CA         string  `json:"certificate-authority" yaml:"certificate-authority"`
			CAData     encoded `json:"certificate-authority-data" yaml:"certificate-authority-data"`
		}
	}
	Users []struct {
		Name string
		User credentials
	}
}

// credentials holds the credentials of one user.
type credentials struct {
	Token     string
	TokenFile string  `yaml:"tokenFile"`
	Cert      string  `json:"client-certificate" yaml:"client-certificate"`
	CertData  encoded `json:"client-certificate-data" yaml:"client-certificate-data"`
	Key       string  `json:"client-key" yaml:"client-key"`
	KeyData   encoded `json:"client-key-data" yaml:"client-key-data"`
	Exec      any
	Provider  any `json:"auth-provider" yaml:"auth-provider"`
}

// encoded is bytes that the file has in Base64.
type encoded []byte

// UnmarshalText implements encoding.TextUnmarshaler.
func (e *encoded) UnmarshalText(text []byte) (err error) {
	*e, err = base64.StdEncoding.AppendDecode(nil, text)
	return err
}

// Kubeconfig reads the current context of a kubeconfig file in YAML or JSON.
func Kubeconfig(file string) (Config, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return Config{}, fmt.Errorf("kubeconfig %s: %w", file, err)
	}
	k, err := loadKubeconfig(file)
	if err != nil {
		return Config{}, err
	}
	c, err := k.config(filepath.Dir(path))
	if err != nil {
		return Config{}, fmt.Errorf("kubeconfig %s: %w", file, err)
	}
	inline := len(c.Cert) > 0 && (c.CertFile == "" || c.KeyFile == "")
	if info, err := os.Stat(path); inline && err == nil && info.Mode().IsRegular() { // a pipe cannot be read again
		c.Kubeconfig = path
	}
	return c, nil
}

func loadKubeconfig(file string) (*kubeconfig, error) {
	text, err := textfile.Read(file, maxFile)
	if err != nil {
		return nil, fmt.Errorf("kubeconfig: %w", err)
	}
	var k *kubeconfig
	var root yaml.Node
	if json.Valid(text) { // the YAML parser rejects some JSON, such as surrogate pairs
		err = json.Unmarshal(text, &k)
	} else if err = yaml.Unmarshal(text, &root); err == nil && !root.IsZero() {
		err = root.Load(&k, yaml.WithUniqueKeys(false)) // as kubectl reads it
	}
	if err == nil && k == nil {
		err = errors.New("it is empty")
	}
	if err != nil {
		return nil, fmt.Errorf("kubeconfig %s: %w", file, err)
	}
	return k, nil
}

// user returns the credentials of a user; they are empty if there is no such user.
func (k *kubeconfig) user(name string) (u credentials) {
	for _, x := range k.Users {
		if x.Name == name {
			u = x.User
		}
	}
	return u
}

func (k *kubeconfig) config(dir string) (Config, error) {
	if k.Current == "" {
		return Config{}, errors.New("it has no current-context (`kubectl config use-context NAME` sets one)")
	}
	var c Config
	cluster := ""
	for _, x := range k.Contexts {
		if x.Name == k.Current {
			cluster, c.User, c.Namespace = x.Context.Cluster, x.Context.User, x.Context.Namespace
		}
	}
	resolve := func(name string) string {
		if name == "" || filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(dir, name)
	}
	var errs []error
	// Inline data takes precedence over a file name, as in kubectl.
	read := func(data []byte, name string) (content []byte, file string) {
		if len(data) > 0 || name == "" {
			return data, ""
		}
		b, err := textfile.PEM(resolve(name))
		errs = append(errs, err)
		return b, resolve(name)
	}
	for _, x := range k.Clusters {
		if x.Name == cluster {
			c.Server, c.ServerName, c.Insecure, c.Proxy = x.Cluster.Server, x.Cluster.ServerName, x.Cluster.Insecure, x.Cluster.Proxy
			c.CA, _ = read(x.Cluster.CAData, x.Cluster.CA)
		}
	}
	if c.Server == "" {
		return Config{}, fmt.Errorf("its current context %q leads to no cluster with a server", k.Current)
	}
	if _, err := c.proxy(); err != nil {
		return Config{}, err
	}
	u := k.user(c.User)
	if u.Exec != nil || u.Provider != nil {
		return Config{}, fmt.Errorf("its user %q gets credentials from another program, which is not supported; use a token or a client certificate", c.User)
	}
	c.Token, c.TokenFile = u.Token, resolve(u.TokenFile)
	c.Cert, c.CertFile = read(u.CertData, u.Cert)
	c.Key, c.KeyFile = read(u.KeyData, u.Key)
	return c, errors.Join(errs...)
}
