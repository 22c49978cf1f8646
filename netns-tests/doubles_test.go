package netnstests

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Every host names the holders of an IP or MAC address that is used twice.
func TestDoubles(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	findsDoubles(t, "")
}

// One of the holders may be on a host of the previous release.
func TestDoublesBesideRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	findsDoubles(t, releaseBinary(t, previousRelease))
}

// findsDoubles runs the first host with the program bin, unless that is "".
func findsDoubles(t *testing.T, bin string) {
	const mac = "02:11:22:33:44:55"
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	if bin != "" {
		h[0].Bin = bin
	}
	for i, host := range h {
		launch(t, host, fmt.Sprintf("--name=02:00:00:00:00:0%d", i+1), h[0].IP)
	}
	waitMesh(t, h...)
	db := container(t, h[0], "--mac", mac, "10.2.0.1/24")
	web := container(t, h[1], "--mac", mac, "10.2.0.2/24")
	plug(t, h[1].RunDir, http.MethodPost, web.Name, 7, "10.2.0.1/24") // another network
	run(t, h[0], "expose", "10.2.0.3/24")
	cache := container(t, h[1], "10.2.0.3/24")
	left := container(t, h[1], "10.2.0.4/24", "fd00:2::1/64")
	right := container(t, h[2], "10.2.0.5/24", "fd00:2::1/64")

	byHost := fmt.Sprintf("10.2.0.3 is used by the host host1 and by %s on host2 in the network weave", cache.Name)
	byMAC := fmt.Sprintf("the MAC address %s is used by %s on host1 and by %s on host2 in the network weave", mac, db.Name, web.Name)
	all := byHost + `: give .*\n.*fd00:2::1 is used by \S+ on host2 and by \S+ on host3 .*\n.*` + byMAC + ": recreate "
	for _, host := range h[1:] {
		if out := prints(t, all, host.Weave, "status"); strings.Count(out, " is used by ") != 3 {
			t.Errorf("want three conflicts:\n%s", out)
		}
		prints(t, `twice:\n +`+all+".*$", host.Weave, "ipam", "check")
	}
	traces(t, h[2].Weave, db.Name+" 10.2.0.2", "duplicate-address", byMAC)
	traces(t, h[2].Weave, left.Name+" 10.2.0.3", "duplicate-address", byHost)
	traces(t, h[2].Weave, left.Name+" 10.2.0.5", "none")

	run(t, h[2], "detach", "fd00:2::1/64", right.Name)
	run(t, h[0], "stop")
	prints(t, "No disagreement", h[2].Weave, "ipam", "check")
}

// An updater recreates a container with its old MAC address. The next container at its old IP address gets another, even if it starts
// while no running container has that MAC address.
func TestDockerUpdaterKeepsMAC(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker(words("network create -d weavemesh --subnet 10.9.0.0/24 shop")...))
	start := func(name string) (mac string) {
		good(t, m.Docker(words("run -d --stop-signal KILL --net shop --ip 10.9.0.77 --name %s %s", name, lab.ImageName)...))
		return good(t, m.Docker("inspect", "-f", "{{.NetworkSettings.Networks.shop.MacAddress}}", name))
	}
	old := start("web")
	good(t, m.Docker("rm", "-f", "web"))
	tellDocker(t, m, "/containers/create?name=web", fmt.Sprintf(`{"Image":%q,"StopSignal":"KILL","HostConfig":{"NetworkMode":"shop"},
		"MacAddress":%q,"NetworkingConfig":{"EndpointsConfig":{"shop":{"MacAddress":%[2]q}}}}`, lab.ImageName, old))
	for _, name := range []string{"before", "after"} {
		if start(name) == old {
			t.Fatalf("the container that starts %s web has its MAC address", name)
		}
		good(t, m.Docker("start", "web"))
		prints(t, old, m.Weave, "ps", "web")
		good(t, m.Inside("web", "ping", "-c1", "-w5", "10.9.0.77")) // the second time, web's cache has the previous holder
		good(t, m.Docker("rm", "-f", name))
	}
}
