package kubernetes

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/wait"
)

const secretPath = "/api/v1/namespaces/kube-system/secrets/" + secretName

// filled returns a Secret with a password.
func filled(password string) secret {
	return secret{Data: map[string][]byte{keyPassword: []byte(password)}}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// Pods that start at once agree on one password, and restore it in an emptied Secret.
func TestGeneratedPassword(t *testing.T) {
	fake, c, _, _ := cluster(t)
	fake.Put(secretPath, secret{})
	read := func(s *Secrets) string {
		passwords, err := s.Read(t.Context())
		if err != nil {
			t.Error(err)
		}
		return strings.Join(passwords, " ")
	}
	pods := make([]Secrets, 20)
	got := make([]string, len(pods))
	var all sync.WaitGroup
	for i := range pods {
		pods[i].Client = c.Client
		all.Go(func() { got[i] = read(&pods[i]) })
	}
	all.Wait()
	got = slices.Compact(got)
	if len(got) != 1 || len(got[0]) < 26 {
		t.Fatalf("the pods have the passwords %q, want one long one", got)
	}
	fake.Put(secretPath, secret{})
	for _, s := range []*Secrets{&pods[0], {Client: c.Client}} {
		if now := read(s); now != got[0] {
			t.Errorf("after the Secret was emptied, the password is %q, want %q", now, got[0])
		}
	}
}

func TestPasswordsAtStart(t *testing.T) {
	for _, tt := range []struct {
		name      string
		cfg       config.Config
		user      string // content of the user's Secret
		manifest  any    // the manifest's Secret; nil if it is missing
		refusal   int    // status of all the API server's answers
		ranBefore bool

		want     string // the passwords, or part of the error
		wantOpen bool
	}{
		{name: "generated", manifest: filled("made"), want: "made"},
		{name: "user's Secret", user: "own\n", manifest: filled("made"), want: "own"},
		{name: "user's Secret alone", user: "own", want: "own"},
		{name: "blank user's Secret", user: "\n", manifest: filled("made"), want: "made"},
		{name: "faulty user's Secret", user: "# own", manifest: filled("made"), ranBefore: true, want: "comment"},
		{name: "option", cfg: config.Config{Passwords: []string{"given"}}, manifest: filled("made"), want: "given"},
		{name: "open", cfg: config.Config{Open: true}, manifest: secret{}, wantOpen: true},
		{name: "open without the Secret", cfg: config.Config{Open: true}, wantOpen: true},
		{name: "open in a closed cluster", cfg: config.Config{Open: true}, manifest: filled("made"), want: "made", wantOpen: true},
		{name: "new node without the Secret", want: "apply the whole manifest"},
		{name: "new node without the role", refusal: http.StatusForbidden, want: "apply the whole manifest"},
		{name: "old node without the role", refusal: http.StatusForbidden, ranBefore: true, wantOpen: true},
		{name: "old node without the API server", refusal: http.StatusServiceUnavailable, ranBefore: true, wantOpen: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			fake, c, _, _ := cluster(t)
			dir := t.TempDir()
			p := &Pod{Host: &launch.Host{Dirs: launch.Dirs{State: dir}}, Secret: filepath.Join(dir, "password"), cluster: c}
			if tt.user != "" {
				writeFile(t, p.Secret, tt.user)
			}
			if tt.manifest != nil {
				fake.Put(secretPath, tt.manifest)
			}
			if tt.ranBefore {
				writeFile(t, filepath.Join(dir, "weave.db"), "")
			}
			fake.Refuse(tt.refusal)
			err := p.setPasswords(t.Context(), &tt.cfg)
			got := strings.Join(tt.cfg.Passwords, " ")
			if err != nil && (tt.want == "" || !strings.Contains(err.Error(), tt.want)) || err == nil && got != tt.want {
				t.Errorf("passwords %q, error %v; want %q", got, err, tt.want)
			}
			if tt.cfg.Open != tt.wantOpen {
				t.Errorf("open is %v, want %v", tt.cfg.Open, tt.wantOpen)
			}
		})
	}
}

// A running daemon gets the generated password once the manifest is applied, and again once the user's Secret is removed.
func TestWatchSecrets(t *testing.T) {
	t.Parallel()
	fake, c, d, daemon := cluster(t)
	log, shows := newBoard(t)
	file := filepath.Join(t.TempDir(), "password")
	w := Watch{Cluster: c, Daemon: daemon, Secrets: &Secrets{File: file, Client: c.Client}, Cache: Cache{t.TempDir()}, Log: log, Every: launch.PollInterval}
	defer wait.Alongside(t.Context(), w.Run)()
	shows("apply the whole manifest")
	fake.Put(secretPath, filled("first"))
	d.heard(t, "POST /password/follow first")
	shows("")
	writeFile(t, file, "own")
	d.heard(t, "POST /password/follow own true")
	fake.Put(secretPath, filled("second"))
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	d.heard(t, "POST /password/follow second true")
}
