package netnstests

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// way is one method of attaching containers to weave's networks.
type way struct {
	name string
	host engineHost
	// networks creates front (10.9.1.0/24, MTU 1300) and back (10.9.2.0/24). If it is nil, they are subnets of the default network.
	networks func(t *testing.T, hosts []engineHost)
	start    func(t *testing.T, h engineHost, c wanted)
}

// furtherAddress is in the label weave.allow-addresses of the container web.
const furtherAddress = "10.9.1.100"

// wanted describes a container.
type wanted struct {
	name, alias, mac string
	front, back      string // its address in each network; "" if it is not a member
	flags            string // extra flags for the engine
	script           string // for the shell, in place of the image's command
}

// opt returns a flag with its value, or nothing without a value.
func opt(flag, value string) string {
	if value == "" {
		return ""
	}
	return " " + flag + value + " "
}

func (c wanted) cidrs() string {
	return strings.Join(strings.Fields(c.front+" "+c.back), "/24 ") + "/24"
}

func (c wanted) create(t *testing.T, h engineHost, flags ...string) {
	t.Helper()
	command := slices.Concat(words("create --name %s --cap-add NET_RAW %s", c.name, c.flags), flags, []string{lab.ImageName})
	if c.script != "" {
		command = append(command, "sh", "-c", c.script)
	}
	good(t, h.client(command...))
}

func byAttach(t *testing.T, h engineHost, c wanted) {
	c.create(t, h)
	good(t, h.client("start", c.name))
	good(t, h.weave(words("attach --mtu 1300 --name %s %s %s %[1]s", c.name, opt("--name=", c.alias)+opt("--mac=", c.mac), c.cidrs())...))
}

func byLabel(t *testing.T, h engineHost, c wanted) {
	c.create(t, h, "-l", "weave.cidr="+c.cidrs(), "-l", "weave.name="+c.alias, "-l", "weave.mac="+c.mac, "-l", "weave.mtu=1300")
	good(t, h.client("start", c.name))
}

func byNetwork(t *testing.T, h engineHost, c wanted) {
	switch {
	case c.front == "":
		c.create(t, h, "--network", "back", "--ip", c.back)
	case h.engine == "docker" && c.mac != "": // newer clients send the MAC in a field that Docker 20.10 does not know
		tellDocker(t, h.Machine, "/v1.41/containers/create?name="+c.name, fmt.Sprintf(`{"Image":%q,"MacAddress":%q,"ExposedPorts":{"80/tcp":{}},
			"Labels":{"weave.allow-addresses":"`+furtherAddress+`"},
			"HostConfig":{"NetworkMode":"front","PortBindings":{"80/tcp":[{"HostPort":"8080"}]}},
			"NetworkingConfig":{"EndpointsConfig":{"front":{"Aliases":[%q],"IPAMConfig":{"IPv4Address":%q}}}}}`, lab.ImageName, c.mac, c.alias, c.front))
	default:
		c.create(t, h, words("--network front --ip %s %s", c.front, opt("--network-alias=", c.alias)+opt("--mac-address=", c.mac))...)
	}
	good(t, h.client("start", c.name))
	if c.front != "" && c.back != "" { // each restart then joins both at once
		good(t, h.client("network", "connect", "--ip", c.back, "back", c.name))
	}
}

func createNetworks(t *testing.T, h engineHost, driver, mtu string) {
	good(t, h.client(words("network create -d %s --subnet 10.9.1.0/24 -o %s=1300 front", driver, mtu)...))
	good(t, h.client(words("network create -d %s --subnet 10.9.2.0/24 back", driver)...))
}

func dockerNetworks(t *testing.T, hosts []engineHost) {
	createNetworks(t, hosts[0], "weavemesh", "com.docker.network.driver.mtu")
	succeeds(t, hosts[1].client, "network", "inspect", "front", "back")
}

func swarmNetworks(t *testing.T, hosts []engineHost) {
	dir := pluginDir(t)
	for _, h := range hosts {
		enable(t, h.Machine, dir)
	}
	join(t, []*lab.Machine{hosts[0].Machine, hosts[1].Machine})
	createNetworks(t, hosts[0], "weave/net:latest --attachable", "com.docker.network.driver.mtu")
}

