package netnstests

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// reportsProblem waits until a host's problems contain a text, or with "" until it has none.
func reportsProblem(t *testing.T, h *lab.Host, text string) {
	t.Helper()
	eventually(t, settle, func() error {
		r := h.Weave("report", "-f", "{{range .Problems}}{{.Text}}\n{{end}}")
		if r.RC != 0 || !strings.Contains(r.Stdout, text) || text == "" && strings.TrimSpace(r.Stdout) != "" {
			return fmt.Errorf("want the problem %q: %v", text, r)
		}
		return nil
	})
}

// A route that overlaps the range refuses only the first launch. Later it is a problem for as long as it lasts.
func TestOverlapAfterFirstLaunch(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1, Plain: true}).Hosts[0]
	route := func(verb, to string) { t.Helper(); system(t, h.NS, "ip", "route", verb, to, "dev", "eth0") }
	route("add", "10.0.0.0/8")
	refused(t, h, 1, "Default --ipalloc-range 10.32.0.0/12 overlaps", "launch")
	route("del", "10.0.0.0/8")
	launch(t, h)
	one, _ := attached(t, h)
	two, ip := attached(t, h)
	greets(t, two.NS, ":80", "hey.")
	reportsProblem(t, h, "")

	for to, problem := range map[string]string{
		"10.42.42.0/24": "this host also uses 10.42.42.0/24 for a route through eth0",
		"10.0.0.0/8":    "is within 10.0.0.0/8, which this host uses for a route through eth0",
	} {
		route("add", to)
		reportsProblem(t, h, problem)
		if r := h.Weave("check"); r.RC != 1 || !strings.Contains(r.Stdout, problem) {
			t.Errorf("check does not repeat the problem: %v", r)
		}
		for _, options := range [][]string{{"launch"}, {"launch", "--resume"}} {
			run(t, h, "stop")
			if r := h.Weave(options...); r.RC != 0 || !strings.Contains(r.Stderr, "overlaps this host's route to "+to) {
				t.Fatal(r)
			}
			reportsProblem(t, h, problem)
			greeted(t, one.NS, ip+":80", "hey.")
		}
		route("del", to)
		reportsProblem(t, h, "")
	}

	// A chosen range may be a part of a larger network. The default does not replace it by accident.
	route("add", "10.0.0.0/8")
	run(t, h, "stop")
	if r := h.Weave("launch", "--ipalloc-range", "10.32.0.0/12"); r.RC != 0 {
		t.Fatal(r)
	}
	route("add", "10.42.42.0/24")
	reportsProblem(t, h, "10.42.42.0/24")
	route("del", "10.42.42.0/24")
	reportsProblem(t, h, "")
	if r := h.Weave("check"); !strings.Contains(r.Stdout, "10.32.0.0/12 was chosen") {
		t.Errorf("check does not accept the chosen range: %v", r)
	}
	run(t, h, "stop")
	refused(t, h, 1, "Default --ipalloc-range 10.32.0.0/12 overlaps", "launch")
}

// The first launch warns of addresses in the range that the host reaches by its default route.
func TestFirstLaunchNoticesNeededAddresses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2, Plain: true})
	h := l.Hosts[0]
	router := l.Hosts[1]
	system(t, router.NS, "sh", "-ec", "ip addr add 10.40.0.1/32 dev eth0; ip addr add 10.40.0.9/32 dev eth0")
	system(t, h.NS, "ip", "route", "replace", "default", "via", "10.40.0.1", "dev", "eth0", "onlink")
	greets(t, router.NS, "10.40.0.9:2049", "hey.")
	_, open, err := greeting(h.NS, "10.40.0.9:2049")
	must(t, err)
	defer open.Close()
	checked(t, h, 0, nil, "warning addresses: the range 10.32.0.0/12 contains addresses that this host uses: 10.40.0.1 (a gateway)")

	resolv := filepath.Join(t.TempDir(), "resolv.conf")
	must(t, os.WriteFile(resolv, []byte("nameserver 10.40.0.2\nnameserver 10.99.0.2\n"), 0o644))
	options := []string{"launch", "--resolv-conf", resolv, "10.40.0.3"}
	const want = "10.40.0.1 (a gateway), 10.40.0.2 (a name server), 10.40.0.3 (the peer 10.40.0.3), 10.40.0.9 (a TCP connection). "
	if r := h.Weave(options...); r.RC != 0 || !strings.Contains(r.Stderr, want) {
		t.Error(r)
	}
	run(t, h, "stop")
	if r := h.Weave(options...); r.RC != 0 || strings.Contains(r.Stderr, "this host uses") {
		t.Error(r)
	}
}

