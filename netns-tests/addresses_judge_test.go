package netnstests

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The ticket of contested is among the first 45 addresses of the default range.
const contested = "172.18.0.2"

// opensShop launches the first host, which then owns the whole range and has the network shop.
func opensShop(t *testing.T, h *lab.Host, subnet string, args ...string) {
	t.Helper()
	launch(t, h, args...)
	run(t, h, "prime")
	asked := map[string]any{"Name": "shop", "Subnets": []map[string]string{{"Prefix": subnet}}}
	if code, text := plugin(t, h, http.MethodPost, "/network", asked, nil); code != http.StatusOK {
		t.Fatal(code, text)
	}
}

// learnsShop launches a further host, and waits until it knows the network shop.
func learnsShop(t *testing.T, h *lab.Host, args ...string) {
	t.Helper()
	launch(t, h, args...)
	prints(t, "shop", h.Weave, "status", "networks")
}

// inShop returns the request for an address in the network shop, without an interface. So only the allocators know of it.
func inShop(name string, fixed ...string) map[string]any {
	return map[string]any{"Container": name, "Name": name, "Interface": "eth0", "Network": "shop", "AddressOnly": true, "Addresses": fixed, "Wait": soon}
}

// first45 allocates or frees the first 45 addresses of the default network.
func first45(t *testing.T, h *lab.Host, method string) {
	t.Helper()
	for i := range 45 {
		if code, text := plugin(t, h, method, fmt.Sprint("/ip/filler", i), nil, nil); code >= 300 {
			t.Fatal(code, text)
		}
	}
}

func refusesContested(t *testing.T, hosts ...*lab.Host) {
	t.Helper()
	for _, h := range hosts {
		if _, text := plugin(t, h, http.MethodPost, "/endpoint", inShop("twin", contested), nil); !strings.Contains(text, contested+" is in use") {
			t.Fatalf("host%d answers: %s", h.Index, text)
		}
	}
}

func grantsContested(t *testing.T, h *lab.Host) {
	t.Helper()
	eventually(t, soon, func() error {
		if code, text := plugin(t, h, http.MethodPost, "/endpoint", inShop("db", contested), nil); code != http.StatusOK {
			return fmt.Errorf("host%d answers: %s", h.Index, text)
		}
		return nil
	})
}

// An address whose ticket was in use stays taken when that is free again, while its holder is down, and when its judge restarts or leaves.
func TestAddressHasOneJudge(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	opensShop(t, h[0], "172.18.0.0/16")
	learnsShop(t, h[1], h[0].IP)
	learnsShop(t, h[2], h[0].IP)
	waitMesh(t, h...)
	first45(t, h[0], http.MethodPost)
	grantsContested(t, h[1])
	first45(t, h[0], http.MethodDelete)
	refusesContested(t, h...)

	run(t, h[1], "stop")
	must(t, h[0].KillAll())
	good(t, h[0].Weave("launch", "--resume"))
	waitMesh(t, h[0], h[2])
	refusesContested(t, h[0], h[2])
	good(t, h[0].Weave("reset", "--force"))
	refusesContested(t, h[2])

	good(t, h[1].Weave("launch", h[2].IP))
	leaves(t, h[1], "db", "eth0")
	grantsContested(t, h[2])
}

// Beside an owner of the previous release, a colliding address is still granted once. An ephemeral host gets addresses, and keeps no share.
func TestLoansBesideRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	h[0].Bin = releaseBinary(t, previousRelease)
	opensShop(t, h[0], "172.18.0.0/16")
	first45(t, h[0], http.MethodPost)
	learnsShop(t, h[1], h[0].IP)
	learnsShop(t, h[2], "--ephemeral", h[0].IP)
	waitMesh(t, h...)
	grantsContested(t, h[1])
	refusesContested(t, h...)
	leaves(t, h[1], "db", "eth0")
	first45(t, h[0], http.MethodDelete)

	grantsContested(t, h[2])
	attached(t, h[2])
	prints(t, `^\S+ +0 IPs`, h[2].Weave, "status", "ipam")
	refusesContested(t, h...)
}

// Observers that vanish take little with them, and two servers reclaim it.
func TestVanishedObserversAreReclaimed(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 5}).Hosts
	opensShop(t, h[0], "10.9.0.0/24", "--reclaim-after=1m")
	learnsShop(t, h[1], "--reclaim-after=1m", h[0].IP)
	for _, observer := range h[2:] {
		learnsShop(t, observer, "--reclaim-after=1m", "--ipalloc-init=observer", h[0].IP)
		attached(t, observer)
		prints(t, `^\S+ +\d{1,3} IPs`, observer.Weave, "status", "ipam")
		must(t, observer.KillAll())
	}
	run(t, h[1], "stop")
	good(t, h[1].Weave("launch", "--resume"))
	attached(t, h[1], "--wait=20s")
	eventually(t, 2*time.Minute, func() error {
		if _, out := plugin(t, h[0], http.MethodGet, "/status/ipam", nil, nil); strings.Count(out, " IPs ") != 2 {
			return fmt.Errorf("the shares are:\n%s", out)
		}
		return nil
	})
	for _, server := range h[:2] {
		attached(t, server, "--wait=5s")
		joins(t, server, inShop("web"))
	}
}

// An ephemeral host that fills a subnet leaves a server the addresses that Docker chooses next, and that of its stopped container.
func TestDockerKeepsAddressesFromEphemeralHost(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox", "curl")
	ms := machines(t, 2)
	server := ms[0]
	must(t, server.StartDocker(), server.Import("docker", lab.ImageName, idles))
	good(t, server.Weave("launch"))
	good(t, server.Docker(words("network create -d weavemesh --subnet 10.72.0.0/28 shop")...))
	good(t, server.Docker(words("run -d --stop-signal KILL --net shop --ip 10.72.0.12 --name db %s", lab.ImageName)...))
	good(t, ms[1].Weave("launch", "--ephemeral", server.Host.IP))
	prints(t, "shop", ms[1].Weave, "status", "networks")
	prints(t, "10.72.0.12", server.Weave, "ps", "db")
	good(t, server.Docker("stop", "db"))
	for i := 0; ; i++ {
		r := posted(ms[1], "/endpoint", fmt.Sprintf(`{"Container":"job%d","Interface":"eth0","Network":"shop","AddressOnly":true}`, i))
		if r.RC == 0 {
			continue
		}
		if i < 4 || !strings.Contains(r.Stdout, "kept for lasting hosts") {
			t.Fatalf("after %d addresses: %v", i, r)
		}
		break
	}
	good(t, server.Docker("start", "db"))
	good(t, server.Docker(words("run --rm --net shop %s true", lab.ImageName)...))
}
