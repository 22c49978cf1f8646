package netnstests

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

var subnetProblems = []string{"report", "-f", `{{range .Problems}}{{if eq .Kind "subnet"}}{{println .Text}}{{end}}{{end}}`}

// replacesNetworks waits for problems that match want, runs the commands that they give, and waits for their end.
func replacesNetworks(t *testing.T, m *lab.Machine, want string) {
	t.Helper()
	problems := prints(t, want, m.Weave, subnetProblems...)
	for _, command := range regexp.MustCompile(`'((?:docker|podman) (?:rm|network) [^']+)'`).FindAllStringSubmatch(problems, -1) {
		good(t, m.Run("sh", "-c", command[1]))
	}
	prints(t, "^$", m.Weave, subnetProblems...)
}

func invitationFrom(t *testing.T, m *lab.Machine) string {
	t.Helper()
	command := strings.Fields(good(t, m.Weave("invite")))
	return command[len(command)-1]
}

// Stopped containers keep Docker's networks from following a join. These are problems until the containers are gone.
func TestDockerNetworksFollowJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	start := func(m *lab.Machine, name, network string) {
		good(t, m.Docker("run", "-d", "--name", name, "--net", network, lab.ImageName))
	}
	for i, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave(words("launch %s", []string{"--ipalloc-range 10.48.0.0/16", ""}[i])...))
		good(t, m.Docker(words("network create -d weavemesh shop")...))
		good(t, m.Docker(words("network create -d weavemesh --subnet 10.9.%d.0/24 blog", i)...))
		start(m, "cache", "shop")
		start(m, "tool", "weave")
	}
	m := ms[1]
	start(m, "editor", "blog")
	good(t, m.Docker("kill", "cache", "tool", "editor"))
	good(t, m.Weave("join", invitationFrom(t, ms[0])))
	prints(t, "shop has merged.*\n.*weave still has.*\n.*gave up its network blog", m.Weave, subnetProblems...)
	prints(t, "^$", ms[0].Weave, subnetProblems...)
	bad(t, m.Docker("start", "tool"), "the range is now 10.48.0.0/16")
	bad(t, m.Docker("start", "cache"), "docker compose down")
	bad(t, m.Docker("run", "--net", "weave", lab.ImageName), "the range is now")
	good(t, m.Docker("rm", "editor"))
	replacesNetworks(t, m, "shop has merged")
	for network, name := range map[string]string{"shop": "cache", "weave": "tool"} {
		succeeds(t, m.Docker, words("run --rm --net %s %s ping -c1 -w10 %s", network, lab.ImageName, address(t, ms[0], name))...)
	}
}

// differentShops returns a host that has a container in its network shop, and an invitation of another host with a different one.
func differentShops(t *testing.T) (newcomer *lab.Machine, invitation string) {
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	for i, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave("launch"))
		good(t, m.Docker(words("network create -d weavemesh --subnet 10.9.%d.0/24 shop", i)...))
		good(t, m.Docker(words("run -d --name first%d --restart always --stop-timeout 0 --net shop %s", i, lab.ImageName)...))
	}
	return ms[1], invitationFrom(t, ms[0])
}

// leftShop fails if a container of the newcomer of differentShops has an interface in that network.
func leftShop(t *testing.T, m *lab.Machine) {
	t.Helper()
	for _, id := range strings.Fields(good(t, m.Docker("ps", "-q"))) {
		if got := m.Docker("exec", id, "ip", "-o", "addr").Stdout; strings.Contains(got, " 10.9.1.") {
			t.Errorf("%s is still in the network:\n%s", id, got)
		}
	}
}

// Docker is down while its host gives up a network. It restarts no container in the other hosts' network of that name.
func TestDockerMissesJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m, invitation := differentShops(t)
	must(t, m.StopDocker())
	good(t, m.Weave("join", invitation))
	good(t, m.Weave("restart"))
	must(t, m.StartDocker())
	leftShop(t, m)
	prints(t, "gave up its network shop", m.Weave, subnetProblems...)
}

