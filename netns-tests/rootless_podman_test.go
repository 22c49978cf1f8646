package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
)

// A start that fails leaves the user's other containers as they are. Podman counts the networks of running containers, and removes its
// namespace with their way out when the count reaches zero. For a container with a user namespace of its own it calls teardown even after a
// failed setup, and twice after a later failure.
func TestRootlessPodmanFailedStart(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	s := podmanShells(t, 1, true)[0]
	good(t, s.sh("weave launch --runtime=podman && podman network create -d weave --internal --subnet 10.60.0.0/24 safe"))
	good(t, s.sh("podman run -d --name web --network weave -p 8080:80 nginx"))
	taken := good(t, s.sh("podman inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' web"))
	const run = "podman run --rm --userns=keep-id "
	for _, c := range []struct{ line, why string }{
		{run + "--network weave --ip " + taken + " busybox true", "is in use"},
		{run + "--network safe --ip 192.0.2.1 busybox true", "is outside the network safe"},
		{run + "--network weave:interface_name=ethout busybox true", "ethout"},
		{run + "--network weave --network safe:ip=192.0.2.1 busybox true", "is outside the network safe"},
		{run + "--network weave -p 8080:80 busybox true", "address already in use"},
		{"weave stop && " + run + "--network weave busybox true", "weave is not running"},
	} {
		bad(t, s.sh(c.line), c.why)
		if routes := good(t, s.sh("podman exec web ip route")); !strings.Contains(routes, "default via") {
			t.Fatalf("after %s, web has only these routes:\n%s", c.line, routes)
		}
	}
	good(t, s.sh("weave launch --resume"))
	for _, line := range []string{"podman network reload web", "podman restart -t 0 web", "podman rm -f -t 0 web"} {
		if r := s.sh(line); r.RC != 0 || strings.Contains(r.Stderr, "level=error") {
			t.Error(r)
		}
	}
	if left := good(t, s.sh("find $XDG_RUNTIME_DIR -name ref-count")); left != "" {
		t.Errorf("Podman still counts networks in %s", left)
	}
}

// Containers whose root is not the user join, although their users cannot enter the directory of the program. The user follows the advice of
// setup-podman to get there.
func TestRootlessPodmanPrivateHome(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	s := podmanShells(t, 1, true)[0]
	good(t, s.sh("mkdir ~/bin && cp $BIN/weave ~/bin && chmod 700 ~ ~/bin && ~/bin/weave launch"))
	const create = "podman network create -d weave weave"
	if r := s.sh("~/bin/weave setup-podman"); !strings.Contains(r.Stderr, create) || strings.Contains(r.Stdout, create) {
		t.Errorf("want advice on the missing network: %v", r)
	}
	good(t, s.sh(create))
	if r := s.sh("~/bin/weave setup-podman"); r.RC != 0 || r.Stderr != "" {
		t.Errorf("the network exists: %v", r)
	}
	for _, mode := range []string{"--userns=auto", "--userns=nomap", "--uidmap 0:1:1000"} {
		if r := s.sh("podman run --rm --network weave " + mode + " busybox ip -4 -o addr"); !strings.Contains(r.Stdout, " 10.32.") {
			t.Errorf("%s: %v", mode, r)
		}
	}
	good(t, s.sh("chmod 700 ~/bin/weave"))
	bad(t, s.sh("podman run --rm --network weave --userns=auto busybox true"), "chmod a+x")
}

// Containers keep their names and connectivity in each network when the daemon starts again in its own process, as after a restore.
func TestRootlessPodmanRestore(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	s := podmanShells(t, 1, true)[0]
	good(t, s.sh("weave launch --runtime=podman && podman network create -d weave shop"))
	networks := []string{"weave", "shop"}
	for _, n := range networks {
		good(t, s.sh("podman run -d --name web-"+n+" --network "+n+" nginx"))
		good(t, s.sh("podman run -d --name client-"+n+" --network "+n+" busybox sleep 1000"))
	}
	good(t, s.sh("weave backup ~/copy && weave restore ~/copy"))
	for _, n := range networks {
		succeeds(t, s.line, "podman exec client-"+n, "wget -T2 -qO- web-"+n)
	}
}
