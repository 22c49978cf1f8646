package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// line is like sh, in the form that prints takes.
func (s podmanShell) line(words ...string) lab.Result { return s.sh(strings.Join(words, " ")) }

// With rootless_port_forwarder="pasta", Podman 6.1 forwards published ports from its namespace to the address that `podman inspect`
// shows. Earlier versions ignore the setting, so the test also connects from there itself.
func TestRootlessPodmanPastaForwarder(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	needs(t, "pasta", "nft")
	ms := machines(t, 2)
	s := newPodmanShell(t, ms[0], true)
	far := ms[1]
	s.importImages(t)
	good(t, s.Run("ip", "route", "add", "default", "via", far.Host.IP))
	good(t, s.Run("ip", "route", "add", "default", "via", far.Host.IP6))
	good(t, s.sh(`mkdir -p $CONFIG/containers.conf.d; printf '[network]\nrootless_port_forwarder = "pasta"\n' >$CONFIG/containers.conf.d/pasta.conf`))
	good(t, s.sh("weave launch --runtime=podman && podman network create -d weave --ipv6 front && podman network create -d weave --internal back"))
	good(t, s.sh("podman run -d --name web --network back --network front -p 8080:80 nginx && podman run -d --name guest --network weave -p 8081:80 nginx"))

	const curl = "curl -sS -m 2 "
	inspect := func(container, network, field string) string {
		return good(t, s.sh(fmt.Sprintf("podman inspect -f '{{.NetworkSettings.Networks.%s.%s}}' %s", network, field, container)))
	}
	serves := func() {
		t.Helper()
		for _, at := range []string{"127.0.0.1", s.Host.IP} {
			prints(t, "^hello$", s.line, curl+"http://"+at+":8080")
		}
		for _, at := range []string{s.Host.IP + ":8080", "[" + s.Host.IP6 + "]:8080", s.Host.IP + ":8081"} {
			prints(t, "^hello$", far.Run, strings.Fields(curl+"http://"+at)...)
		}
		v6 := "[" + inspect("web", "front", "GlobalIPv6Address") + "]"
		for _, at := range []string{inspect("web", "back", "IPAddress"), inspect("web", "front", "IPAddress"), v6} {
			prints(t, "^hello$", s.line, "podman unshare --rootless-netns "+curl+"http://"+at)
		}
	}
	serves()
	good(t, s.sh("podman restart -t 0 web"))
	serves()

	hidden := inspect("web", "back", "IPAddress")
	if r := s.sh("podman run --rm --network podman busybox timeout 1 wget -qO- http://" + hidden); r.RC == 0 || r.RC >= 125 && r.RC <= 127 {
		t.Errorf("a container on Podman's bridge must not reach an internal network: %v", r)
	}
	good(t, s.sh("podman rm -f -t 0 web"))
	if rules := good(t, s.sh("podman unshare --rootless-netns nft list table inet weave-detour")); strings.Count(rules, "dnat") != 1 {
		t.Errorf("only the detour of guest should be left:\n%s", rules)
	}
	prints(t, "^hello$", s.line, curl+"http://localhost:8081") // tries IPv6 first
	if got := inspect("guest", "weave", "GlobalIPv6Address"); got != "" {
		t.Errorf("Podman knows the address %s, to which no way out leads", got)
	}
}

// After a restart, a container's way out has the same addresses and another MAC address. Its published port answers at once.
func TestPodmanPublishedAfterRestart(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	ms := machines(t, 2)
	s := newPodmanShell(t, ms[0], false)
	far := ms[1]
	s.importImages(t)
	good(t, s.sh("weave launch --runtime=podman && podman network create -d weave --ipv6 front"))
	good(t, s.sh("podman run -d --name guest --network front nginx && podman run -d --name web --network front -p 8080:80 nginx"))
	guest := good(t, s.sh("podman inspect -f '{{.State.Pid}}' guest"))
	clients := map[string]func(...string) lab.Result{
		"the host":     s.Run,
		"another host": far.Run,
		"a container": func(args ...string) lab.Result {
			return s.Run(append([]string{"nsenter", "-n", "-t", guest}, args...)...)
		},
	}
	for round := range 3 {
		if round > 0 {
			good(t, s.sh("podman restart -t 0 web"))
		}
		prints(t, "^hello$", s.line, "podman exec web wget -qO- http://127.0.0.1")
		for name, run := range clients {
			for _, at := range []string{s.Host.IP, "[" + s.Host.IP6 + "]"} {
				if r := run("curl", "-sS", "-m", "4", "http://"+at+":8080"); r.Stdout != "hello\n" {
					t.Fatalf("after %d restarts, from %s: %v", round, name, r)
				}
			}
		}
	}
}
