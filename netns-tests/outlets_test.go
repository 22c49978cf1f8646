package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Podman's way out has IPv6 only while a container's networks have, and gives way to the host's routes and Podman's pools.
func TestPodmanOutletChanges(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	for name, c := range map[string]struct{ enter, routed, pooled string }{
		"root": {"", "192.168.248.2/21", "10.200.248.2/21"},
		"user": {"podman unshare --rootless-netns ", "192.168.255.2/24", "10.200.255.2/24"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := podmanShells(t, 1, name == "user")[0]
			shows := func(line, text string, want bool) {
				t.Helper()
				if r := s.sh("PATH=$PATH:/usr/sbin; " + line); r.RC != 0 || strings.Contains(r.Stdout, text) != want || strings.Contains(r.Stderr, "WARNING:") {
					t.Errorf("want %q: %v; %v", text, want, r)
				}
			}
			const addresses = " ip -o addr show ethout"
			const ipv6 = "fd6b:19c4:"
			good(t, s.sh("weave launch --runtime=podman && podman network create -d weave --ipv6 -o mtu=1400 six"))
			// A host that joins the network need not repeat the option.
			good(t, s.sh(`sed -i '/"mtu"/d' $(find $CONFIG $(podman info -f '{{.Store.GraphRoot}}') -maxdepth 2 -name six.json)`))
			good(t, s.Run("sh", "-c", "ip route add 10.63.0.0/16 dev lo && cd /proc/sys/net/ipv6/conf && echo 0 >all/forwarding && echo 1 >lo/accept_ra"))
			shows("podman run -d --name web --network weave -p 8080:80 nginx && podman exec web"+addresses, c.routed, true)
			shows("cat /proc/sys/net/ipv6/conf/all/forwarding", "0", true)

			shows("podman network connect six web && podman exec web"+addresses, ipv6, true)
			shows(c.enter+"nsenter -n -t $(podman inspect -f {{.State.Pid}} web) ip route", "mtu 1400", true)
			shows("curl -sS -m 5 http://["+s.Host.IP6+"]:8080", "hello", true)
			shows("cat /proc/sys/net/ipv6/conf/lo/accept_ra", "2", !s.user)
			shows("podman run --rm --network weave busybox"+addresses, ipv6, false)
			shows(c.enter+"nft list tables", "out\n", true) // the remaining container stays apart
			shows("podman network disconnect six web && podman exec web"+addresses, ipv6, false)
			shows("curl -sS -m 5 http://"+s.Host.IP+":8080", "hello", true)

			good(t, s.sh(`printf '[network]\ndefault_subnet_pools = [{base = "10.200.0.0/16", size = 24}]' >$CONFIG/containers.conf.d/pools.conf`))
			if r := s.sh("podman run --rm --network six busybox true"); r.RC != 0 || !strings.Contains(r.Stderr, "outside the configured address pools") {
				t.Errorf("want a warning: %v", r)
			}
			shows("podman rm -f -t 0 web && "+c.enter+"nft list ruleset", "nv_77656176", false) // the chains of the way out
			shows("podman run --rm --network six busybox"+addresses, c.pooled, true)
		})
	}
}

// Docker's gateway network moves into the pools that an administrator sets later, by the remedy that status gives.
func TestGatewayMovesIntoPools(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	flags := words("--bridge=none --iptables=false --ip6tables=false --live-restore")
	m := dockers(t, 1, flags...)[0]
	reported := func(want bool) {
		t.Helper()
		eventually(t, settle, func() error {
			if r := m.Weave("report"); strings.Contains(r.Stdout, "docker stop web") != want {
				return fmt.Errorf("want the problem: %v; %v", want, r)
			}
			return nil
		})
	}
	good(t, m.Docker("run", "-d", "--name", "web", "--net", "weave", lab.ImageName))
	must(t, m.StopDocker(), m.StartDocker(append(flags, "--default-address-pool=base=172.20.0.0/16,size=24")...))
	reported(true)
	good(t, m.Docker("stop", "-t", "0", "web"))
	reported(false)
	good(t, m.Docker("start", "web"))
	if got := good(t, m.Docker("exec", "web", "ip", "route")); !strings.Contains(got, "default via 172.20.240.1") {
		t.Errorf("the container has the routes\n%s", got)
	}
	good(t, m.Docker("rm", "-f", "web"))
	good(t, m.Weave("reset"))
	bad(t, m.Docker("network", "inspect", "docker_gwbridge"), "docker_gwbridge")
}
