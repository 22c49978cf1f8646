package netnstests

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Docker containers that the previous release has attached keep their addresses and names across an upgrade and their own restarts.
func TestEngineContainersOfEarlierRelease(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	earlier := releaseBinary(t, previousRelease)
	m := machines(t, 1)[0]
	now := m.Host.Bin
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	m.Host.Bin = earlier
	good(t, m.Weave("launch"))
	good(t, m.Proxied("run", "-d", "--name", "web", lab.ImageName))
	good(t, m.Docker("run", "-d", "--name", "db", "--label", "weave.cidr=10.2.1.7/24 net:default", lab.ImageName))
	good(t, m.Proxied("run", "-d", "--name", "idle", lab.ImageName))
	had := map[string]string{}
	for _, name := range []string{"web", "db", "idle"} {
		had[name] = shown(t, m, name)
	}
	good(t, m.Docker("stop", "-t", "0", "idle"))
	check := func(when string, start string) {
		t.Helper()
		good(t, m.Docker("start", start))
		for name, line := range had {
			if got := shown(t, m, name); got != line {
				t.Errorf("%s: %s has %s, not %s", when, name, got, line)
			}
		}
		names(t, m, "web", address(t, m, "web"))
	}
	good(t, m.Weave("stop"))
	m.Host.Bin = now
	good(t, m.Weave("launch"))
	check("after the upgrade", "idle")

	good(t, m.Weave("stop"))
	good(t, m.Docker("stop", "-t", "0", "db"))
	good(t, m.Weave("launch"))
	check("after the next launch", "db")
}

// Containers attached through any driver of the previous release keep their interfaces, addresses and names across an upgrade.
// Another host stays on that release throughout.
func TestEngineNetworksOfEarlierRelease(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	forFixtures(t, networksOfRelease, previousRelease)
}

func networksOfRelease(t *testing.T, release string) {
	earlier := releaseBinary(t, release)
	dir, ms := plugins(t, 2)
	m, peer := ms[0], ms[1]
	now := m.Host.Bin
	m.Host.Bin, peer.Host.Bin = earlier, earlier
	good(t, m.Weave("launch"))
	good(t, peer.Weave("launch", m.Host.IP))
	enable(t, m, dir)
	join(t, ms[:1])
	good(t, m.Docker(words("network create -d weave/net:latest --attachable --subnet 10.7.0.0/24 stack")...))
	good(t, m.Docker(words("network create -d weavemesh --subnet 10.8.0.0/24 front")...))
	writeOn(t, m, "/etc/containers/networks/shop.json", "{}")
	post(t, m, "/network", `{"Name":"shop","New":true,"File":"/etc/containers/networks/shop.json","Subnets":[{"Prefix":"10.9.0.0/24"}]}`)
	for _, network := range []string{"weave", "front", "shop"} {
		succeeds(t, peer.Docker, "network", "inspect", network)
		good(t, peer.Docker("run", "-d", "--name", "in-"+network, "--net", network, lab.ImageName))
	}
	type member struct{ name, network, addr string }
	var members []member
	const request = `{"Container":%q,"Name":%[1]q,"Namespace":"/run/netns/%[1]s","Interface":"eth0","Owner":%q,"Network":%q,"Addresses":[%q],"AddressOnly":%v}`
	populate := func(n int) {
		for _, c := range []member{{"common", "weave", "10.32.1."}, {"docker", "front", "10.8.0."}, {"swarm", "stack", "10.7.0."}, {"cni", "weave", "10.32.2."}, {"netavark", "shop", "10.9.0."}} {
			owner := c.name
			c.name, c.addr = fmt.Sprint(c.name, n), fmt.Sprint(c.addr, n)
			if members = append(members, c); owner != "cni" && owner != "netavark" {
				good(t, m.Docker("run", "-d", "--name", c.name, "--net", c.network, "--ip", c.addr, lab.ImageName))
				continue
			}
			good(t, m.Run("ip", "netns", "add", c.name))
			post(t, m, "/endpoint", fmt.Sprintf(request, c.name, owner, c.network, c.addr, false))
		}
	}
	check := func() {
		t.Helper()
		for _, c := range members {
			prints(t, " "+c.addr+"/", m.Weave, "ps", c.name)
			if c.network == "stack" {
				succeeds(t, m.Docker, "exec", "swarm50", "ping", "-c1", "-W1", c.addr)
				continue
			}
			prints(t, "from "+c.addr, peer.Docker, "exec", "in-"+c.network, "ping", "-4", "-c1", "-W1", c.name)
			if strings.HasPrefix(c.name, "common") || strings.HasPrefix(c.name, "docker") { // its own queries
				succeeds(t, m.Docker, "exec", c.name, "ping", "-4", "-c1", "-W1", "in-"+c.network)
			}
			bad(t, peer.Docker("run", "--rm", "--net", c.network, "--ip", c.addr, lab.ImageName, "true"), "in use")
		}
	}
	relaunch := func() {
		t.Helper()
		good(t, m.Weave("stop"))
		m.Host.Bin = now
		good(t, m.Weave("launch", peer.Host.IP))
		check()
	}
	if *record {
		furnishEngines(t, m, peer)
	}
	populate(50)
	if *record {
		good(t, m.Proxied("run", "-d", "--name", "proxy", "-e", "WEAVE_CIDR=10.32.3.50/12", "--hostname", "box", "--health-cmd", "false", "--health-interval", "1h", lab.ImageName))
		good(t, m.Weave("dns-add", "192.0.2.9", "proxy", "-h", "added.weave.local"))
		good(t, m.Weave("dns-add", "proxy", "-h", "second.weave.local"))
		good(t, m.Weave("dns-add", "--service=http/tcp/80", "proxy"))
		good(t, m.Run("ip", "netns", "add", "ipam"))
		post(t, m, "/endpoint", fmt.Sprintf(request, "ipam", "ipam", "weave", "10.32.4.50", true))
		check()
		recordOutlets(t, release)
		must(t, m.Crash())
		recordState(t, m.StateFile(), release, "engines.db")
		return
	}
	// A service with a named volume that runs on both hosts stays on both, and is pointed out.
	const files = "run -d --name shop-files-1 --net front --network-alias files -v files:/files " +
		"-l com.docker.compose.project=shop -l com.docker.compose.service=files -l com.docker.compose.container-number=1 " + lab.ImageName
	good(t, peer.Docker(words(files)...))
	good(t, m.Docker(words(files)...))
	relaunch()
	good(t, m.Docker("restart", "-t", "0", "shop-files-1"))
	for _, host := range ms {
		prints(t, `^\S+\n\S+$`, host.Weave, "dns-lookup", "files.front")
	}
	prints(t, "shop/files has a named volume", m.Weave, "status")
	good(t, m.Docker(words("network create -d weavemesh --subnet 10.6.0.0/24 -o com.example.owner=x owned")...))
	succeeds(t, peer.Docker, "run", "--rm", "--net", "owned", lab.ImageName, "true")
	populate(60)
	check()
	good(t, m.Docker("rm", "-f", "common50", "docker50")) // this release frees what the previous one allocated
	members = slices.Delete(members, 0, 2)
	good(t, peer.Docker("run", "--rm", "--net", "front", "--ip", "10.8.0.50", lab.ImageName, "true"))
	relaunch()
	good(t, m.Run("sh", "-c", "docker rm -f $(docker ps -q); ip -all netns delete"))
	prints(t, "^0 0$", m.Weave, "report", "-f", "{{.Containers}} {{.IPAM.ActiveIPs}}")
}