func podmanNetworks(t *testing.T, hosts []engineHost) {
	for _, h := range hosts {
		createNetworks(t, h, "weave", "mtu")
	}
}

// cniNetworks puts front on the default network, where the host can publish its ports.
func cniNetworks(t *testing.T, hosts []engineHost) {
	bin := t.TempDir()
	must(t, linkPlugins(bin))
	const list = `{"cniVersion":"0.4.0","name":%q,"plugins":[{"type":"weave-net","capabilities":{"ips":true,"mac":true,"aliases":true},%s}]}`
	for _, h := range hosts {
		good(t, h.weave("setup-cni", "--bin-dir", bin))
		good(t, h.weave("expose", fmt.Sprintf("10.9.1.%d/24", h.Host.Index)))
		post(t, h.Machine, "/network", `{"Name":"back","Subnets":[{"Prefix":"10.9.2.0/24"}]}`)
		writeOn(t, h.Machine, "/etc/containers/containers.conf.d/cni.conf", fmt.Sprintf("[network]\nnetwork_backend = \"cni\"\ncni_plugin_dirs = [%q]\n", bin))
		writeOn(t, h.Machine, "/etc/cni/net.d/back.conflist", fmt.Sprintf(list, "back", `"network":"back"`))
		writeOn(t, h.Machine, "/etc/cni/net.d/front.conflist",
			fmt.Sprintf(list, "front", `"mtu":1300,"ipam":{"subnet":"10.9.1.0/24"}},{"type":"portmap","capabilities":{"portMappings":true}`))
	}
}

// Every feature works with every method of attaching. Docker networks, swarm networks and CNI need root.
func TestEngineWaysIn(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "rootlesskit", "slirp4netns")
	tryWays(t, []way{
		{"attach", engineHost{engine: "docker"}, nil, byAttach},
		{"attach as user", engineHost{engine: "podman", user: true}, nil, byAttach},
		{"proxy", engineHost{engine: "docker", proxied: true}, nil, byLabel},
		{"proxy as user", engineHost{engine: "docker", proxied: true, user: true}, nil, byLabel},
		{"label", engineHost{engine: "podman"}, nil, byLabel},
		{"label as user", engineHost{engine: "podman", user: true}, nil, byLabel},
	}...)
}

func TestPodmanWithCNIWaysIn(t *testing.T) {
	area.In(t, area.Older)
	t.Parallel()
	needsCNI(t)
	tryWays(t, way{"CNI", engineHost{engine: "podman"}, cniNetworks, byNetwork})
}

func TestDockerNetworksWaysIn(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	tryWays(t,
		way{"network", engineHost{engine: "docker"}, dockerNetworks, byNetwork},
		way{"swarm", engineHost{engine: "docker"}, swarmNetworks, byNetwork},
	)
}

func TestPodmanNetworksWaysIn(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	tryWays(t,
		way{"network as user", engineHost{engine: "podman", user: true}, podmanNetworks, byNetwork},
		way{"network", engineHost{engine: "podman"}, podmanNetworks, byNetwork},
	)
}

func tryWays(t *testing.T, ways ...way) {
	for _, w := range ways {
		t.Run(w.name, w.try)
	}
}

// hosts returns two hosts with the way's engine and networks.
func (w way) hosts(t *testing.T) []engineHost {
	hosts := []engineHost{w.host, w.host}
	for i, m := range machines(t, 2) {
		hosts[i].Machine = m
		hosts[i].startEngine(t)
		hosts[i].importImage(t)
		if good(t, hosts[i].launch(hosts[0].Host.IP)); w.host.engine == "podman" {
			good(t, hosts[i].weave("setup-podman"))
		}
	}
	if w.networks != nil {
		w.networks(t, hosts)
	}
	return hosts
}

