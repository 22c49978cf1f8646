package netnstests

import (
	"fmt"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// needsDrivers skips the test if Podman is older than 4.5 and so has no network plugins.
func needsDrivers(t *testing.T) {
	t.Helper()
	if !hasDrivers(t) {
		skip.Because(t, "Podman before 4.5 knows its own networks only: make test has a newer one")
	}
}

// hasDrivers reports whether Podman is 4.5 or later.
func hasDrivers(t *testing.T) bool { return podmanSince(t, 4, 5) }

// podmanSince reports whether Podman has this version or a later one.
func podmanSince(t *testing.T, wantMajor, wantMinor int) bool {
	t.Helper()
	needs(t, "podman", "runc", "busybox")
	out, err := exec.Command("podman", "--version").Output() // podman version 5.4.2
	must(t, err)
	fields := strings.Fields(string(out))
	parts := strings.Split(fields[len(fields)-1], ".")
	major, err := strconv.Atoi(parts[0])
	must(t, err)
	minor, err := strconv.Atoi(parts[1])
	must(t, err)
	return major > wantMajor || major == wantMajor && minor >= wantMinor
}

// podmanServes returns the image and command of a container that answers every HTTP request with word.
func podmanServes(word string) []string {
	return []string{lab.ImageName, "sh", "-c", "echo " + word + " >/index.html; exec httpd -f -h /"}
}

// podmanAsks returns the image and command of a container that prints the page at url. It retries until names have propagated.
func podmanAsks(url string) []string {
	return []string{lab.ImageName, "sh", "-c", "for i in 1 2 3 4 5 6 7 8 9 10; do wget -T 5 -qO- " + url + " && exit; sleep 0.2; done; exit 1"}
}

func podmanAddress(t *testing.T, m *lab.Machine, name, network string) string {
	t.Helper()
	return good(t, m.Podman("inspect", name, "--format", "{{(index .NetworkSettings.Networks \""+network+"\").IPAddress}}"))
}

// A network that Podman creates on one host has the same addresses, names and restrictions on the other.
func TestPodmanNetworks(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	subnet := func(m *lab.Machine) string {
		return good(t, m.Podman("network", "inspect", "shop", "--format", "{{(index .Subnets 0).Subnet}}"))
	}
	good(t, one.Podman("network", "create", "-d", "weave", "shop"))
	eventually(t, settle, func() error { // until the second host has learned of the network
		r := two.Podman("network", "create", "-d", "weave", "--subnet", "10.60.0.0/24", "shop")
		if r.RC == 0 {
			good(t, two.Podman("network", "rm", "shop"))
		}
		if !strings.Contains(r.Stderr, "is different: it has the subnet") {
			return fmt.Errorf("another subnet under the same name: %v", r)
		}
		return nil
	})
	good(t, two.Podman("network", "create", "-d", "weave", "shop"))
	if a, b := subnet(one), subnet(two); a != b {
		t.Fatalf("the network has the subnets %s and %s", a, b)
	}
	run := func(m *lab.Machine, args ...string) lab.Result {
		return m.Podman(append([]string{"run", "--rm", "--network"}, args...)...)
	}
	good(t, one.Podman(append([]string{"run", "-d", "--name", "web", "--network", "shop", "--network-alias", "www", "-p", "8080:80"}, podmanServes("hello")...)...))
	for _, url := range []string{"http://web", "http://www", "http://web.weave.local", "http://" + one.Host.IP + ":8080"} { // the last through ethout
		if got := good(t, run(two, append([]string{"shop"}, podmanAsks(url)...)...)); got != "hello" {
			t.Errorf("%s answers %q", url, got)
		}
	}
	if got := good(t, two.Run("busybox", "wget", "-T", "5", "-qO-", "http://"+one.Host.IP+":8080")); got != "hello" {
		t.Errorf("the published port answers %q", got)
	}

	t.Run("refused", func(t *testing.T) {
		web := podmanAddress(t, one, "web", "shop")
		bad(t, run(two, "shop", "--ip", web, lab.ImageName, "true"), "is in use")
		bad(t, run(two, "shop", "--ip", "192.0.2.1", lab.ImageName, "true"), "is outside the network shop")
		bad(t, two.Podman("network", "create", "-d", "weave", "--subnet", subnet(two), "other"), "overlaps")
		bad(t, two.Podman("network", "create", "-d", "weave", "--subnet", "10.0.0.0/10", "other"), "overlaps")
		bad(t, one.Podman("network", "rm", "shop"), "being used")
	})
	t.Run("apart", func(t *testing.T) {
		good(t, one.Podman("network", "create", "-d", "weavemesh", "--internal", "safe"))
		good(t, one.Podman(append([]string{"run", "-d", "--name", "vault", "--network", "safe"}, podmanServes("gold")...)...))
		if got := good(t, run(one, append([]string{"safe"}, podmanAsks("http://vault")...)...)); got != "gold" {
			t.Errorf("within the network vault answers %q", got)
		}
		vault := podmanAddress(t, one, "vault", "safe")
		inShop := good(t, run(one, "shop", lab.ImageName, "sh", "-c",
			"nslookup vault >/dev/null && echo known; wget -T 1 -qO- http://"+vault+"; wget -T 1 -qO- http://web; true"))
		if inShop != "hello" {
			t.Errorf("from another network there is %q", inShop)
		}
		out := good(t, run(one, "safe", lab.ImageName, "ip", "route"))
		if strings.Contains(out, "default") {
			t.Errorf("an internal network has a way out:\n%s", out)
		}
		// Containers of different networks cannot reach each other through their egress interfaces either.
		good(t, one.Podman("network", "create", "-d", "weave", "near"))
		f := strings.Fields(good(t, one.Podman("exec", "web", "ip", "-4", "-o", "addr", "show", "ethout")))
		out, _, _ = strings.Cut(f[3], "/")
		gateway := "ip route add " + out + " via 10.63.224.1 dev ethout; "
		for _, way := range []string{"", gateway} {
			r := run(one, "near", "--cap-add", "NET_ADMIN", lab.ImageName, "sh", "-c", way+"wget -T 1 -qO- http://"+out)
			if r.RC == 0 || r.Stdout != "" {
				t.Errorf("the way out leads to another network's container: %v", r)
			}
		}
	})
	t.Run("restarted", func(t *testing.T) { // clients with a cached neighbour entry reach it at once
		prefix := netip.MustParsePrefix(subnet(one))
		fixed := prefix.Addr().Next()
		for range 199 {
			fixed = fixed.Next()
		}
		good(t, one.Podman(append([]string{"run", "-d", "--name", "db", "--network", "shop", "--ip", fixed.String()}, podmanServes("here")...)...))
		for _, m := range ms {
			good(t, m.Podman("run", "-d", "--name", "asks", "--network", "shop", lab.ImageName))
		}
		for range 2 {
			for i, m := range ms {
				if err := lab.Eventually(5*time.Second, func() error {
					if r := m.Podman("exec", "asks", "wget", "-T", "1", "-qO-", "http://"+fixed.String()); r.Stdout != "here\n" {
						return fmt.Errorf("%v", r)
					}
					return nil
				}); err != nil {
					t.Errorf("host%d: %v", i+1, err)
				}
			}
			good(t, one.Podman("restart", "-t", "0", "db"))
		}
	})
	t.Run("one interface", func(t *testing.T) { // the hook must not add a second one
		for _, ask := range []string{"--annotation", "--label"} {
			out := good(t, run(one, "shop", ask, "weave=true", lab.ImageName, "ip", "-o", "link"))
			if strings.Contains(out, "ethwe") || !strings.Contains(out, "eth0") {
				t.Errorf("with %s there are\n%s", ask, out)
			}
		}
	})
}

// Networks are connected and disconnected, and weave stops and starts, while containers run.
func TestPodmanNetworksChange(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	interfaces := func(name string) string {
		return good(t, one.Podman("exec", name, "ip", "-4", "-o", "addr"))
	}
	good(t, one.Podman("network", "create", "-d", "weave", "--subnet", "10.60.0.0/24", "shop"))
	good(t, one.Podman(append([]string{"run", "-d", "--name", "c", "--network", "podman"}, podmanServes("c")...)...))
	good(t, one.Podman("network", "connect", "--ip", "10.60.0.9", "--alias", "al", "shop", "c"))
	eventually(t, settle, func() error {
		if r := two.Podman("network", "create", "--ignore", "-d", "weave", "--subnet", "10.60.0.0/24", "shop"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	ask := func(url string) {
		t.Helper()
		if got := good(t, two.Podman(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks(url)...)...)); got != "c" {
			t.Errorf("%s answers %q", url, got)
		}
	}
	ask("http://al")
	good(t, one.Podman("network", "disconnect", "shop", "c"))
	if got := interfaces("c"); strings.Contains(got, "10.60.0.") || strings.Contains(got, "ethout") {
		t.Errorf("after the disconnect there is\n%s", got)
	}
	good(t, one.Podman(append([]string{"run", "-d", "--name", "fixed", "--network", "shop", "--ip", "10.60.0.7", "--mac-address", "02:11:22:33:44:55"}, podmanServes("c")...)...))
	good(t, one.Podman("restart", "-t", "0", "fixed"))
	ask("http://10.60.0.7")
	if got := good(t, one.Podman("exec", "fixed", "cat", "/sys/class/net/eth0/address")); got != "02:11:22:33:44:55" {
		t.Errorf("the container has the MAC address %s", got)
	}

	good(t, one.Podman("run", "-d", "--name", "left", "--network", "shop", "--network", "podman", lab.ImageName))

	// While weave is stopped, no command hangs and running containers keep working.
	good(t, one.Weave("stop"))
	promptly := func(args ...string) lab.Result {
		t.Helper()
		r := one.Podman(args...)
		if r.Took > soon {
			t.Errorf("without weave that is slow: %v", r)
		}
		return r
	}
	bad(t, promptly("run", "--rm", "--network", "shop", lab.ImageName, "true"), "weave is not running")
	bad(t, promptly("network", "create", "-d", "weave", "other"), "weave is not running")
	ask("http://10.60.0.7")
	good(t, promptly("network", "disconnect", "shop", "left"))
	if got := interfaces("left"); strings.Contains(got, "10.60.0.") {
		t.Errorf("disconnected without weave there is\n%s", got)
	}
	good(t, promptly("rm", "-f", "-t", "0", "c"))
	good(t, one.Weave("launch"))
	ask("http://10.60.0.7")
	if got := interfaces("left"); strings.Contains(got, "10.60.0.") {
		t.Errorf("the next weave brings back\n%s", got)
	}
	good(t, one.Podman("rm", "-f", "-t", "0", "fixed", "left"))
	good(t, one.Podman("network", "rm", "shop"))
	good(t, two.Podman("network", "rm", "shop"))
	// Nothing is left of the old one, once the other host has noticed that its file is gone.
	succeeds(t, one.Podman, "network", "create", "-d", "weave", "--subnet", "10.61.0.0/24", "shop")
	if got := good(t, one.Run("ip", "-o", "link")); strings.Contains(got, "weaveout") {
		t.Errorf("nobody needs a way out, and there is\n%s", got)
	}
}

// A network that Podman creates also appears in Docker on another host, and the containers of both reach each other.
func TestPodmanNetworksDocker(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	needs(t, "dockerd", "docker")
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	must(t, two.StartDocker("--iptables=false"), two.Import("docker", lab.ImageName))
	good(t, one.Podman("network", "create", "-d", "weave", "shop"))
	eventually(t, settle, func() error {
		if r := two.Docker("network", "inspect", "shop"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	good(t, one.Podman(append([]string{"run", "-d", "--name", "web", "--network", "shop"}, podmanServes("podman")...)...))
	good(t, two.Docker(append([]string{"run", "-d", "--name", "base", "--network", "shop"}, podmanServes("docker")...)...))
	if got := good(t, two.Docker(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks("http://web")...)...)); got != "podman" {
		t.Errorf("from Docker web answers %q", got)
	}
	if got := good(t, one.Podman(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks("http://base")...)...)); got != "docker" {
		t.Errorf("from Podman base answers %q", got)
	}
}

// Quadlet files and `podman kube play` can use weave's networks.
func TestPodmanNetworksFiles(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	m := podmans(t, 1)[0]
	write := func(path, text string) { good(t, m.RunEnv(nil, text, "sh", "-c", "mkdir -p /run/q && cat >"+path)) }
	write("/etc/containers/containers.conf.d/infra.conf", "[engine]\ninfra_image = \""+lab.ImageName+"\"\ninfra_command = \"sleep 1000000\"\n")
	write("/run/q/shop.network", "[Network]\nDriver=weave\nNetworkName=shop\n")
	write("/run/q/web.container", "[Container]\nImage="+lab.ImageName+"\nContainerName=web\nNetwork=shop.network\nNetworkAlias=www\n"+
		"Exec=sh -c 'echo quadlet >/index.html; exec httpd -f -h /'\n")
	generated := good(t, m.RunEnv([]string{"QUADLET_UNIT_DIRS=/run/q"}, "", "/usr/libexec/podman/quadlet", "--dryrun"))
	for line := range strings.Lines(generated) { // run the generated commands without systemd
		if command, ok := strings.CutPrefix(strings.TrimSpace(line), "ExecStart="); ok {
			command = strings.NewReplacer("%t", "/run", "%N", "web", "--sdnotify=conmon", "", "--cgroups=split", "", `\x20`, " ").Replace(command)
			good(t, m.Run("sh", "-c", command))
		}
	}
	write("/run/q/pod.yaml", `{apiVersion: v1, kind: Pod, metadata: {name: kube}, spec: {containers: [{name: a, image: "localhost/`+lab.ImageName+`",
		command: [sh, -c, "echo pod >/index.html; exec httpd -f -h /"]}]}}`)
	good(t, m.Podman("kube", "play", "--network", "shop", "/run/q/pod.yaml"))
	good(t, m.Podman("run", "-d", "--pod", "kube", "--name", "beside", "--annotation", "weave=true", lab.ImageName))
	if out := good(t, m.Podman("exec", "beside", "ip", "-o", "link")); strings.Contains(out, "ethwe") {
		t.Errorf("a pod in a network got another one with its second container:\n%s", out)
	}
	for name, want := range map[string]string{"www": "quadlet", "kube": "pod"} {
		if got := good(t, m.Podman(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks("http://"+name)...)...)); got != want {
			t.Errorf("%s answers %q", name, got)
		}
	}
}

// Rootless Podman and a rootless daemon share a network with root's Podman on another host.
func TestPodmanNetworksOfUser(t *testing.T) {
	area.In(t, area.Podman, area.Race)
	t.Parallel()
	needsDrivers(t)
	needs(t, "newuidmap")
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	podman := func(args ...string) lab.Result { return two.AsUser(append([]string{"podman"}, args...)...) }
	image, err := lab.Image()
	must(t, err)
	good(t, two.AsUserWith(string(image), "podman", "import", "-q", "-", lab.ImageName))
	good(t, two.WeaveAsUser("launch", one.Host.IP))
	good(t, two.WeaveAsUser("setup-podman"))
	good(t, one.Podman("network", "create", "-d", "weave", "--subnet", "10.60.0.0/24", "shop"))
	good(t, one.Podman(append([]string{"run", "-d", "--name", "web", "--network", "shop"}, podmanServes("root")...)...))
	eventually(t, settle, func() error {
		if r := podman("network", "create", "--ignore", "-d", "weave", "--subnet", "10.60.0.0/24", "shop"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	good(t, podman(append([]string{"run", "-d", "--name", "mine", "--network", "shop", "-p", "8080:80"}, podmanServes("user")...)...))
	both := func() {
		t.Helper()
		if got := good(t, podman(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks("http://web")...)...)); got != "root" {
			t.Errorf("web answers %q", got)
		}
		if got := good(t, one.Podman(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks("http://mine")...)...)); got != "user" {
			t.Errorf("mine answers %q", got)
		}
		if got := good(t, one.Run("busybox", "wget", "-T", "5", "-qO-", "http://"+two.Host.IP+":8080")); got != "user" {
			t.Errorf("the published port answers %q", got)
		}
	}
	both()
	traces(t, one.Weave, "mine web 80", "none", "a query from mine")
	good(t, one.Podman("pause", "web")) // no service reports it
	traces(t, two.WeaveAsUser, "mine web", "container-paused")
	good(t, one.Podman("unpause", "web"))
	good(t, two.WeaveAsUser("stop"))
	bad(t, podman("run", "--rm", "--network", "shop", lab.ImageName, "true"), "weave is not running")
	good(t, two.WeaveAsUser("launch"))
	both()
	good(t, podman("network", "disconnect", "shop", "mine"))
	good(t, podman("network", "connect", "--ip", "10.60.0.9", "shop", "mine"))
	if got := good(t, one.Podman(append([]string{"run", "--rm", "--network", "shop"}, podmanAsks("http://10.60.0.9")...)...)); got != "user" {
		t.Errorf("connected again it answers %q", got)
	}
	good(t, podman("rm", "-f", "-t", "0", "mine"))
}

// Compose manages a project through Podman's service. From version 5 on it fails unless every network and container has a gateway.
func TestPodmanNetworksOfCompose(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	needs(t, "docker-compose", "curl")
	m := podmans(t, 1)[0]
	must(t, m.StartPodman())
	good(t, m.Podman("network", "create", "-d", "weave", "--internal", "--disable-dns", "--ipv6", "silent"))
	writeOn(t, m, "/run/shop/compose.yaml", `
services:
  db: {image: localhost/`+lab.ImageName+`, command: nc -ll -p 5432 -e echo rows, networks: [default, back]}
networks:
  default: {driver: weave, driver_opts: {com.docker.network.container_iface_prefix: eth, com.docker.network.bridge.name: shop0}}
  back: {driver: weavemesh, internal: true, enable_ipv6: true}
`)
	compose := func(args ...string) lab.Result {
		return m.RunEnv([]string{"DOCKER_HOST=unix:///run/podman/podman.sock"}, "", append(words("docker-compose -f /run/shop/compose.yaml"), args...)...)
	}
	good(t, compose("up", "-d"))
	id := prints(t, `^\w+$`, compose, "ps", "-q")
	for _, path := range []string{"containers/json", "networks"} { // for older releases of Compose, which accept any text
		if got := good(t, m.Run("curl", "-sSf", "--unix-socket", "/run/podman/podman.sock", "http://podman/"+path)); strings.Contains(got, "nil") {
			t.Errorf("%s has an invalid address: %s", path, got)
		}
	}
	good(t, compose("up", "-d"))
	prints(t, "^"+id+"$", compose, "ps", "-q")
	prints(t, "^rows$", m.Podman, "run", "--rm", "--network", "shop_default", lab.ImageName, "nc", "db", "5432")
	good(t, compose("down", "-t", "0"))
	prints(t, "^podman\nsilent$", m.Podman, "network", "ls", "-q")
}

// Root's set-up leaves a user's own hooks and drivers in effect. From version 6 on, Podman reads root's drop-ins after the user's file.
func TestPodmanNetworksKeepUsersSettings(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	root := podmanShells(t, 1, false)[0]
	user := podmanShell{Machine: root.Machine, user: true, bin: root.bin}
	user.importImages(t)
	good(t, user.sh(`mkdir -p $CONFIG ~/hooks ~/drivers && cd &&
printf '[engine]\nhooks_dir = ["%s/hooks"]\n[network]\nnetavark_plugin_dirs = ["%s/drivers"]\n' ~ ~ >$CONFIG/containers.conf &&
printf '{"version":"1.0.0","hook":{"path":"/bin/touch","args":["touch","%s/ran"]},"when":{"always":true},"stages":["createRuntime"]}' ~ >hooks/own.json &&
printf '#!/bin/sh\ncat\n' >drivers/own && chmod +x drivers/own`))
	for _, c := range []struct{ up, down string }{{"weave launch --runtime=podman", "weave reset"}, {"weave setup-podman", "weave setup-podman --remove"}} {
		good(t, root.sh(c.up))
		good(t, user.sh("podman run --rm --network none busybox true && rm ~/ran && podman network create -d own mine && podman network rm mine"))
		if podmanSince(t, 6, 0) { // the user also finds root's driver, which asks the user's daemon
			bad(t, user.sh("podman network create -d weave shop"), "weave is not running")
		}
		good(t, root.sh(c.down))
		if left := root.traces(t); left != "" {
			t.Errorf("%s left\n%s", c.down, left)
		}
	}
}