// furnishEngines gives the first machine of networksOfRelease the kinds of records that 0.5.0 added: a stranded container, a bridge of Docker,
// and the claims of both hosts. It leaves no container running there, so that all releases record the same ports.
func furnishEngines(t *testing.T, m, peer *lab.Machine) {
	t.Helper()
	start := func(on *lab.Machine, name, flags string) lab.Result {
		return on.Docker(words("run -d --net front --name %s %s %s", name, flags, lab.ImageName)...)
	}
	good(t, m.Run("mkdir", "/run/lost"))
	good(t, start(m, "stranded", "--restart always --mount type=bind,src=/run/lost,dst=/lost"))
	good(t, m.Docker("stop", "-t", "0", "stranded"))
	good(t, m.Weave("stop"))
	bad(t, m.Docker("start", "stranded"), "weave")
	good(t, m.Run("rmdir", "/run/lost")) // so that weave cannot start it either
	good(t, m.Weave("launch", peer.Host.IP))
	prints(t, "stranded is down", m.Weave, "status")

	good(t, m.Docker(words("network create --subnet 10.5.0.0/24 -o com.docker.network.bridge.name=custom0 custom")...))

	const single = "--label weave.single=true"
	good(t, start(peer, "files", "--label com.docker.compose.project=shop --label com.docker.compose.service=files -v files:/files"))
	good(t, start(peer, "db", single))
	good(t, start(m, "queue", single))
	good(t, start(m, "db", single)) // before Docker 28, a copy runs without names
	prints(t, "db belongs to", m.Weave, "status")
	good(t, m.Docker("stop", "-t", "0", "db"))
	good(t, m.Docker("stop", "-t", "0", "queue"))
}

// recordOutlets records the state of a machine with the kinds of records that 0.6.0 added for Docker: a container's networks, its way out
// with IPv6 and a published port, and the label of a container in its namespace.
func recordOutlets(t *testing.T, release string) {
	t.Helper()
	m := machines(t, 1)[0]
	must(t, m.StartDocker("--experimental", "--ip6tables"), m.Import("docker", lab.ImageName, idles))
	good(t, m.Weave("launch"))
	good(t, m.Docker(words("network create -d weavemesh --ipv6 --subnet 10.4.0.0/24 --subnet fd00:4::/64 dual")...))
	good(t, m.Docker(words("run -d --name published --net dual --network-alias www -p 8080:80 --expose 81 %s", lab.ImageName)...))
	good(t, m.Docker(words("run -d --name guest --net container:published --label weave.allow-addresses=10.4.0.200 %s", lab.ImageName)...))
	recordWith(t, m.StateFile(), release, "outlets.db",
		"docker/memberships/", "docker/data-root", "docker/outlets/", "docker/binds-all", "allowed/")
}
