package kubernetes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strings"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// The manifest's Secret, which the first pod fills, and the key of its password.
const (
	secretName  = "weave-generated-password"
	keyPassword = "password"
)

// errNoSecret marks the errors of requests for the manifest's Secret.
var errNoSecret = errors.New("cannot use the Secret " + secretName)

type secret struct {
	kubernetes.Meta `json:"metadata"`
	Data            map[string][]byte `json:"data"`
}

// Secrets reads the cluster's passwords. The user's Secret is a mounted file. The manifest's comes from the API server, because a mount
// lags by up to two minutes.
type Secrets struct {
	File   string         // the user's Secret, with one password per line; it may be missing
	Client *client.Client // nil if the pod's options have a password
	Open   bool           // generate no password, and do without the manifest's Secret if it cannot be read

	last []byte // the content of the manifest's Secret when it last had any
}

// Read returns the passwords in the user's Secret, or else those in the manifest's.
func (s *Secrets) Read(ctx context.Context) ([]string, error) {
	text, err := textfile.Read(s.File, config.MaxPasswordFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("the Secret with the password: %w", err)
	}
	passwords, err := parsePasswords(text)
	if err != nil || len(passwords) > 0 || s.Client == nil {
		return passwords, err
	}
	err = s.agree(ctx)
	if client.IsForbidden(err) || client.Is(err, http.StatusNotFound) {
		err = fmt.Errorf("%w: apply the whole manifest of this release", err)
	}
	if err != nil && !s.Open {
		return nil, fmt.Errorf("%w: %w", errNoSecret, err)
	}
	return parsePasswords(s.last)
}

// agree reads the manifest's Secret into s.last. It fills an empty one with its previous content, or else with a new password.
func (s *Secrets) agree(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	path := "/api/v1/namespaces/" + s.Client.Namespace() + "/secrets/" + secretName
	for {
		var now secret
		if err := s.Client.Get(ctx, path, &now); err != nil {
			return err
		}
		if text := now.Data[keyPassword]; strings.TrimSpace(string(text)) != "" {
			s.last = text
			return nil
		}
		text := s.last
		if text == nil {
			if s.Open {
				return nil
			}
			text = []byte(rand.Text())
		}
		patch := secret{Name: secretName, ResourceVersion: now.ResourceVersion, Data: map[string][]byte{keyPassword: text}}
		err := s.Client.Patch(ctx, path, patch, nil)
		if err == nil {
			s.last = text
		}
		if !client.Is(err, http.StatusConflict) {
			return err
		}
	}
}

// parsePasswords returns the passwords in the content of a Secret.
func parsePasswords(text []byte) ([]string, error) {
	passwords, err := config.ParsePasswords(config.SecretSource, text)
	for i := range passwords {
		passwords[i] = strings.TrimSpace(passwords[i])
	}
	return passwords, err
}

// setPasswords gives cfg the cluster's passwords. Without access to the manifest's Secret, a node that has run before goes on as it was,
// with its stored passwords or open, and a new node fails. Neither may make a password of its own, which would split the cluster.
func (p *Pod) setPasswords(ctx context.Context, cfg *config.Config) error {
	p.secrets = &Secrets{File: p.Secret, Open: cfg.Open}
	if len(cfg.Passwords) == 0 && cfg.Invitation == "" {
		p.secrets.Client = p.cluster.Client
	}
	passwords, err := p.secrets.Read(ctx)
	if errors.Is(err, errNoSecret) && p.Host.Dirs.Launched() {
		cfg.Open = true
		return nil
	}
	if len(passwords) > 0 {
		cfg.Passwords = passwords
	}
	return err
}
