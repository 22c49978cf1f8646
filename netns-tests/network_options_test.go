package netnstests

import (
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A createOption is a row of options for `network create`. In its texts, N stands for a number that is unique to the network.
type createOption struct {
	flags   string
	refused string // a part of the error; "" if the network works
	shows   string // a pattern for the network as both hosts describe it
	gives   string // a pattern for the addresses and routes of a container on either host
	lacks   string // a pattern that those must not match
}

// numbered returns the row for the network with this number.
func (o createOption) numbered(n int) createOption {
	for _, text := range []*string{&o.flags, &o.refused, &o.shows, &o.gives, &o.lacks} {
		*text = regexp.MustCompile(`\bN\b`).ReplaceAllLiteralString(*text, fmt.Sprint(n))
	}
	return o
}

// commonOptions lists the options that Docker and Podman share.
var commonOptions = []createOption{
	{flags: "--label of=shop -o mtu=1300", shows: `"of": ?"shop"`, gives: `mtu 1300`},
	{flags: "--subnet 10.9.N.0/24 --ip-range 10.9.N.128/25 --internal", gives: `inet 10\.9\.N\.(12[89]|1[3-9]\d|2\d\d)/24`, lacks: "default"},
	{flags: "--subnet 10.9.N.0/29 --gateway 10.9.N.5", shows: `"10\.9\.N\.5"`, gives: `inet 10\.9\.N\.[1-46]/29`},
	{flags: "--ipv6 --subnet 10.9.N.0/24 --subnet fd00:N::/120", gives: `inet6 fd00:N::\w\w?/120`},
	{flags: "--subnet 10.9.N.0/24 --subnet 10.10.N.0/24", refused: "one subnet of IPv4"},
	{flags: "--subnet 12.0.0.0/7", refused: "choose a prefix of 8 to 30 bits"},
	{flags: "--subnet 10.9.N.0/31", refused: "choose a prefix of 8 to 30 bits"},
	{flags: "--subnet 127.0.N.0/24", refused: "reserved for loopback"},
	{flags: "--subnet 239.0.N.0/24", refused: "reserved for multicast"},
	{flags: "--subnet 169.254.64.0/24", refused: "reserved for weave's name server"},
	{flags: "--subnet 10.32.0.0/11", refused: "overlaps"},
	{flags: "--subnet 10.40.N.0/24", refused: "choose a subnet outside that range"},
	{flags: "--subnet 10.40.N.0/24 --internal", refused: "works.weave.shared=true"},
	{flags: "--subnet 10.40.N.0/24 -o works.weave.shared=false", refused: "would not be separate"},
	{flags: "--subnet 10.40.N.0/24 -o works.weave.shared=true", gives: `inet 10\.40\.N\.\d+/24`},
	{flags: "-o com.example.owner=x -o mtu=1300", shows: `"com\.example\.owner": ?"x"`, gives: `mtu 1300`},
	{flags: "-o mut=1300", refused: "did you mean mtu?"},
	{flags: "-o com.docker.network.bridge.host_binding_ipv4=127.0.0.1", refused: "-p 127.0.0.1:8080:80"},
	{flags: "-o com.docker.network.bridge.enable_icc=false --internal", refused: "weave policy"},
	{flags: "-o no_default_route=1", refused: "use --internal"},
	{flags: "-o com.docker.network.container_iface_prefix=a/b", refused: "such as eth"},
	{
		flags: "--internal -o com.docker.network.container_iface_prefix=eth -o com.docker.network.bridge.enable_ip_masquerade=false -o isolate=true",
		gives: `^\d+: eth0`, lacks: "default",
	},
}

// anySize are the rows for an engine that can ask for any subnet of a size.
var anySize = []createOption{
	{flags: "--subnet 0.0.0.0/24", gives: `inet (10|172)\.\S+/24`},
	{flags: "--ipv6 --subnet ::/80", gives: `inet6 fd\S+/80`},
}

// meetIn starts a container on each host, and checks what they got and that they reach each other.
func (o createOption) meetIn(t *testing.T, network string, engines ...func(...string) lab.Result) {
	t.Helper()
	var addresses [2][]string
	for i, engine := range engines {
		good(t, engine("run", "-d", "--stop-signal", "KILL", "--cap-add", "NET_RAW", "--name", network, "--network", network, lab.ImageName))
		defer engine("rm", "-f", network)
		got := good(t, engine("exec", network, "sh", "-c", "ip addr show $(ip -o link | grep -o 'ethwe[0-9]*' || echo eth0); ip route"))
		if !regexp.MustCompile(o.gives).MatchString(got) || o.lacks != "" && regexp.MustCompile(o.lacks).MatchString(got) {
			t.Errorf("want %q and not %q on host%d:\n%s", o.gives, o.lacks, i+1, got)
		}
		for _, m := range regexp.MustCompile(`inet6? (\S+)/\d+ .*scope global`).FindAllStringSubmatch(got, -1) {
			addresses[i] = append(addresses[i], m[1])
		}
		prints(t, o.shows, engine, "network", "inspect", network)
	}
	if len(addresses[0]) == 0 || len(addresses[0]) != len(addresses[1]) || addresses[0][0] == addresses[1][0] {
		t.Fatalf("the containers have %q", addresses)
	}
	for _, a := range addresses[0] {
		succeeds(t, engines[1], "exec", network, "ping", "-c1", "-W1", a)
	}
}

// dockerSince reports whether dockerd has this major version or a later one.
func dockerSince(t *testing.T, major int) bool {
	t.Helper()
	out, err := exec.Command("dockerd", "--version").Output()
	must(t, err)
	var got int
	_, err = fmt.Sscanf(string(out), "Docker version %d", &got)
	must(t, err)
	return got >= major
}

// Each option of `docker network create` works on both hosts or is refused at once, with either address driver.
func TestDockerNetworksOptions(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker")
	rows := append([]createOption{
		{flags: "--attachable --scope local --subnet 10.9.N.0/29 --aux-address a=10.9.N.2 --aux-address b=10.9.N.5", shows: `"b": "10\.9\.N\.5"`, gives: `inet 10\.9\.N\.[1346]/29`},
		{flags: "--ipv6 --subnet 10.9.N.0/24 --subnet fd00:N::/64 --ip-range fd00:N::100/120 --gateway fd00:N::9", shows: `"fd00:N::9"`, gives: `inet6 fd00:N::1\w\w/64`},
		{flags: "--config-from", shows: `"of": "shop"`, gives: `(?s)mtu 1300.*inet 10\.9\.N\.\d+/24`},
		{flags: "--scope swarm", refused: "swarm"},
		{flags: "--ingress", refused: "ngress"},
		{flags: "-o works.weave.shared", refused: "add --subnet 10.32.0.0/12"},
		{flags: "--ipam-opt a=b"},
		{flags: "--ipam-opt com.example.owner=x"},
	}, commonOptions...)
	if dockerSince(t, 28) {
		rows = append(rows,
			createOption{flags: "--ipv6", gives: `inet6 fd\S+/64`},
			createOption{flags: "--ipv6 --ipv4=false", refused: "leave out --ipv4=false"})
	}
	for _, o := range anySize {
		if !dockerSince(t, 29) {
			o.refused = "only from Docker 29 on"
		}
		rows = append(rows, o)
	}
	for _, ipam := range []string{"weavemesh", "default"} {
		t.Run(ipam, func(t *testing.T) {
			t.Parallel()
			ms := dockers(t, 2)
			one, two := ms[0], ms[1]
			bad(t, one.Docker(words("network create -d weavemesh --ipam-driver null empty")...), "leave out --ipam-driver null")
			for i, o := range rows {
				t.Run(o.flags, func(t *testing.T) {
					o, name := o.numbered(i+1), fmt.Sprint("net", i+1)
					flags := "--ipam-driver " + ipam + " " + o.flags
					switch {
					case o.flags == "--config-from":
						good(t, one.Docker(words("network create --config-only --ipam-driver %s --subnet 10.9.%d.0/24 --label of=shop -o mtu=1300 form", ipam, i+1)...))
						flags = "--config-from form"
					case o.flags == "--ipam-opt a=b" && ipam != "default":
						o.refused = "leave out --ipam-opt a"
					case strings.HasSuffix(o.flags, "/31") && ipam == "default" && !dockerSince(t, 28):
						o.refused = "Error" // Docker's allocator may refuse it first
					}
					r := one.Docker(words("network create -d weavemesh %s %s", flags, name)...)
					if o.refused != "" {
						bad(t, r, o.refused)
						return
					}
					good(t, r)
					succeeds(t, two.Docker, "network", "inspect", name)
					o.meetIn(t, name, one.Docker, two.Docker)
				})
			}
			if got := good(t, two.Weave("status", "networks", "--json")); strings.Contains(got, `"Fault"`) || strings.Contains(got, `"Warning"`) {
				t.Errorf("some networks have faults:\n%s", got)
			}
			if ipam == "default" && dockerSince(t, 28) {
				t.Run("connections", func(t *testing.T) { connectionOptions(t, one) })
			}
		})
	}
}

// Each option of `podman network create` works on both hosts or is refused at once.
func TestPodmanNetworksOptions(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	rows := append(append([]createOption{
		{flags: "--ipv6 --ipam-driver host-local --ignore", gives: `inet6 fd\S+/64`},
		{flags: "--internal --disable-dns", shows: `"gateway"`, lacks: "default"},
		{flags: "--subnet fd00:N::/64 --gateway fd00:N::9", shows: `"fd00:N::9"`, gives: `(?s)inet 10\..*inet6 fd00:N:`},
		{flags: "--subnet fd00:N::/64 --ip-range fd00:N::100/120", gives: `inet6 fd00:N::1\w\w/64`},
		{flags: "--subnet 0.0.0.0/8", refused: "name one with --subnet"},
		{flags: "--ipam-driver dhcp", refused: "leave out --ipam-driver"},
		{flags: "--ipam-driver none", refused: "leave out --ipam-driver"},
		{flags: "--dns 192.0.2.1", refused: "leave out --dns"},
		{flags: "--route 192.0.2.0/24,10.9.0.1", refused: "leave out --route"},
		{flags: "--interface-name br7", refused: "leave out --interface-name"},
	}, commonOptions...), anySize...)
	for i, o := range rows {
		t.Run(o.flags, func(t *testing.T) {
			o, name := o.numbered(i+1), fmt.Sprint("net", i+1)
			create := words("network create -d weave %s %s", o.flags, name)
			r := one.Podman(create...)
			if o.refused != "" {
				bad(t, r, o.refused)
				return
			}
			good(t, r)
			prints(t, `(?m)^`+name+` `, two.Weave, "status", "networks")
			if !strings.Contains(o.flags, "--ipv6") && !strings.Contains(o.flags, "::") {
				bad(t, two.Podman(append(create, "--ipv6")...), "it has no IPv6 subnet")
			}
			good(t, two.Podman(create...))
			o.meetIn(t, name, one.Podman, two.Podman)
		})
	}
}

// cataloguedSubnet waits until a host's catalogue has a network, and returns its IPv4 subnet.
func cataloguedSubnet(t *testing.T, m *lab.Machine, network string) netip.Prefix {
	t.Helper()
	pattern := `(?m)^` + network + ` +([\d./]+)`
	return netip.MustParsePrefix(regexp.MustCompile(pattern).FindStringSubmatch(prints(t, pattern, m.Weave, "status", "networks"))[1])
}

// announced waits until from knows the local subnets that m has now. It adds a route there, and waits for the warning about that.
func announced(t *testing.T, m, from *lab.Machine, n int) {
	t.Helper()
	good(t, m.Run(words("ip route add 10.99.%d.0/24 dev lo", n)...))
	good(t, from.Docker(words("network create -d weave --subnet 10.99.%d.0/24 probe%[1]d", n)...))
	prints(t, fmt.Sprintf(`overlaps 10\.99\.%d\.0/24, which \S+ uses for a route through lo`, n), from.Weave, "status", "networks", "--json")
}

// Neither Docker nor weave chooses a subnet that another host uses, and an explicit one causes a warning.
func TestDockerNetworksAvoidLocalSubnets(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Docker("network", "create", "own"))
	own := good(t, one.Docker("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", "own"))
	good(t, one.Run("sh", "-c", "for p in 10.48.0.0/13 10.56.0.0/14 10.60.0.0/15 10.63.0.0/16; do ip route add $p dev lo || exit; done"))
	announced(t, one, two, 1)
	prints(t, "^"+own+" tos 0x1c", two.Run, "ip", "route", "show", own)
	good(t, two.Weave("stop"))
	prints(t, "^$", two.Run, "ip", "route", "show", own)
	good(t, two.Weave("launch", one.Host.IP))
	prints(t, "^"+own+" tos 0x1c", two.Run, "ip", "route", "show", own)
	left := netip.MustParsePrefix("10.62.0.0/16")

	id := good(t, two.Docker("network", "create", "-d", "weavemesh", "dockers"))
	good(t, two.Docker("run", "-d", "--name", "db", "--net", id, lab.ImageName))
	succeeds(t, one.Docker, "network", "inspect", "dockers")
	good(t, one.Docker("run", "-d", "--name", "web", "--net", "own", lab.ImageName))
	good(t, one.Docker("network", "connect", "dockers", "web"))
	findsByName(t, one, "web", "db")

	good(t, two.Docker("network", "create", "-d", "weavemesh", "--ipam-driver", "weavemesh", "weaves"))
	if got := cataloguedSubnet(t, one, "weaves"); !left.Overlaps(got) {
		t.Errorf("weave chose %s, which host1 uses", got)
	}

	good(t, two.Docker("network", "create", "-d", "weavemesh", "--subnet", own, "named"))
	warning := `the subnet ` + own + ` of the network \W+named\W+ overlaps ` + own + `, which \S+ uses for Docker's network own. Containers there cannot`
	for _, m := range ms {
		prints(t, warning, m.Weave, "status")
		prints(t, warning, m.Weave, "status", "networks", "--json")
		prints(t, `(?m)^named .* none$`, m.Weave, "status", "networks")
		prints(t, warning, m.Weave, "log")
	}
	good(t, one.Docker("network", "disconnect", "own", "web"))
	good(t, one.Docker("network", "rm", "own"))
	prints(t, `"Name": "named",[^}]*"Hosts": \[\]\s+}`, two.Weave, "status", "networks", "--json")

	// With all of its pools in use elsewhere, Docker still creates its own networks, and weave's move.
	good(t, one.Run("sh", "-c", "ip route add 172.16.0.0/12 dev lo && ip route add 192.168.128.0/17 dev lo && ip route add 192.168.64.0/18 dev lo"))
	announced(t, one, two, 2)
	good(t, two.Docker("network", "create", "local"))
	good(t, two.Docker("network", "create", "-d", "weavemesh", "moved"))
	if got := cataloguedSubnet(t, one, "moved"); !left.Overlaps(got) {
		t.Errorf("the network has %s, which host1 uses", got)
	}
	prints(t, `^10\.62\.`, two.Docker, "network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", "moved")
}

// A network of Podman counts as a local subnet although it has no bridge yet.
func TestPodmanNetworksAvoidLocalSubnets(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Podman(words("network create --subnet 10.48.0.0/13 --subnet 10.56.0.0/14 --subnet 10.60.0.0/15 --subnet 10.63.0.0/17 own")...))
	good(t, one.Podman(words("network create -d weave --subnet 10.48.7.0/24 named")...))
	prints(t, `overlaps 10\.48\.0\.0/13, which \S+ uses for Podman's network own`, two.Weave, "status", "networks", "--json")
	good(t, two.Podman("network", "create", "-d", "weave", "shop"))
	if got := cataloguedSubnet(t, one, "shop"); got.Addr().Less(netip.MustParseAddr("10.62.0.0")) || netip.MustParsePrefix("10.63.0.0/17").Overlaps(got) {
		t.Errorf("weave chose %s, which host1 uses", got)
	}
}
