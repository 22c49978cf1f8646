package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Answers follow a container's health, and its host names and reverse name resolve.
func TestEngineHealth(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "newuidmap", "slirp4netns")
	for _, c := range []struct {
		way
		service bool
	}{
		{way{"proxy", engineHost{engine: "docker", proxied: true}, nil, byLabel}, true},
		{way{"Docker network", engineHost{engine: "docker"}, func(t *testing.T, hosts []engineHost) {
			createNetworks(t, hosts[0], "weavemesh", "com.docker.network.driver.mtu")
		}, byNetwork}, true},
		{way{"attach", engineHost{engine: "podman"}, nil, byAttach}, true},
		{way{"label as user without service", engineHost{engine: "podman", user: true}, nil, byLabel}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.tryHealth(t, c.service)
		})
	}
}

func TestPodmanNetworksHealth(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	way{"network", engineHost{engine: "podman"}, podmanNetworks, byNetwork}.tryHealth(t, false)
}

// tryHealth runs two replicas of api and *.apps on one host. One has no health check, and was attached while names were off.
func (w way) tryHealth(t *testing.T, service bool) {
	const plain, checked, reverse = "10.9.1.11", "10.9.1.12", "12.1.9.10.in-addr.arpa"
	h := w.host
	if h.Machine = machines(t, 1)[0]; service {
		h.startEngine(t)
	}
	h.importImage(t)
	if good(t, h.weave("launch", "--no-dns")); h.engine == "podman" {
		good(t, h.weave("setup-podman"))
	}
	if w.networks != nil {
		w.networks(t, []engineHost{h})
	}
	relaunch := func(meanwhile func()) {
		good(t, h.weave("stop"))
		meanwhile()
		good(t, h.weave("launch"))
	}
	start := w.start
	if w.name == "attach" { // --name needs names
		start = func(t *testing.T, h engineHost, c wanted) {
			c.create(t, h)
			good(t, h.client("start", c.name))
			succeeds(t, h.weave, "attach", c.cidrs(), c.name)
		}
	}
	start(t, h, wanted{name: "plain", alias: "*.apps", front: plain})
	prints(t, plain, h.weave, "ps", "plain")
	relaunch(func() {})
	prints(t, "(?m)^plain +"+plain+" ", h.weave, "status", "dns")
	if w.name == "attach" {
		good(t, h.weave("dns-add", "plain", "-h", "*.apps"))
	}
	good(t, h.weave("dns-add", "plain", "-h", "api"))

	interval := map[string]string{"docker": "300ms", "podman": "disable"}[h.engine]
	w.start(t, h, wanted{name: "checked", alias: "api", front: checked, flags: "--hostname box --stop-signal WINCH --stop-timeout 1 " +
		"--health-cmd /check --health-retries 1 --health-start-period 0s --health-interval " + interval})
	resolves := func(name string, want ...string) {
		t.Helper()
		h.resolves(t, "plain", name+".weave.local", want...)
	}
	shows := func(health string) {
		t.Helper()
		h.showsHealth(t, "checked", checked, health)
	}
	check := func(result string) {
		good(t, h.in("checked")("sh", "-c", "printf '#!/bin/sh\nexit "+result+"\n' >/next && chmod +x /next && mv /next /check"))
		if h.engine == "podman" { // it has no timer here
			h.client("healthcheck", "run", "checked")
		}
	}
	shows("starting|unhealthy")
	resolves("api", plain)
	resolves("checked", checked)
	resolves("tasks.api", plain, checked)
	resolves("nearest.api", plain)
	h.resolves(t, "checked", "api.weave.local", plain, checked)
	check("0")
	resolves("api", plain, checked)
	shows("")
	if survey := good(t, h.weave("top", "--once", "--json")); strings.Count(survey, `"Healthy"`) != 1 {
		t.Errorf("want one healthy container:\n%s", survey)
	}

	id := good(t, h.client("inspect", "-f", "{{.Id}}", "checked"))[:12]
	resolves(id, checked)
	resolves("box", checked)
	if list := good(t, h.weave("status", "dns")); strings.Contains("\n"+list, "\n"+id) {
		t.Errorf("a default host name is listed:\n%s", list)
	}
	own := "checked.weave.local"
	if w.networks != nil {
		own = "checked.front"
	}
	prints(t, "name = "+own, h.in("checked"), "nslookup", "-type=ptr", reverse)
	good(t, h.weave("dns-add", "plain", "-h", "checked"))
	prints(t, "name = (box|"+id+").weave.local", h.in("checked"), "nslookup", "-type=ptr", reverse) // on Docker, its host name is an alias
	good(t, h.weave("dns-remove", "plain", "-h", "checked"))
	good(t, h.weave("dns-add", "checked", "-h", "shop"))
	good(t, h.weave("dns-add", "checked", "-h", "*.apps"))
	resolves("a.b.apps", plain, checked)

	relaunch(func() { check("1") })
	shows("unhealthy")
	resolves("api", plain)
	resolves("a.apps", plain)
	prints(t, "name = shop.weave.local", h.in("checked"), "nslookup", "-type=ptr", reverse)
	if w.name == "proxy" {
		good(t, h.weave("expose", "10.9.1.1/24"))
		good(t, h.weave("service", "export", "8080", "api:80"))
		if list := good(t, h.weave("service", "list")); !strings.Contains(list, plain) || strings.Contains(list, checked) {
			t.Errorf("want only the healthy target:\n%s", list)
		}
	}
	if !service {
		return
	}
	good(t, h.client("pause", "plain"))
	h.showsHealth(t, "plain", plain, "paused")
	prints(t, "^"+plain+`\s+`+checked+"$|^"+checked+`\s+`+plain+"$", h.weave, "dns-lookup", "api") // none is healthy
	check("0")
	h.resolves(t, "checked", "api.weave.local", checked)
	good(t, h.client("unpause", "plain"))
	resolves("api", plain, checked)
	if h.engine == "docker" {
		good(t, h.client("kill", "--signal", "WINCH", "checked"))
		shows("stopping")
		shows("") // it has ignored the signal
	}
}

