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

// weave keeps starting a container that Docker has given up on, also after its own restart, and lists it as a problem meanwhile.
func TestDockerNetworksRetryStarts(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Run("mkdir", "/run/data"))
	good(t, m.Docker(words("run -d --restart always --name web --net weave --mount type=bind,src=/run/data,dst=/data %s", lab.ImageName)...))
	good(t, m.Weave("stop"))
	good(t, m.Run("kill", "-9", good(t, m.Docker("inspect", "-f", "{{.State.Pid}}", "web"))))
	prints(t, "^exited .*weave does not run", m.Docker, "inspect", "-f", "{{.State.Status}} {{.State.Error}}", "web")
	good(t, m.Run("rmdir", "/run/data")) // the next starts fail
	problems := words("report -f {{range.Problems}}{{.Kind}}:{{.Text}}{{end}}")
	good(t, m.Weave("launch"))
	prints(t, "^start:.* web .*/run/data", m.Weave, problems...)
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch"))
	prints(t, "^start:.* web .*/run/data", m.Weave, problems...)
	good(t, m.Run("mkdir", "/run/data"))
	prints(t, "^web$", m.Docker, "ps", "--format", "{{.Names}}")
	prints(t, "^$", m.Weave, problems...)
}

// A host starts containers in Docker's networks while the host that had the whole range is down.
func TestDockerNetworksAlone(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	first, m := ms[0], ms[1]
	must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	good(t, first.Weave("launch"))
	good(t, first.Weave("prime"))
	good(t, m.Weave("launch", first.Host.IP))
	post(t, first, "/network", `{"Name":"learned","Subnets":[{"Prefix":"10.9.0.0/24"}]}`)
	good(t, m.Docker(words("network create -d weavemesh plain")...))
	good(t, m.Docker(words("network create -d weavemesh --ipv6 --subnet 10.8.0.0/24 --subnet fd00:9::/64 dual")...))
	good(t, m.Docker(words("network create -d weavemesh --subnet 10.33.0.0/24 -o works.weave.shared inside")...))
	subnetOf(t, m, "learned")
	for _, subnet := range []string{subnetOf(t, m, "plain"), "10.8.0.0/24", "fd00:9::/64", "10.33.0.0/24"} {
		prints(t, "that Docker chooses first.*subnet="+subnet, m.Weave, "log")
	}
	good(t, first.Weave("stop"))
	prints(t, "unreachable", m.Weave, "status", "ipam")

	start := func(flags string) lab.Result { return m.Docker(words("run -d %s %s", flags, lab.ImageName)...) }
	for _, flags := range []string{"--net weave", "--net plain --net dual --net inside --net learned", "--net plain --net dual"} {
		if r := start(flags); r.RC != 0 {
			t.Error(r)
		}
	}
	good(t, m.Docker(words("network create -d weavemesh late")...))
	prints(t, "^weavemesh$", m.Docker, "network", "inspect", "-f", "{{.IPAM.Driver}}", "late")
	good(t, start("--net late"))
}

// A host that has only learned of networks gives their addresses to a plugin's containers, although it is cut off and had no share of
// the range. No address is given twice.
func TestPluginEndpointsAlone(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	first, late := l.Hosts[0], l.Hosts[1]
	launch(t, first)
	run(t, first, "prime")
	subnets := map[string][]string{
		"wide": {"10.7.0.0/16", "fd00:7::/64"}, "small": {"10.8.0.0/27", "fd00:8::/112"}, "inside": {"10.33.0.0/24"},
		"tiny": {"10.9.0.0/24", "fd00:9::/120"}, // its IPv6 tickets lie close together, outside the first share
	}
	for name, list := range subnets {
		var asked []map[string]string
		for _, p := range list {
			asked = append(asked, map[string]string{"Prefix": p})
		}
		if code, text := plugin(t, first, http.MethodPost, "/network", map[string]any{"Name": name, "Subnets": asked}, nil); code != http.StatusOK {
			t.Fatal(code, text)
		}
	}
	launch(t, late, first.IP)
	for _, subnet := range []string{`10\.8\.0\.0`, `10\.33\.0\.0`, "fd00:9::"} { // one share of the range serves several networks
		prints(t, "acquired a share.*subnet="+subnet, late.Weave, "log")
	}
	must(t, first.Cut(true))
	seen := map[string]bool{}
	for name := range subnets {
		for i := range 8 {
			request := map[string]any{"Container": fmt.Sprint(name, i), "Interface": "eth0", "Network": name, "AddressOnly": true, "Wait": soon}
			h := l.Hosts[i%2]
			if name == "tiny" {
				h = late
			}
			for _, a := range joins(t, h, request).Addresses {
				if seen[a] {
					t.Errorf("%s was given twice", a)
				}
				seen[a] = true
			}
		}
	}
	request := map[string]any{"Container": "fixed", "Interface": "eth0", "Network": "wide", "AddressOnly": true, "Addresses": []string{"10.7.0.9"}, "Wait": time.Second}
	if _, text := plugin(t, late, http.MethodPost, "/endpoint", request, nil); !strings.Contains(text, "cannot be claimed now") || strings.Contains(text, "rmpeer") {
		t.Errorf("an address of the other host: %s", text)
	}
}
