package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// plainCompose is a compose file that does not mention weave.
const plainCompose = `
services:
  db:
    image: busybox
    command: nc -ll -p 5432 -e echo rows
    healthcheck: {test: nc 127.0.0.1 5432, interval: 1s}
    networks: {default: {aliases: [store], ipv4_address: 10.77.0.9}}
  web:
    image: busybox
    command: nc -ll -p 80 -e nc store 5432
    depends_on: {db: {condition: service_healthy}}
  beside:
    image: busybox
    command: sleep 1000
    network_mode: service:db
  office:
    image: busybox
    command: sh -c 'until nc web 80; do sleep 1; done'
  inner:
    image: busybox
    command: sleep 1000
    networks: [closed, own]
networks:
  default: {ipam: {config: [{subnet: 10.77.0.0/24}]}}
  closed: {internal: true}
  own: {driver: bridge}
`

// composeHosts returns two hosts launched with --compose, and a function that runs docker-compose with file on either.
func composeHosts(t *testing.T, file string) (hosts []*lab.Machine, compose func(*lab.Machine, ...string) lab.Result) {
	t.Helper()
	needs(t, "docker-compose")
	dir := filepath.Join(t.TempDir(), "shop")
	must(t, os.Mkdir(dir, 0o755))
	must(t, os.WriteFile(filepath.Join(dir, "compose.yaml"), []byte(file), 0o644))
	hosts = dockers(t, 2, "--ip-masq") // with bridges enabled, because compose may create some
	for i, m := range hosts {
		must(t, m.Import("docker", "busybox"))
		good(t, m.Weave("stop"))
		good(t, m.Weave("launch", "--compose", hosts[1-i].Host.IP))
	}
	return hosts, func(m *lab.Machine, args ...string) lab.Result {
		argv := []string{"docker-compose", "-f", filepath.Join(dir, "compose.yaml")}
		return m.RunEnv([]string{"DOCKER_HOST=unix://" + proxySocket}, "", append(argv, args...)...)
	}
}

// A compose file that does not mention weave works across two hosts, which share its default network.
func TestDockerNetworksOfCompose(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	hosts, compose := composeHosts(t, plainCompose)
	one, two := hosts[0], hosts[1]
	driver := func(m *lab.Machine, network string) string {
		return strings.TrimSpace(m.Docker("network", "inspect", "-f", "{{.Driver}} {{(index .IPAM.Config 0).Subnet}}", network).Stdout)
	}
	good(t, compose(one, "up", "-d", "--scale", "web=3", "web", "beside"))
	if got := driver(one, "shop_default"); got != "weavemesh 10.77.0.0/24" {
		t.Errorf("the project's network is %q", got)
	}
	for range 3 { // each run may reach a different one of the three replicas
		if got := good(t, compose(two, "run", "--rm", "office")); got != "rows" {
			t.Errorf("the other host gets %q", got)
		}
	}
	db := strings.Fields(good(t, compose(one, "ps", "-q", "db")))[0]
	if got := addressIn(t, one, "shop_default", db); got != "10.77.0.9" {
		t.Errorf("db has %s", got)
	}
	if got := good(t, compose(two, "run", "--rm", "office", "nslookup", "web")); strings.Count(got, "10.77.0.") != 3 {
		t.Errorf("three containers of one service have the addresses %q", got)
	}
	beside := strings.Fields(good(t, compose(one, "ps", "-q", "beside")))[0]
	if got := good(t, one.Docker("exec", beside, "ip", "addr")); !strings.Contains(got, "10.77.0.9/24") {
		t.Errorf("what shares the network of db has %s", got)
	}
	t.Run("drivers", func(t *testing.T) {
		good(t, compose(two, "up", "-d", "inner"))
		if got := driver(two, "shop_own"); !strings.HasPrefix(got, "bridge ") {
			t.Errorf("a network that names Docker's driver is %q", got)
		}
		inner := strings.Fields(good(t, compose(two, "ps", "-q", "inner")))[0]
		good(t, two.Docker("network", "disconnect", "shop_own", inner))
		if got := good(t, two.Docker("exec", inner, "ip", "route")); strings.Contains(got, "default") {
			t.Errorf("an internal network leads out: %s", got)
		}
		if got := driver(one, "shop_closed"); got != driver(two, "shop_closed") || !strings.HasPrefix(got, "weavemesh ") {
			t.Errorf("an internal network is %q here and %q there", got, driver(two, "shop_closed"))
		}
	})
	t.Run("down", func(t *testing.T) {
		good(t, compose(two, "up", "-d", "--no-deps", "web"))
		kept := strings.Fields(good(t, compose(two, "ps", "-q", "web")))[0]
		good(t, compose(one, "down", "-t", "0"))
		good(t, two.Docker("exec", kept, "ping", "-c1", "-W2", addressIn(t, two, "shop_default", kept)))
		good(t, compose(one, "up", "-d", "db")) // joins the network that still exists
		findsByName(t, two, kept, "store")
		downs := []lab.Result{compose(one, "down", "-t", "0"), compose(two, "down", "-t", "0")}
		eventually(t, settle, func() error {
			for i, m := range hosts {
				if got := driver(m, "shop_default"); got != "" {
					return fmt.Errorf("host%d still has the network: %s\n%v\n%v\n%v", m.Host.Index, got, downs[i],
						m.Docker("network", "inspect", "-f", "{{.Containers}}", "shop_default"), m.Docker("ps", "-a"))
				}
			}
			return nil
		})
	})
}

// tiersCompose has two networks, a database with a health check, and a service to scale.
const tiersCompose = `
services:
  db:
    image: busybox
    command: nc -ll -p 5432 -e echo rows
    healthcheck: {test: nc 127.0.0.1 5432, interval: 1s}
    networks: [back]
  web:
    image: busybox
    command: nc -ll -p 80 -e nc db 5432
    healthcheck: {test: nc db 5432, interval: 1s}
    depends_on: {db: {condition: service_healthy}}
    networks: [front, back]
  guest:
    image: busybox
    command: sh -c 'for a in $$(nslookup -type=a web | sed -n "s/^Address. //p"); do sleep 1 | nc $$a 80; done; timeout 2 nc db 5432 2>&- || echo no db'
    networks: [front]
networks:
  front: {}
  back: {internal: true}
`

// A compose file gives the same result with Docker's own networks on one host as with weave's on two.
func TestDockerNetworksOfComposeTiers(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	hosts, compose := composeHosts(t, tiersCompose)
	writeOn(t, hosts[0], "/run/compose.yaml", tiersCompose)
	plain := func(args ...string) lab.Result {
		return hosts[0].Run(append(words("docker-compose -p plain -f /run/compose.yaml"), args...)...)
	}
	const want = "^rows\nrows\nrows\nno db$"
	good(t, compose(hosts[0], "up", "-d", "web"))
	good(t, compose(hosts[1], "up", "-d", "--no-deps", "--scale", "web=2", "web"))
	for _, m := range hosts {
		prints(t, `^\w+\n\w+$`, m.Docker, "ps", "-q", "--filter", "health=healthy")
		prints(t, want, func(args ...string) lab.Result { return compose(m, args...) }, "run", "--rm", "guest")
	}
	good(t, plain("up", "-d", "--scale", "web=3", "web"))
	prints(t, want, plain, "run", "--rm", "guest")
	prints(t, "^bridge\nweavemesh$", hosts[0].Docker, "network", "inspect", "-f", "{{.Driver}}", "plain_front", "shop_front")
}
