package cli

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/node/config"
)

// dockerContexts creates a configuration directory of the docker command, with a context for each name.
func dockerContexts(t *testing.T, dir, current string, hosts map[string]string) {
	t.Helper()
	for name, host := range hosts {
		meta := filepath.Join(dir, "contexts", "meta", fmt.Sprintf("%x", sha256.Sum256([]byte(name))))
		if err := os.MkdirAll(meta, 0o700); err != nil {
			t.Fatal(err)
		}
		writeFile(t, filepath.Join(meta, "meta.json"), fmt.Sprintf(`{"Name":%q,"Metadata":{},"Endpoints":{"docker":{"Host":%q,"SkipTLSVerify":false}}}`, name, host))
	}
	writeFile(t, filepath.Join(dir, "config.json"), fmt.Sprintf(`{"auths":{},"currentContext":%q}`, current))
}

func TestDockerEndpoint(t *testing.T) {
	home, other := t.TempDir(), t.TempDir()
	dockerContexts(t, filepath.Join(home, ".docker"), "rootless", map[string]string{
		"rootless": "unix:///mine.sock", "second": "unix:///second.sock", "far": "ssh://far", "tls": "tcp://far:2376", "weave": "unix:///run/weave/weave.sock",
	})
	dockerContexts(t, other, "rootless", map[string]string{"rootless": "unix:///other.sock"})
	for env, want := range map[string]string{
		"":                                    "unix:///mine.sock",
		"HOME=/nowhere":                       config.DefaultDocker,
		"DOCKER_CONFIG=" + other:              "unix:///other.sock",
		"DOCKER_CONTEXT=second":               "unix:///second.sock",
		"DOCKER_CONTEXT=default":              config.DefaultDocker,
		"DOCKER_CONTEXT=missing":              config.DefaultDocker,
		"DOCKER_CONTEXT=far":                  config.DefaultDocker,
		"DOCKER_CONTEXT=tls":                  config.DefaultDocker,
		"DOCKER_CONTEXT=weave":                config.DefaultDocker,
		"DOCKER_HOST=unix:///r/weave.sock":    "unix:///mine.sock",
		"DOCKER_CONTEXT=second DOCKER_HOST=h": "h",

		"DOCKER_HOST=unix:///r/weave.sock ORIG_DOCKER_HOST=h": "h",
	} {
		clean := "HOME=" + home + " XDG_RUNTIME_DIR=" + home + " DOCKER_CONFIG= DOCKER_CONTEXT= DOCKER_HOST= ORIG_DOCKER_HOST= "
		for _, one := range strings.Fields(clean + env) {
			name, value, _ := strings.Cut(one, "=")
			t.Setenv(name, value)
		}
		if got := dockerEndpoint(); got != want {
			t.Errorf("with %q the endpoint is %s, want %s", env, got, want)
		}
	}
}