// A firewall that weave cannot change is a problem while it drops the packets between containers.
func TestFirewallThatDropsIsProblem(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "iptables-legacy")
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	must(t, h.Sysctl("net/bridge/bridge-nf-call-iptables", "1"))
	system(t, h.NS, "iptables-legacy", "-P", "FORWARD", "DROP")
	launch(t, h)
	good(t, h.Policy("default deny\n"))
	reportsProblem(t, h, "iptables-legacy -I FORWARD -i weave -j ACCEPT")
	checked(t, h, 1, nil, "problem firewall: packets between containers in 10.32.0.0/12 do not cross the bridge", "warning daemon: this host's firewall drops")
	system(t, h.NS, "iptables-legacy", "-I", "FORWARD", "-i", "weave", "-j", "ACCEPT")
	reportsProblem(t, h, "")
	checked(t, h, 0, nil, "ok firewall: packets between containers cross the bridge")

	run(t, h, "policy", "clear")
	system(t, h.NS, "iptables-legacy", "-R", "FORWARD", "1", "-s", "10.32.0.0/12", "-d", "10.32.0.0/12", "-j", "ACCEPT")
	checked(t, h, 0, nil, "ok firewall: packets between containers cross the bridge")
	if links := system(t, h.NS, "ip", "-o", "link"); strings.Contains(links, "-try") {
		t.Errorf("the check has left\n%s", links)
	}
}

