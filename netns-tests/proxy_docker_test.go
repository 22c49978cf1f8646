package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// unproxied checks that `weave env` succeeds, prints nothing for scripts, and explains on standard error why there is no proxy.
func unproxied(t *testing.T, r lab.Result, why string) {
	t.Helper()
	if r.RC != 0 || r.Err != nil || r.Stdout != "" || !strings.Contains(r.Stderr, why) {
		t.Errorf("wanted nothing but %q on stderr: %v", why, r)
	}
}

// The proxy starts once Docker is available, even if weave was launched first.
func TestProxyComesWithDocker(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	unproxied(t, m.Weave("env"), "weave launch")
	good(t, m.Weave("launch"))
	unproxied(t, m.Weave("env"), "no Docker")
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	eventually(t, settle, func() error {
		if got := m.Weave("env").Stdout; !strings.Contains(got, "DOCKER_HOST=unix://"+proxySocket) {
			return fmt.Errorf("env prints %q", got)
		}
		return nil
	})
	if out := good(t, m.Proxied("run", "--rm", lab.ImageName, "ip", "-o", "addr")); !strings.Contains(out, "ethwe") {
		t.Errorf("a container has\n%s", out)
	}
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--proxy=false"))
	unproxied(t, m.Weave("env"), "--proxy=false")
}

// A rootless weave starts beside root's Docker and leaves its containers alone. A user with access to that Docker gets a warning, and
// `weave env` points to the proxy of root's weave.
func TestUserBesideRootsDocker(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	must(t, m.StartDocker())
	for _, flag := range []string{"--runtime=auto", "--runtime=docker"} {
		good(t, m.WeaveAsUser("launch", "--http-addr", "", "--status-addr", "", flag))
		unproxied(t, m.WeaveAsUser("env"), "another user's engine")
		good(t, m.WeaveAsUser("stop"))
	}

	good(t, m.Weave("launch"))
	unproxied(t, m.WeaveAsUser("env"), "use sudo") // this user has no access to Docker, and so none to the proxy
	good(t, m.Weave("stop"))

	// Give the user access to Docker, as membership in its group would.
	good(t, m.Run("chgrp", lab.MachineUser, "/var/run/docker.sock"))
	if r := m.WeaveAsUser("launch", "--port=7783"); r.RC != 0 || !strings.Contains(r.Stderr, "launch it with sudo") {
		t.Errorf("launch does not say that it cannot use this Docker: %v", r)
	}
	good(t, m.Weave("launch"))
	for _, own := range []string{"running", "stopped"} {
		if r := m.WeaveAsUser("env"); !strings.Contains(r.Stdout, "DOCKER_HOST=unix://"+proxySocket+" ") || r.Stderr != "" {
			t.Errorf("with the user's own weave %s, env does not name root's proxy: %v", own, r)
		}
		good(t, m.WeaveAsUser("stop"))
	}
	good(t, m.AsUser("docker", good(t, m.WeaveAsUser("config")), "version"))
}

// If Docker is reached by TCP, the proxy still listens only on its socket, which serves only root.
func TestProxyBesideEngine(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	m := machines(t, 1)[0]
	ip := m.Host.IP
	must(t, m.StartDocker("--bridge=none", "--iptables=false", "--ip6tables=false", "--tls=false", "-H", "tcp://127.0.0.1:2375", "-H", "tcp://"+ip+":2375"))
	const want = "unix://" + proxySocket
	for _, engine := range []string{"127.0.0.1", ip} {
		env := []string{"DOCKER_HOST=tcp://" + engine + ":2375"}
		good(t, m.RunEnv(env, "", append(weaveCommand(t, m), "launch")...))
		if got := good(t, m.Weave("report", "-f", "{{.Proxy.Addresses}}")); got != "["+want+"]" {
			t.Errorf("with Docker at %s the proxy listens on %s", engine, got)
		}
		if got := good(t, m.Run("ss", "-Hltn")); strings.Contains(got, ":12375") {
			t.Errorf("with Docker at %s the host listens on\n%s", engine, got)
		}
		for verb, line := range map[string]string{"env": "export DOCKER_HOST=" + want + " ORIG_" + env[0], "config": "-H=" + want} {
			if got := good(t, m.RunEnv(env, "", append(weaveCommand(t, m), verb)...)); got != line {
				t.Errorf("with Docker at %s %s prints %q, want %q", engine, verb, got, line)
			}
		}
		bad(t, m.AsUser("docker", "-H", want, "version"), "permission denied")
		good(t, m.Docker("-H", want, "version"))
		good(t, m.Weave("stop"))
	}
}

// Containers in user namespaces start, with their names, although they cannot have a domain name.
func TestProxyUserNamespaces(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1, "--bridge=none", "--iptables=false", "--ip6tables=false", "--userns-remap="+lab.MachineUser)[0]
	good(t, m.Proxied("run", "-d", "--name", "web", lab.ImageName))
	names(t, m, "web", address(t, m, "web"))
	out := good(t, m.Docker("exec", "web", "cat", "/proc/self/uid_map", "/etc/hosts"))
	if strings.Contains(out, "4294967295") || !strings.Contains(out, "web.weave.local web") {
		t.Errorf("a container has\n%s", out)
	}
}
