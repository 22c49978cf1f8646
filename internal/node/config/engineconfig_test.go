package config

import (
	"testing"

	"weave.example/weave/runtime/podman"
)

func TestParseEngineFlags(t *testing.T) {
	const ssh = "ssh://core@localhost/run/podman/podman.sock"
	for _, c := range []struct{ runtime, docker, podman, want string }{
		{"auto", "unix:///d", "", "unix:///d " + podman.DefaultEndpoint()},
		{"auto", "", "tcp://localhost:1", " tcp://localhost:1"},
		{"none", "unix:///d", "unix:///p", " "},
		{"docker", "unix:///d", "wrong", "unix:///d "},
		{"podman", "unix:///d", ssh, " " + ssh},
		{"podman,docker", "unix:///d", "unix:///p", "unix:///d unix:///p"},
		{"docker", "", "", "--runtime=docker needs an endpoint in --docker-api"},
		{"lxc", "", "", `invalid --runtime "lxc", should be docker, podman, docker,podman, auto or none`},
		{"docker,auto", "", "", `invalid --runtime "docker,auto": auto cannot be combined with other values`},
		{"auto", ssh, "", `invalid --docker-api "` + ssh + `", should be unix:///path or tcp://host:port`},
		{"auto", "", "unix://p", `invalid --podman-api "unix://p", should be unix:///path or tcp://host:port`},
		{"auto", "", "ssh://localhost", "invalid --podman-api: an ssh endpoint should be ssh://user@host[:port]/path/of/the.sock"},
	} {
		cfg, err := ParseEngineFlags(c.runtime, map[string]string{EngineDocker: c.docker, EnginePodman: c.podman})
		got := cfg.Endpoint(EngineDocker) + " " + cfg.Endpoint(EnginePodman)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