// Containers reach each other beside firewalld with its defaults, and the host stays as closed to them as it was.
func TestFirewalldDefaults(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox", "firewalld", "dbus-daemon")
	m := machines(t, 1)[0]
	h := firewalled{Machine: m, engine: "docker"}
	const start = "firewalld --log-target console >/run/firewalld.log 2>&1; timeout 60 sh -c 'until firewall-cmd -q --state; do :; done'"
	const stop = "pid=$(cat /run/firewalld.pid); kill $pid; while [ -e /proc/$pid ]; do busybox usleep 20000; done"
	h.sh(t, "mkdir -p /run/etc /run/dbus; cp -a /etc/firewalld /run/etc; mount --bind /run/etc/firewalld /etc/firewalld; dbus-daemon --system; "+start)
	defer h.sh(t, stop)
	must(t, m.StartDocker("--ip6tables=false"))
	must(t, m.Import("docker", lab.ImageName, idles))
	must(t, m.Host.Sysctl("net/bridge/bridge-nf-call-iptables", "1"), m.Host.Sysctl("net/bridge/bridge-nf-call-ip6tables", "1"))
	good(t, m.Weave("launch"))
	for _, name := range []string{"client", "server"} {
		good(t, h.Run(words("docker run -d --name %s --network weave %s", name, lab.ImageName)...))
	}
	ends := enter(t, h.engineHost, "client", "server")
	client := ends[0].NS
	greets(t, ends[1].NS, ":80", "hey.")
	nameServer := good(t, m.Weave("report", "-f", "{{.DNS.Address}}"))
	works := func() {
		t.Helper()
		for _, kind := range []uint16{mdns.TypeA, mdns.TypeAAAA} {
			eventually(t, settle, func() error {
				reply, err := query(client, "udp", strings.TrimSuffix(nameServer, ":53"), "server.weave.local.", kind)
				if err != nil || len(addresses(reply)) != 1 {
					return fmt.Errorf("%v: %v", reply, err)
				}
				_, c, err := greeting(client, net.JoinHostPort(addresses(reply)[0], "80"))
				if err == nil {
					c.Close()
				}
				return err
			})
		}
		eventually(t, settle, func() error {
			if r := h.problems(); strings.TrimSpace(r.Stdout) != "[]" {
				return fmt.Errorf("%v", r)
			}
			return nil
		})
	}
	works()
	if said := good(t, m.Weave("check")); !strings.Contains(said, "ok       firewall: packets between containers cross") {
		t.Error(said)
	}
	for _, script := range []string{"firewall-cmd --reload", stop + "; " + start} {
		h.sh(t, script)
		works()
	}

	own := good(t, m.Weave("expose"))
	greets(t, m.Host.NS, ":8080", "own.")
	greeted(t, m.Host.NS, address(t, m, "server")+":80", "hey.")
	if _, _, err := greeting(client, own+":8080"); err == nil {
		t.Error("a container reaches a port that firewalld's zone does not open")
	}
	good(t, m.Weave("hide"))
	works()

	// The administrator's zone stays, even if it forwards nothing.
	h.sh(t, "firewall-cmd --zone=drop --remove-forward; firewall-cmd --zone=drop --change-interface=weave")
	eventually(t, settle, func() error {
		if r := h.problems(); !strings.Contains(r.Stdout, "--zone=trusted --change-interface=weave") {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	h.sh(t, "firewall-cmd --reload")
	works()
	h.sh(t, "docker rm -f client server")
	good(t, m.Weave("reset"))
	h.sh(t, "! firewall-cmd --get-zone-of-interface=weave")
}

// weave check says ok only for the name servers that answer.
func TestCheckNames(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "nft")
	l := newLab(t, lab.Config{Hosts: 2})
	h := l.Hosts[0]
	other := l.Hosts[1]
	serveCode(t, other.NS, other.IP, mdns.RcodeSuccess)
	serveCode(t, h.NS, "127.0.0.53", mdns.RcodeRefused)
	launch(t, h, "--dns-upstream", other.IP, "--dns-upstream", "127.0.0.53", "--dns-upstream", "127.0.0.54")
	checked(t, h, 0, nil, "ok DNS: other names are forwarded to 10.99.0.2", "ok DNS: weave's name server answers",
		"warning the name server 127.0.0.53 answers REFUSED, and the name server 127.0.0.54 does not answer")
	nft(t, h, "table inet f { chain c { type filter hook output priority -300; udp dport 53 drop; }; }")
	checked(t, h, 1, nil, "problem DNS: weave's name server at", "warning the name server 10.99.0.2 does not answer")
}

// weave check warns of a connected host whose UDP or kernel path is blocked.
func TestCheckConnectedHost(t *testing.T) {
	area.In(t, area.Long, area.Kernel)
	t.Parallel()
	needs(t, "nft")
	cases := []struct {
		name, drop, want string
		options          []string
	}{
		{"UDP", "udp dport 6783", "connected: frames go by TCP", nil},
		{"VXLAN", "udp dport 6784", "allow UDP 6784 on both hosts", nil},
		{"ESP", "meta l4proto esp", "allow ESP", []string{"--password", "a long password"}},
	}
	if !area.Selected(area.Kernel) { // only that kernel is sure to have IPsec
		cases = cases[:2]
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, lab.Config{Hosts: 2})
			h := l.Hosts[0]
			other := l.Hosts[1]
			nft(t, other, "table inet f { chain c { type filter hook input priority 0; "+c.drop+" drop; }; }")
			launch(t, other, c.options...)
			launch(t, h, append(c.options, other.IP)...)
			eventually(t, settle, func() error {
				r := h.Weave("check", other.IP)
				for line := range strings.Lines(r.Stdout) {
					if strings.HasPrefix(line, "warning  "+other.IP) && strings.Contains(line, c.want) {
						return nil
					}
				}
				return fmt.Errorf("%v", r)
			})
		})
	}
}

// weave check warns if the host's nft cannot read its own listing of weave's tables.
func TestCheckSavedRules(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "nft")
	h := mesh(t, lab.Config{Hosts: 1}).Hosts[0]
	attached(t, h)
	good(t, h.Policy("allow * -> * tcp 80\ndefault deny\n"))
	if said := run(t, h, "check"); strings.Contains(said, "saved rules") {
		t.Error(said)
	}
	nft, err := exec.LookPath("nft")
	must(t, err)
	dir := t.TempDir()
	escaping := fmt.Sprintf("#!/bin/sh\n[ \"$1\" != --file ] || exec %[1]s \"$@\"\n%[1]s \"$@\" | sed 's/\"unsaved\" #\"/\"unsaved\"/'\n", nft)
	must(t, os.WriteFile(filepath.Join(dir, "nft"), []byte(escaping), 0o755))
	r := h.WeaveEnv([]string{"PATH=" + dir + ":" + os.Getenv("PATH")}, "check")
	if r.RC != 0 || !strings.Contains(r.Stdout, "warning  saved rules: nft cannot read") {
		t.Error(r)
	}
}
