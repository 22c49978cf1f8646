package netnstests

import (
	"regexp"
	"strconv"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// keptNames returns the live names of a host with their addresses and holders, once there are n.
func keptNames(t *testing.T, h engineHost, n int) string {
	t.Helper()
	return prints(t, `^(\S+ +\S+ +\S+ .*\n){`+strconv.Itoa(n-1)+`}[^\n]+$`, h.weave, "status", "dns")
}

// Containers in Docker's networks get their addresses and added names back, although Docker restarts them all at once.
func TestDockerNetworksKeepAddresses(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	h := engineHost{Machine: machines(t, 1)[0], engine: "docker"}
	h.startEngine(t)
	if version := good(t, h.client("version", "-f", "{{.Server.Version}}")); version < "28" {
		skip.Because(t, "Docker before 28 requests addresses before it creates the container: make test has a newer one")
	}
	h.importImage(t)
	good(t, h.launch())
	good(t, h.client(words("network create -d weavemesh --ipam-driver weavemesh --subnet 10.9.1.0/24 front")...))
	for _, flags := range []string{
		"gone --net weave --net front", "late --net weave --net front", "plain",
		"aa --restart always --net weave --net front", "bb --restart always --net weave --net front", "cc --restart always --net front",
	} {
		good(t, h.client(words("run -d --name %s %s", flags, lab.ImageName)...))
	}
	good(t, h.weave("attach", "plain"))
	good(t, h.client("rm", "-f", "gone")) // the order of the starts alone would now give other addresses
	good(t, h.weave("dns-add", "aa", "-h", "shop"))
	good(t, h.weave("dns-add", "192.0.2.8", "plain", "-h", "beside"))
	good(t, h.weave("dns-add", "192.0.2.7", "-h", "printer"))
	want := "^" + regexp.QuoteMeta(keptNames(t, h, 17)) + "$"

	must(t, h.Crash(), h.Boot())
	good(t, h.launch())
	h.startEngine(t)
	prints(t, "^cc\nbb\naa$", h.client, "ps", "--format", "{{.Names}}")
	good(t, h.client(words("run -d --name new --net weave --net front %s", lab.ImageName)...))
	good(t, h.client(words("run -d --name newer --net weave %s", lab.ImageName)...))
	good(t, h.weave("detach", "late")) // this does not concern its networks
	good(t, h.client("start", "late", "plain"))
	good(t, h.client("rm", "-f", "new", "newer"))
	prints(t, want, h.weave, "status", "dns")

	h.stopEngine(t) // this releases the addresses, as an orderly shutdown does
	h.startEngine(t)
	prints(t, "^cc\nbb\naa$", h.client, "ps", "--format", "{{.Names}}")
	good(t, h.client("start", "late", "plain"))
	prints(t, want, h.weave, "status", "dns")

	good(t, h.client(words("rm -f aa bb cc late plain")...))
	prints(t, "^0$", h.weave, "report", "-f", "{{.IPAM.ActiveIPs}}")
	for _, name := range []string{"first", "second"} {
		good(t, h.client(words("run -d --name %s --net weave %s", name, lab.ImageName)...))
	}
	names(t, h.Machine, "second", "10.32.0.2") // late had it
}

// Containers in Podman's networks get their addresses, added names and services back, without Podman's service.
func TestPodmanNetworksKeepAddresses(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	eachPodman(t, func(t *testing.T, h engineHost) {
		t.Parallel()
		good(t, h.client(words("network create -d weave --subnet 10.9.1.0/24 front")...))
		good(t, h.client(words("network create -d weave weave")...))
		start := func(flags string) {
			t.Helper()
			good(t, h.client(words("run -d --name %s %s", flags, lab.ImageName)...))
		}
		start("a --network weave --network front")
		start("b --label weave=true")
		good(t, h.weave("dns-add", "a", "-h", "shop", "--service", "http/tcp/80"))
		good(t, h.weave("dns-add", "a", "-h", "old"))
		good(t, h.weave("dns-remove", "a", "-h", "old"))
		want := "^" + regexp.QuoteMeta(keptNames(t, h, 8)) + "$"
		good(t, h.client("stop", "-t", "0", "a"))

		must(t, h.Crash(), h.Boot())
		good(t, h.weave("launch"))
		start("new --rm --network weave --network front")
		good(t, h.client("start", "b", "a"))
		good(t, h.client("stop", "-t", "0", "new"))
		prints(t, want, h.weave, "status", "dns")
		prints(t, `80 shop\.weave\.local`, h.in("b"), words("timeout 2 nslookup -type=srv _http._tcp.shop.weave.local")...)
	})
}

// A Docker that starts after the host has begun to forward for weave still sets the policy of FORWARD, and keeps its forwarding at a reset.
func TestDockerForwardsLater(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "iptables")
	m := machines(t, 1)[0]
	must(t, stopForwarding(m.Host.NS))
	good(t, m.Weave("launch", "--runtime=none"))
	good(t, m.Weave("expose"))
	must(t, m.StartDocker("--bip", "172.17.0.1/16"))
	good(t, m.Docker(words("network create --ipv6 six")...))
	good(t, m.Weave("reset"))
	for command, key := range map[string]string{"iptables": "ipv4/ip_forward", "ip6tables": "ipv6/conf/all/forwarding"} {
		prints(t, "-P FORWARD DROP", m.Run, command, "-S", "FORWARD")
		prints(t, "^1$", m.Run, "cat", "/proc/sys/net/"+key)
	}
}