// firstPackets checks that a policy holds for the first connection of a container on h, whether a label, its name or an alias puts it in a
// group. The container guest must run at 10.9.1.88.
func (w way) firstPackets(t *testing.T, h engineHost) {
	writeOn(t, h.Machine, "/run/policy", "group strangers label trust=no\ngroup strangers name intruder\ngroup hosts name guest\n"+
		"deny strangers -> hosts\ndefault allow\n")
	good(t, h.weave("policy", "set", "/run/policy"))
	var many string
	for i := range 70 {
		many += fmt.Sprintf(" -l proxy.rule%d=x", i)
	}
	all := []wanted{{name: "stranger", flags: "-l trust=no" + many}, {name: "intruder"}, {name: "masked", alias: "intruder"}, {name: "friend"}}
	for i, c := range all {
		patience := map[bool]int{false: 1, true: 20}[c.name == "friend"]
		c.front = fmt.Sprint("10.9.1.", 91+i)
		c.script = fmt.Sprintf("until grep -q 0001090A /proc/net/route; do :; done; "+ // the route to 10.9.1.0
			"echo got: $(timeout %d wget -qO- 10.9.1.88) >/got; exec sleep 1000", patience)
		w.start(t, h, c)
	}
	if w.name == "attach" {
		wanted{name: "loose", flags: "-l trust=no"}.create(t, h)
		good(t, h.client("start", "loose"))
		r := h.weave("attach", good(t, h.client("inspect", "-f", "{{.State.Pid}}", "loose")))
		eventually(t, settle, func() error {
			if verdict := h.weave("policy", "test", good(t, r), "guest", "80"); verdict.RC != 2 || !strings.Contains(verdict.Stdout, "strangers") {
				return fmt.Errorf("want a denial for the label of a container that is attached by its process ID: %v", verdict)
			}
			return nil
		})
		good(t, h.client("rm", "-f", "loose"))
	}
	var remove []string
	for _, c := range all {
		if got := prints(t, "got:", h.in(c.name), "cat", "/got"); (got == "got: hello") != (c.name == "friend") {
			t.Errorf("the first connection of %s %s", c.name, got)
		}
		good(t, h.client("kill", c.name))
		remove = append(remove, c.name)
	}
	if denied := good(t, h.weave("flows", "--denied")); strings.Contains(denied, "friend") || !strings.Contains(denied, "stranger") {
		t.Errorf("want the denials of stranger, and none of friend:\n%s", denied)
	}
	h.remove(t, remove...)
	good(t, h.weave("policy", "clear"))
}

// Docker before 28 runs a container's program before it reports the container or creates its namespace.
func TestDockerFirstPackets(t *testing.T) {
	area.In(t, area.Older)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	for _, w := range []way{{"network", engineHost{engine: "docker"}, dockerNetworks, byNetwork}, {"proxy", engineHost{engine: "docker", proxied: true}, nil, byLabel}} {
		t.Run(w.name, func(t *testing.T) {
			hosts := w.hosts(t)
			w.start(t, hosts[0], wanted{name: "guest", front: "10.9.1.88"})
			w.firstPackets(t, hosts[1])
		})
	}
}

