package netnstests

import (
	"regexp"
	"strings"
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
	invitation := strings.Fields(good(t, ms[0].Weave("invite")))
	good(t, m.Weave("join", invitation[len(invitation)-1]))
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