// Containers start while their host joins, in a network that it gives up. None gets into the other hosts' network of that name.
func TestDockerStartsAmidJoin(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m, invitation := differentShops(t)
	joined, end := context.WithCancel(t.Context())
	var starts sync.WaitGroup
	for range 3 {
		starts.Go(func() {
			for joined.Err() == nil {
				m.Docker("run", "-d", "--net", "shop", lab.ImageName) // it may fail
			}
		})
	}
	r := m.Weave("join", "--force", invitation)
	end()
	starts.Wait()
	good(t, r)
	leftShop(t, m)
}

// Docker on the host that has created a network takes the lowest address that is free there, and cannot skip one. A newcomer with an equal
// network leaves those addresses alone. A container that lacks its address all the same is a problem, and starts once that is free.
func TestDockerKeepsLowestAddresses(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	creator := ms[0]
	newcomer := ms[1]
	start := func(m *lab.Machine, options string) lab.Result {
		return m.Docker(words("run -d --net shop %s %s", options, lab.ImageName)...)
	}
	for i, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
		good(t, m.Weave("launch"))
		good(t, m.Docker(words("network create -d weavemesh --subnet 10.9.0.0/24 shop")...))
		good(t, start(m, fmt.Sprintf("--name fixed%d --ip 10.9.0.10%[1]d", i)))
	}
	good(t, start(newcomer, "--name low"))
	shown(t, newcomer, "low")
	invitation := invitationFrom(t, creator)
	bad(t, newcomer.Weave("join", invitation), "needs the address 10.9.0.2 for a later container")
	good(t, newcomer.Docker("kill", "low"))
	good(t, newcomer.Weave("join", invitation))
	prints(t, "shop has merged", newcomer.Weave, subnetProblems...)
	bad(t, newcomer.Docker("start", "low"), "docker compose down")
	good(t, start(creator, "--name db --restart always"))
	succeeds(t, creator.Docker, words("exec db ping -c1 -w2 fixed1")...)

	good(t, creator.Docker("kill", "db"))
	good(t, newcomer.Docker("rm", "-f", "low", "fixed1"))
	prints(t, "^weavemesh", newcomer.Docker, "network", "inspect", "-f", "{{.IPAM.Driver}}", "shop")
	good(t, start(newcomer, "--name squatter --ip 10.9.0.2"))
	bad(t, creator.Docker("start", "db"), "will choose it again")
	prints(t, "db is down.*squatter", creator.Weave, "status", "--json")
	good(t, newcomer.Docker("rm", "-f", "squatter"))
	succeeds(t, creator.Docker, "exec", "db", "true")
}

// A range that the user has changed leaves Docker's default network usable.
func TestDockerNetworkOutlivesRange(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker(words("run --name tool --net weave %s true", lab.ImageName)...))
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--ipalloc-range", "10.48.0.0/16"))
	good(t, m.Docker("start", "-a", "tool"))
	replacesNetworks(t, m, "still has the subnet 10.32.0.0/12")
	prints(t, "10.48.0.0/16", m.Docker, "network", "inspect", "weave")
}

// Podman's default network takes the range of a join with its containers, unless the user has created it.
func TestPodmanNetworkFollowsJoin(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	shells := podmanShells(t, 2, false)
	first := shells[0]
	good(t, first.sh("weave launch --runtime=podman && weave stop && sed -i /made-by-launch/d $CONFIG/networks/weave.json"))
	good(t, first.sh("weave launch --runtime=podman --ipalloc-range 10.48.0.0/16"))
	bad(t, first.sh("podman run --net weave busybox true"), "still has the subnet 10.32.0.0/12")
	replacesNetworks(t, first.Machine, "still has the subnet")
	good(t, first.sh("podman run -d --name web --net weave nginx"))

	s := shells[1]
	good(t, s.sh("weave launch --runtime=podman && podman run -d --name tool --net weave nginx"))
	invitation := strings.Fields(good(t, first.sh("weave invite")))
	if r := s.sh("weave join --force " + invitation[len(invitation)-1]); r.RC != 0 || strings.Contains(r.Stdout+r.Stderr, "podman network rm") {
		t.Fatal(r)
	}
	fetch := " timeout 20 wget -qO- " + address(t, first.Machine, "web")
	good(t, s.sh("podman run --rm --net weave busybox"+fetch))
	good(t, s.sh("podman restart -t0 tool && podman exec tool"+fetch))
	prints(t, "^$", s.Weave, "report", "-f", "{{range .Problems}}{{.Text}}{{end}}")
}
