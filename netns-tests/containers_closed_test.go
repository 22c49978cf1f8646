package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The proxy leaves a container without a network alone, also at later starts, unless it asks for weave's.
func TestProxyWithoutNetwork(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "curl")
	m := dockers(t, 1)[0]
	good(t, m.Proxied(words("create --name none --network none %s", lab.ImageName)...))
	good(t, m.Proxied(words("create --name label --network none --label weave=true %s", lab.ImageName)...))
	good(t, m.Proxied(words("create --name variable --network none -e WEAVE_CIDR=net:default %s", lab.ImageName)...))
	good(t, m.Run("curl", "-fsS", "--noproxy", "*", "--unix-socket", proxySocket, "-H", "Content-Type: application/json",
		"-d", `{"Image":"`+lab.ImageName+`","NetworkDisabled":true}`, "http://localhost/containers/create?name=disabled"))
	for _, verb := range []string{"start", "restart -t 0"} {
		good(t, m.Proxied(words("%s none disabled label variable", verb)...))
		for name, want := range map[string]bool{"none": false, "disabled": false, "label": true, "variable": true} {
			if got := good(t, m.Docker("exec", name, "ip", "-o", "link")); strings.Contains(got, "ethwe") != want {
				t.Errorf("after %s the container %s has\n%s\nwant ethwe: %v", verb, name, got, want)
			}
		}
	}
}

// A project's subnet within the range is refused unless it asks to be shared, also if the proxy chooses the driver. Existing networks stay.
func TestProxySubnetOfTheRange(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--compose"))
	const create = "network create --label com.docker.compose.network=default --subnet 10.40.8.0/24 shop"
	ask := func(options string) lab.Result { // the docker command always names a driver
		return m.Proxied(append(words("%s %s", create, options), "--driver", "")...)
	}
	bad(t, ask("--internal"), "works.weave.shared=true")
	bad(t, m.Proxied(words("%s --driver weavemesh", create)...), "works.weave.shared=true")
	good(t, ask("-o works.weave.shared=true"))
	prints(t, `shop +10\.40\.8\.0/24`, m.Weave, "status", "networks")

	// A network that lacks the option keeps working, whether it comes from the catalogue or from Docker.
	post(t, m, "/network", `{"Name":"old","Subnets":[{"Prefix":"10.40.9.0/24"}]}`)
	subnetOf(t, m, "old")
	good(t, m.Docker(words("run -d --name kept --network old %s", lab.ImageName)...))
	good(t, m.Docker("kill", "kept"))
	good(t, m.Weave("reset"))
	good(t, m.Weave("launch"))
	good(t, m.Docker("start", "kept"))
	prints(t, `inet 10\.40\.9\.`, m.Docker, "exec", "kept", "ip", "addr")
}

// A network starts no containers while its way out would bypass a rule of the host's firewall.
func TestEngineBypassedRule(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "iptables")
	const refusal = "the rule for 10.9.1.0/24 in the firewall's chain"
	block := func(t *testing.T, m *lab.Machine, engine func(...string) lab.Result, driver, chain string) (unblock func()) {
		good(t, engine(words("network create -d %s --subnet 10.9.1.0/24 shop", driver)...))
		good(t, engine(words("network create -d %s --subnet 10.9.2.0/24 --internal vault", driver)...))
		good(t, engine(words("network create -d %s --subnet 10.9.3.0/24 blog", driver)...))
		good(t, engine(words("run -d --name early --stop-signal KILL --restart always --network shop %s", lab.ImageName)...))
		good(t, m.Run(words("iptables -I %s -s 10.9.1.0/24,10.9.2.0/24 -j REJECT", chain)...))
		bad(t, engine(words("run --rm --network shop %s true", lab.ImageName)...), refusal)
		prints(t, refusal, m.Weave, "status")
		for _, network := range []string{"vault", "blog"} {
			good(t, engine(words("run --rm --network %s %s true", network, lab.ImageName)...))
		}
		return func() { good(t, m.Run("iptables", "-F", chain)) }
	}
	t.Run("docker", func(t *testing.T) {
		t.Parallel()
		m := dockers(t, 1, "--ip6tables=false")[0]
		unblock := block(t, m, m.Docker, "weavemesh", "DOCKER-USER")
		must(t, m.StopDocker())
		must(t, m.StartDocker("--ip6tables=false"))
		prints(t, "the container early is down, and weave keeps trying.*"+refusal, m.Weave, "status")
		unblock()
		prints(t, `inet 10\.9\.1\.`, m.Docker, "exec", "early", "ip", "addr")
	})
	t.Run("podman", func(t *testing.T) {
		t.Parallel()
		needsDrivers(t)
		m := podmans(t, 1)[0]
		unblock := block(t, m, m.Podman, "weave", "FORWARD")
		unblock()
		good(t, m.Podman(words("run --rm --network shop %s true", lab.ImageName)...))
	})
}