// showsHealth waits until JSON shows a replica of api with a health that matches a pattern, or without any if that is empty. The text in a
// pipe must have Weave Net's fields.
func (h engineHost) showsHealth(t *testing.T, name, addr, health string) {
	t.Helper()
	if health != "" {
		health = `,\s+"Health": "(` + health + `)"`
	}
	prints(t, addr+`/24"[^\]]*\]`+health+`(\s+}|,\s+"Labels")`, h.weave, "ps", "--json", name)
	prints(t, `"api\.[^}]*"`+addr+`"[^}]*"Origin": "\S+"`+health+`\s+}`, h.weave, "status", "dns", "--json")
	prints(t, addr+`/24[^(]*$`, h.weave, "ps", name)
	prints(t, `(?m)^api +`+addr+` +\S+ \S+$`, h.weave, "status", "dns")
}

// A container that lacks its IPv6 address has no name for it. Under root, a later hook delays the sysctl as a busy host does.
func TestPodmanWithoutIPv6(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	eachPodman(t, func(t *testing.T, h engineHost) {
		if !h.user {
			writeOn(t, h.Machine, "/etc/containers/oci/hooks.d/zz-slow.json",
				`{"version":"1.0.0","hook":{"path":"/bin/sleep","args":["sleep","2"]},"when":{"always":true},"stages":["createRuntime"]}`)
		}
		for name, flag := range map[string]string{"both": "-l=weave.mtu=1300", "small": "-l=weave.mtu=1200", "off": "--sysctl=net.ipv6.conf.all.disable_ipv6=1"} {
			good(t, h.client("run", "-d", "--name", name, "-l", "weave=true", flag, lab.ImageName))
		}
		prints(t, `^both +10\..*\nboth +fd.*\noff +10\..*\nsmall +10\..*$`, h.weave, "status", "dns")
	})
}
