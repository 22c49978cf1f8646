package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// editedCompose is a compose file whose network takes further settings.
const editedCompose = `
services:
  db: {image: %[1]s, command: sleep 1000, restart: always, stop_grace_period: 0s, networks: {default: {aliases: [store]}}}
  web: {image: %[1]s, command: sleep 1000, restart: always, stop_grace_period: 0s}
networks:
  default: {driver: weavemesh, %s}
`

// What Docker and Compose do to a network on one host leaves it working on the other. TestHistories in the driver's package has random
// histories with simulated engines.
func TestDockerNetworksOutlastOneHost(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "docker-compose")
	ms := dockers(t, 2)
	one := ms[0]
	two := ms[1]
	compose := func(m *lab.Machine, settings, args string) lab.Result {
		writeOn(t, m, "/run/compose.yaml", fmt.Sprintf(editedCompose, lab.ImageName, settings))
		return m.Run(words("docker-compose -p shop -f /run/compose.yaml %s", args)...)
	}
	list := words("network ls --filter driver=weavemesh --format {{.Name}}")
	works := func() {
		t.Helper()
		findsByName(t, two, "shop-web-1", "db")
		findsByName(t, two, "shop-web-1", "store")
		findsByName(t, one, "shop-db-1", "web")
		for _, m := range ms {
			prints(t, `"Problems": ?\[\]`, m.Weave, "status", "--json")
		}
	}
	good(t, two.Docker("network", "create", "-d", "weavemesh", "jobs"))
	subnetOf(t, one, "jobs")
	good(t, one.Docker("network", "prune", "-f"))
	good(t, compose(one, "", "up -d db"))
	for _, m := range ms {
		prints(t, "^jobs\nshop_default\nweave$", m.Docker, list...)
	}
	good(t, compose(two, "", "up -d web"))
	works()

	t.Log("a removal while the other host's dockerd is down")
	must(t, two.StopDocker())
	good(t, compose(one, "", "down"))
	must(t, two.StartDocker())
	good(t, compose(one, "", "up -d db"))
	works()

	t.Log("a further label")
	const labelled = "labels: {team: shop}"
	for m, service := range map[*lab.Machine]string{one: "db", two: "web"} {
		good(t, compose(m, labelled, "up -d "+service))
		started := words("inspect -f {{.Id}}{{.State.StartedAt}} shop-%s-1", service)
		before := good(t, m.Docker(started...))
		good(t, compose(m, labelled, "up -d "+service))
		if after := good(t, m.Docker(started...)); after != before {
			t.Errorf("a further up has restarted %s", service)
		}
	}
	works()

	t.Log("down and up at once")
	good(t, compose(two, labelled, "down"))
	good(t, compose(two, labelled, "up -d web"))
	works()

	t.Log("a change that needs all hosts")
	refusal := compose(one, labelled+", internal: true", "up -d db")
	bad(t, refusal, "a second network under a new name")
	if !strings.Contains(refusal.Stderr, "first remove it on "+good(t, two.Weave("report", "-f", "{{.Router.NickName}}"))+".") {
		t.Errorf("the refusal does not name the other host: %v", refusal)
	}
	good(t, compose(one, labelled, "up -d db"))
	works()

	good(t, compose(one, labelled, "down"))
	good(t, compose(two, labelled, "down"))
	good(t, two.Docker("network", "rm", "jobs"))
	for _, m := range ms {
		prints(t, "^weave$", m.Docker, list...)
		prints(t, `^\[\]$|^$`, m.Weave, "status", "networks", "--json")
	}
}

// Beside a host that announces no wishes, a prune takes no network from its creator, and nothing is left after a removal on both.
func TestDockerNetworksBesidePreviousRelease(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	now := ms[0]
	previous := ms[1]
	previous.Host.Bin = releaseBinary(t, previousRelease)
	for i, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave("launch", ms[1-i].Host.IP))
	}
	good(t, now.Docker("network", "create", "-d", "weavemesh", "shop"))
	subnet := subnetOf(t, previous, "shop")
	good(t, previous.Docker("network", "prune", "-f"))
	if got := subnetOf(t, previous, "shop"); got != subnet {
		t.Errorf("the network has come back with %s, want %s", got, subnet)
	}
	good(t, previous.Docker("run", "-d", "--name", "web", "--net", "shop", lab.ImageName))
	succeeds(t, now.Docker, "run", "--rm", "--net", "shop", lab.ImageName, "ping", "-c1", "-W2", "web")
	good(t, now.Docker("network", "rm", "shop"))
	subnetOf(t, now, "shop")
	good(t, previous.Docker("rm", "-f", "web"))
	good(t, previous.Docker("network", "rm", "shop"))
	for _, m := range ms {
		prints(t, "^weave$", m.Docker, "network", "ls", "--filter", "driver=weavemesh", "--format", "{{.Name}}")
	}
}
