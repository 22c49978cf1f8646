package netnstests

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/netns-tests/lab"
)

// An absence takes a host away, and returns the function that brings it back.
type absence func(*testing.T, *lab.Host) (back func())

func linkCut(t *testing.T, h *lab.Host) func() {
	must(t, h.Cut(true))
	return func() {
		prints(t, "reaches no lasting host", h.Weave, "status")
		must(t, h.Cut(false))
	}
}

func daemonKilled(t *testing.T, h *lab.Host) func() {
	must(t, h.KillAll())
	return func() { good(t, h.Weave("launch", "--resume")) }
}

// machineSuspended leaves the daemon with its sessions and its view of the network.
func machineSuspended(t *testing.T, h *lab.Host) func() {
	resume, err := h.Stall()
	must(t, err, h.Cut(true))
	return func() {
		must(t, h.Cut(false))
		resume()
	}
}

// An ephemeral host returns after others have got its addresses. They notice nothing, and it keeps what is still free.
func TestEphemeralHostReturns(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, away := range map[string]absence{"cut": linkCut, "killed": daemonKilled, "suspended": machineSuspended} {
		for _, path := range []string{"fastdp", "sleeve"} {
			t.Run(name+","+path, func(t *testing.T) {
				t.Parallel()
				returnsAfter(t, away, path)
			})
		}
	}
}

func returnsAfter(t *testing.T, away absence, path string) {
	l := newLab(t, lab.Config{Hosts: 3})
	server := l.Hosts[0]
	other := l.Hosts[1]
	runner := l.Hosts[2]
	option := fmt.Sprint("--no-fastdp=", path == "sleeve")
	launch(t, server, option)
	run(t, server, "prime")
	m := &meeting{dir: t.TempDir(), ours: map[string]*lodger{}}
	m.create(t, server, "shop", "10.9.1.0/24")
	launch(t, other, option, "--ephemeral", server.IP)
	launch(t, runner, option, "--ephemeral", "--ephemeral-timeout=2s", server.IP)
	for _, h := range l.Hosts {
		eventually(t, comeBack, func() error { return overlays(h, path, 2) })
	}
	client := m.start(t, server, "client", "", "")
	resolver := nameServer(t, server)
	buyer := m.start(t, server, "buyer", "shop", "")
	web := attachNamed(t, runner, "web")
	lucky := attachNamed(t, runner, "lucky")
	cart := m.start(t, runner, "cart", "shop", "")
	exposed := good(t, runner.Weave("expose"))
	exposedInShop := good(t, runner.Weave("expose", "--network=shop"))
	_, scripted := plugin(t, runner, http.MethodPost, "/ip/script", nil, nil)
	scripted, _, _ = strings.Cut(scripted, "/")
	run(t, runner, "dns-add", scripted, "-h", "script.weave.local")
	pings(t, client.Container, web.addr, soon)
	pings(t, buyer.Container, cart.addr, soon)
	findsAt(t, client.NS, resolver, "web.weave.local.", mdns.TypeA, web.addr)
	before, _ := look(t, lucky.NS, "ethwe")

	back := away(t, runner)
	heir := inherits(t, other, "heir", "", web.addr)
	shopHeir := inherits(t, server, "shop-heir", "shop", cart.addr)
	inherits(t, server, "host-heir", "", exposed)
	inherits(t, server, "host-shop-heir", "shop", exposedInShop)
	inherits(t, server, "script-heir", "", scripted)
	pings(t, client.Container, heir.addr, soon)
	pings(t, buyer.Container, shopHeir.addr, soon)
	const marker = "from a revoked address"
	var sniffers []*lab.Sniffer
	for _, c := range []*lodger{client, heir, shopHeir} {
		s, err := c.Sniff("eth0", marker)
		must(t, err)
		sniffers = append(sniffers, s)
	}
	stop := wait.Alongside(t.Context(), func(ctx context.Context) {
		wait.Until(ctx, 10*time.Millisecond, func() bool {
			_ = sendAs(web.NS, web.addr, "10.47.255.255:9", marker) // these fail once the address is gone
			_ = sendAs(cart.NS, cart.addr, "10.9.1.255:9", marker)
			_ = sendAs(runner.NS, exposed, "10.47.255.255:9", marker)
			_ = sendAs(runner.NS, exposedInShop, "10.9.1.255:9", marker)
			answer, err := query(client.NS, "udp", resolver, "web.weave.local.", mdns.TypeA)
			if err == nil && slices.Contains(addresses(answer), web.addr) {
				t.Errorf("the name leads to the new holder: %v", answer)
			}
			return t.Failed()
		})
	})
	defer stop()

	back()
	pings(t, client.Container, lucky.addr, settle)
	pings(t, heir.Container, lucky.addr, settle)
	pings(t, client.Container, prints(t, `^[\d.]+$`, server.Weave, "dns-lookup", "web"), soon)
	for _, addr := range []string{web.addr, cart.addr, exposed, exposedInShop} {
		noneMentions(t, []*lab.Host{runner}, " "+addr+"/", "ps")
	}
	pingsFrom(t, runner.NS, client.addr, soon)
	pingsFrom(t, runner.NS, buyer.addr, settle) // after a lost request, the host joins a network again only later
	findsAt(t, client.NS, resolver, "script.weave.local.", mdns.TypeA)
	if _, held := plugin(t, runner, http.MethodGet, "/ip/script", nil, nil); strings.Contains(held, scripted) {
		t.Errorf("the script still holds %s", held)
	}
	if after, _ := look(t, lucky.NS, "ethwe"); after.Index != before.Index {
		t.Errorf("an interface with a free address was replaced: %v, then %v", before, after)
	}
	prints(t, "cart is cut off from the network shop, because "+cart.addr+" went to .*restart", runner.Weave, "status")
	leaves(t, runner, cart.Name, "eth0")
	pings(t, m.start(t, runner, "cart", "shop", "").Container, shopHeir.addr, soon)
	noneMentions(t, []*lab.Host{runner}, "cut off", "status")
	for i, s := range sniffers {
		if seen := s.Stop(); seen.Marked > 0 {
			t.Errorf("container %d got %d frames of a revoked address, such as %x", i, seen.Marked, seen.Sample)
		}
	}
}