// try tests each feature with three containers:
//
//	peer: guest ── front ──┐
//	      db ───── back ───┴── h: web
func (w way) try(t *testing.T) {
	t.Parallel()
	hosts := w.hosts(t)
	launch := func(t *testing.T, h engineHost) { good(t, h.launch(hosts[0].Host.IP)) }
	const mac, front, back = "02:11:22:33:44:55", "10.9.1.77", "10.9.2.77"
	peer, h, web := hosts[0], hosts[1], "web"
	w.start(t, peer, wanted{name: "guest", front: "10.9.1.88", flags: "--sysctl net.ipv4.icmp_echo_ignore_broadcasts=0"})
	w.start(t, peer, wanted{name: "db", back: "10.9.2.88"})
	w.start(t, h, wanted{name: web, alias: "www", mac: mac, front: front, back: back, flags: "-p 8080:80 -l weave.allow-addresses=" + furtherAddress})
	seen := []string{front} // the addresses of web that guest resolves
	if w.networks == nil {
		seen = append(seen, back)
	}
	link := func(t *testing.T, want string) {
		t.Helper()
		prints(t, want, h.in(web), "sh", "-c", "ip link show $(ip -o addr | awk '/ "+front+"/ { print $2 }')")
	}
	intact := func(t *testing.T) {
		link(t, "(?s)mtu 1300 .*"+mac)
		peer.resolves(t, "guest", web, seen...)
		peer.resolves(t, "guest", "www", seen...)
		peer.reaches(t, "guest", front)
		peer.reaches(t, "db", back)
		h.reaches(t, web, "guest")
		h.reaches(t, web, "db")
	}
	for _, feature := range []struct {
		name string
		try  func(t *testing.T)
	}{
		{"fixed address", func(t *testing.T) { peer.reaches(t, "guest", front) }},
		{"fixed MAC", func(t *testing.T) { link(t, mac) }},
		{"MTU", func(t *testing.T) { link(t, "mtu 1300 ") }},
		{"names in several networks", intact},
		{"multicast", func(t *testing.T) {
			prints(t, "from 10.9.1.88", h.in(web), "ping", "-c2", "-W1", "224.0.0.1") // one ping would end at the reply of a user's host
		}},
		{"further address", func(t *testing.T) {
			pid := good(t, h.client("inspect", "-f", "{{.State.Pid}}", web))
			const change = "for a in " + furtherAddress + " 10.9.1.101; do ip addr $0 $a/32 dev lo; done"
			good(t, h.Run("nsenter", "-t", pid, "-n", "sh", "-ec", change, "add"))
			peer.reaches(t, "guest", furtherAddress)
			good(t, peer.in("guest")("sh", "-c", "! ping -c1 -W1 10.9.1.101"))
			good(t, h.Run("nsenter", "-t", pid, "-n", "sh", "-ec", change, "del"))
		}},
		{"published port", func(t *testing.T) {
			prints(t, "^hello$", peer.Run, "timeout", "2", "busybox", "wget", "-qO-", "http://"+h.Host.IP+":8080")
		}},
		{"ps and status", func(t *testing.T) {
			for _, want := range []string{mac + " " + front + "/24", back + "/24"} {
				prints(t, want, h.weave, "ps")
				prints(t, "(?m)^web .*"+want, h.weave, "ps", web)
			}
			r := h.weave("ps", "nobody", web)
			if r.RC != 0 || !strings.Contains(r.Stderr, "no such container") || !strings.Contains(r.Stdout, mac) {
				t.Errorf("with an unknown name, want exit code 0, a message and the other container: %v", r)
			}
			if prints(t, "Attached: 1\n", h.weave, "status"); w.networks != nil {
				prints(t, `10.9.2.0/24 +2 +\S*host1\(1\), \S*host2\(1\)`, h.weave, "status", "networks")
			}
		}},
		{"the host", func(t *testing.T) {
			if w.name == "swarm" {
				bad(t, h.weave("dial", "10.9.2.88", "80"), "Swarm assigns the addresses")
				return
			}
			in := []string{"--network", "back"}
			if w.networks == nil {
				in = []string{"10.9.2.200/24"}
				good(t, h.weave(append([]string{"expose"}, in...)...))
			}
			prints(t, "^10.9.2.88$", h.weave, "dns-lookup", "db")
			prints(t, "^10.9.2.88 ", h.weave, "ping", "-c", "1", "db")
			prints(t, "^10.9.2.88:80 ", h.weave, "dial", "db", "80")
			good(t, h.weave("service", "export", "9090", "db:80"))
			prints(t, "^hello$", peer.Run, "timeout", "2", "busybox", "wget", "-qO-", "http://"+h.Host.IP+":9090")
			run := []string{"run", "--addr", "10.9.2.201/24"}
			if w.networks != nil {
				run = append([]string{"run"}, in...)
			}
			prints(t, "^hello$", h.weave, append(run, "--", "timeout", "2", "busybox", "wget", "-qO-", "http://db")...)
			prints(t, "from 10.9.2", peer.in("db"), "ping", "-c1", "-W1", good(t, h.weave(append([]string{"expose"}, in...)...)))
			good(t, h.weave("service", "remove", "9090"))
			good(t, h.weave(append([]string{"hide"}, in...)...))
		}},
		{"a laptop", func(t *testing.T) {
			if w.networks == nil || w.name == "swarm" { // the tests of clients cover the default network
				bad(t, h.weave("client", "add", "laptop", "--network", "back"), `there is no network "back"`)
				return
			}
			config, err := lab.ParseWGConfig(good(t, h.weave("client", "add", "laptop", "--network", "back", "--endpoint", h.Host.IP)))
			must(t, err)
			laptop, err := h.Host.Lab().NewDevice()
			must(t, err)
			tunnel, err := laptop.StartTunnel(config)
			must(t, err)
			defer tunnel.Close()
			findsAt(t, laptop.NS, "10.32.0.0", "db.weave.local.", mdns.TypeA, "10.9.2.88")
			findsAt(t, laptop.NS, "10.32.0.0", "guest.weave.local.", mdns.TypeA)
			eventually(t, settle, func() error { _, err := laptop.Ping("10.9.2.88", 56, time.Second); return err })
			good(t, h.weave("client", "remove", "laptop"))
		}},
		{"policy", func(t *testing.T) {
			writeOn(t, h.Machine, "/run/policy", "default allow\ngroup guests name guest\ngroup shops name web\ndeny guests -> shops\n")
			good(t, h.weave("policy", "set", "/run/policy"))
			succeeds(t, peer.in("guest"), "sh", "-c", "! ping -c1 -W1 "+front)
			peer.reaches(t, "db", back)
			good(t, h.weave("policy", "clear"))
		}},
		{"policy at the start", func(t *testing.T) { w.firstPackets(t, h) }},
		{"rename", func(t *testing.T) {
			web = "shop"
			if w.name == "swarm" { // Docker 20.10 cannot rename a container that runs in a swarm's network
				good(t, h.client("stop", "web"))
			}
			good(t, h.client("rename", "web", web))
			succeeds(t, inGoodOrder(h.client), "start", web)
			peer.resolves(t, "guest", web, seen...)
			peer.resolves(t, "guest", "web")
		}},
		{"restart of the container", func(t *testing.T) {
			if w.name == "swarm" { // Docker may remove the node's last use of a network while the container is starting again
				good(t, h.client("stop", "-t", "1", web))
				succeeds(t, inGoodOrder(h.client), "start", web)
			} else {
				good(t, h.client("restart", "-t", "1", web))
			}
			intact(t)
			peer.resolves(t, "guest", "web")
		}},
		{"restart of weave", func(t *testing.T) {
			good(t, h.weave("stop"))
			launch(t, h)
			intact(t)
		}},
		{"restart of the engine", func(t *testing.T) {
			h.stopEngine(t)
			h.startEngine(t)
			succeeds(t, inGoodOrder(h.client), "start", web)
			intact(t)
		}},
		{"restart of the machine", func(t *testing.T) {
			must(t, h.Crash(), h.Boot())
			launch(t, h)
			h.startEngine(t)
			succeeds(t, inGoodOrder(h.client), "start", web)
			intact(t)
		}},
		{"removal", func(t *testing.T) {
			h.remove(t, web)
			prints(t, "^0$", h.weave, "report", "-f", "{{.Containers}}")
			peer.resolves(t, "guest", web)
			peer.resolves(t, "guest", "www")
			succeeds(t, h.Run, "sh", "-c", "! ip -o link | grep -E 'vethwe(pl|cl|s)'")
			if w.networks != nil {
				prints(t, `10.9.2.0/24 +1 `, peer.weave, "status", "networks")
			}
			w.start(t, h, wanted{name: "heir", front: front, back: back})
			peer.reaches(t, "guest", front)
		}},
	} {
		if !t.Run(feature.name, feature.try) {
			return
		}
	}
}

// inGoodOrder repeats a start that has failed by Docker's own chance. Docker connects a container's networks in random order, and fails on
// a swarm's worker unless the first network comes first.
func inGoodOrder(client func(...string) lab.Result) func(...string) lab.Result {
	return func(args ...string) (r lab.Result) {
		for range 50 {
			r = client(args...)
			if !strings.Contains(r.Stderr, "could not find a network matching network mode") {
				break
			}
		}
		return r
	}
}