// An ephemeral host returns while the daemon of its lender is down, and a container there has its address.
func TestEphemeralHostReturnsWithoutLender(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 3}).Hosts
	lender := h[0]
	deputy := h[1]
	runner := h[2]
	launch(t, lender)
	run(t, lender, "prime")
	launch(t, runner, "--ephemeral", "--ephemeral-timeout=2s", lender.IP, deputy.IP)
	web := attachNamed(t, runner, "web")
	back := daemonKilled(t, runner)
	inherits(t, lender, "heir", "", web.addr)
	launch(t, deputy, lender.IP)
	client := attachNamed(t, deputy, "client")
	must(t, lender.KillAll())
	back()
	moved := prints(t, `^[\d.]+$`, deputy.Weave, "dns-lookup", "web")
	if moved == web.addr {
		t.Fatalf("web and heir both have %s", moved)
	}
	pings(t, client.Container, moved, settle)
	prints(t, web.addr+" may have gone to a container on host1", runner.Weave, "log")
}

// attachNamed attaches a container with an allocated address.
func attachNamed(t *testing.T, h *lab.Host, name string) *lodger {
	t.Helper()
	c, err := h.NewContainer()
	must(t, err)
	return &lodger{Container: c, addr: good(t, h.Weave("attach", "--name="+name, c.Name))}
}

// inherits starts a container with an address as soon as that is free.
func inherits(t *testing.T, h *lab.Host, name, network, addr string) *lodger {
	t.Helper()
	c, err := h.NewContainer()
	must(t, err)
	request := map[string]any{
		"Container": c.Name, "Interface": "eth0", "Namespace": c.Path(), "Name": name, "Network": network,
		"Addresses": []string{addr}, "Wait": settle,
	}
	eventually(t, settle, func() error {
		if code, text := plugin(t, h, http.MethodPost, "/endpoint", request, nil); code != http.StatusOK {
			return fmt.Errorf("%s does not get %s: %s", name, addr, text)
		}
		return nil
	})
	return &lodger{Container: c, addr: addr}
}

// Ephemeral hosts keep talking, also after a restart, while one server is down and while both are.
func TestEphemeralHostsOutlastServers(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 4}).Hosts
	launch(t, h[0])
	run(t, h[0], "prime")
	launch(t, h[1], h[0].IP)
	launch(t, h[3], "--ephemeral", h[0].IP)
	launch(t, h[2], "--ephemeral", h[0].IP, h[3].IP) // it remembers no other ephemeral host than its target
	web := attachNamed(t, h[2], "web")
	db := attachNamed(t, h[3], "db")
	bad(t, h[2].Weave("client", "add", "phone"), "add the client on a lasting host")
	onFast(t, h...)
	for i, server := range h[:2] {
		gap, err := web.Gap(db.addr, 200*time.Millisecond, settle, func() error {
			run(t, server, "stop")
			good(t, h[2].Weave("restart"))
			name := fmt.Sprint("alias", i)
			run(t, h[2], "dns-add", web.addr, "-h", name+".weave.local")
			prints(t, onlyText(web.addr), h[3].Weave, "dns-lookup", name)
			return nil
		})
		if err != nil || gap > time.Second {
			t.Errorf("without %d servers, traffic pauses for %v: %v", i+1, gap, err)
		}
	}
	prints(t, "reaches no lasting host", h[2].Weave, "status")
	good(t, h[0].Weave("launch", "--resume"))
	pings(t, attachNamed(t, h[0], "late").Container, web.addr, settle)
	noneMentions(t, h[2:], "lasting host", "status")
}

// A host with containers and a ring of its own joins as an ephemeral one. Its free addresses become loans.
func TestEphemeralHostWithPastJoins(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 2}).Hosts
	launch(t, h[0])
	launch(t, h[1])
	db := attachNamed(t, h[0], "db")
	twin := attachNamed(t, h[1], "twin")
	web := attachNamed(t, h[1], "web")
	sameAddress(t, twin.addr, db.addr)
	invitation := strings.Fields(good(t, h[0].Weave("invite")))[3]
	good(t, h[1].Weave("join", "--force", "--ephemeral", "--ephemeral-timeout=2s", invitation))
	pings(t, twin.Container, db.addr, soon)
	pings(t, db.Container, web.addr, soon)
	moved := prints(t, `^[\d.]+$`, h[0].Weave, "dns-lookup", "twin")
	if next := attachNamed(t, h[0], "next").addr; moved == db.addr || next == web.addr || next == moved {
		t.Errorf("db has %s, twin %s, web %s and next %s", db.addr, moved, web.addr, next)
	}
	must(t, h[1].KillAll())
	inherits(t, h[0], "heir", "", web.addr)
}

// Docker's containers lose the addresses that others have got, and the remedy in the status brings them back.
func TestDockerOnReturningHost(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	ms := machines(t, 2)
	server := ms[0]
	runner := ms[1]
	for _, m := range ms {
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, idles))
	}
	good(t, server.Weave("launch"))
	good(t, server.Docker(words("network create -d weavemesh --subnet 10.9.1.0/24 shop")...))
	good(t, runner.Weave("launch", "--ephemeral", "--ephemeral-timeout=2s", server.Host.IP))
	succeeds(t, runner.Docker, "network", "inspect", "shop")
	networks := map[string]string{"cart": "shop", "tool": "weave"}
	had := map[string]string{}
	for name, network := range networks {
		good(t, runner.Docker("run", "-d", "--name", name, "--net", network, lab.ImageName))
		had[name] = address(t, runner, name)
	}
	good(t, runner.Docker("run", "-d", "--name", "web", lab.ImageName))
	had["web"] = good(t, runner.Weave("attach", "web"))
	good(t, runner.Weave("stop"))
	for name, addr := range had {
		good(t, server.Docker("create", "--name", name+"-heir", "--net", cmp.Or(networks[name], "weave"), "--ip", addr, lab.ImageName))
		succeeds(t, server.Docker, "start", name+"-heir")
	}
	good(t, runner.Weave("launch", "--resume"))
	for name := range networks {
		prints(t, name+" is cut off .* went to .*'docker restart "+name+"'", runner.Weave, "status")
		good(t, runner.Docker("restart", "-t0", name))
	}
	for name, addr := range had {
		succeeds(t, runner.Docker, "exec", name, "sh", "-c", "! ip addr | grep -F ' "+addr+"/' && ping -c1 -w2 "+addr)
	}
	prints(t, onlyText(address(t, runner, "web")), server.Weave, "dns-lookup", "web")
	prints(t, "^$", runner.Weave, "report", "-f", "{{range .Problems}}{{.Text}}{{end}}")
}
