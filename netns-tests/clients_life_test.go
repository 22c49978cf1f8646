package netnstests

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
)

// Any host adds, changes and removes any client.
//
//	client ┄┄ host1 ═══ host2 ═══ host3 (a user's) ┄┄ client
func TestClientCommands(t *testing.T) {
	area.In(t, area.Long, area.Race)
	t.Parallel()
	n := newClientNet(t, "root root user", "--password", "word", "--ipalloc-default-subnet", "10.32.0.0/16")
	busy := n.connect(t, n.gates[0], "busy")
	n.gates[1].shows(t, busy.name, "connected")
	n.bulk(t, busy.name, "web1")
	reported := time.Now().Add(10 * time.Second)
	t.Run("file", n.printsFile)
	t.Run("own key", n.takesPublicKey)
	t.Run("refusals", n.refusesClients)
	t.Run("other subnets", n.keepsToSubnet)
	t.Run("exposed hosts", func(t *testing.T) {
		office, v4, _ := n.openSite(t, n.gates[0])
		for _, g := range n.gates[:2] {
			ip := strings.TrimSpace(g.does(t, "expose"))
			reaches(t, g.NS, office.ip)
			reaches(t, g.NS, v4+"2")
			reaches(t, n.parties["desk"].ns, ip)
		}
	})
	t.Run("remove", func(t *testing.T) {
		n.removes(t, n.gates[0], n.gates[2])
		n.removes(t, n.gates[2], n.gates[1])
	})
	t.Run("disable", n.disables)
	t.Run("expire", n.expires)
	t.Run("counters on other hosts", func(t *testing.T) { // late, so that the subtests above fill the wait
		eventually(t, time.Until(reported)+time.Second, func() error {
			if c := n.gates[1].shows(t, busy.name, "connected"); c.Received < 4<<20 || c.Sent < 4<<20 {
				return fmt.Errorf("after 4 MiB each way: %+v", c)
			}
			return nil
		})
	})
	t.Run("retire", n.retires)
	n.keptNoKey(t)
}

func (n *clientNet) printsFile(t *testing.T) {
	g := n.gates[0]
	c := n.add(t, g, "plain").config
	got := fmt.Sprint(c.Addresses[0].Bits(), c.Addresses[1].Bits(), c.DNS, c.Search, c.MTU, c.Keepalive, len(c.PrivateKey), " "+c.Endpoint)
	if want := "32 128 [10.32.0.0] [weave.local] 1280 25 32 10.99.0.1:6783"; got != want {
		t.Errorf("the file has %q, want %q", got, want)
	}
	subnets := n.add(t, g, "router", "--no-dns").config.AllowedIPs
	for i, p := range subnets {
		if p.Bits() == 0 || slices.ContainsFunc(subnets[:i], p.Overlaps) {
			t.Errorf("with --no-dns, AllowedIPs = %v", subnets)
		}
	}
	if want := append(subnets, netip.PrefixFrom(c.DNS[0], 32)); !slices.Equal(c.AllowedIPs, want) {
		t.Errorf("AllowedIPs = %v, want %v", c.AllowedIPs, want)
	}
	for i, h := range n.gates {
		if other := n.add(t, h, fmt.Sprint("same-peer-", i)).config; !bytes.Equal(other.PublicKey, c.PublicKey) {
			t.Errorf("host%d prints another PublicKey", h.Index)
		}
	}
	g.shows(t, "plain", "offline")
	for i, e := range [][2]string{{"vpn.example", "vpn.example:6783"}, {"vpn.example:443", "vpn.example:443"}, {"fd99::1", "[fd99::1]:6783"}} {
		if c := n.add(t, g, fmt.Sprint("endpoint", i), "--endpoint", e[0]).config; c.Endpoint != e[1] {
			t.Errorf("--endpoint %s gives %s", e[0], c.Endpoint)
		}
	}
	c = n.connect(t, g, "fifteen-letters", "--no-dns", "--no-ipv6").config
	if len(c.DNS)+len(c.Search) > 0 || slices.ContainsFunc(append(c.Addresses, c.AllowedIPs...), func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		t.Errorf("--no-dns --no-ipv6 gives %+v", c)
	}
}

func (n *clientNet) takesPublicKey(t *testing.T) {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	must(t, err)
	public := base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
	g := n.gates[0]
	c := n.install(t, n.add(t, g, "own", "--public-key", public), n.NewDevice)
	if c.config.PrivateKey != nil {
		t.Error("the file has a PrivateKey")
	}
	c.config.PrivateKey = key.Bytes()
	c.tap(t)
	n.talks(t, c.name, n.gates...)
	if got := n.gates[1].shows(t, c.name, "connected").PublicKey; got != public {
		t.Errorf("listed with the key %s, not %s", got, public)
	}
	refused(t, n.Hosts[1], 1, "own", "client", "add", "twin", "--public-key", public)
}

func (n *clientNet) refusesClients(t *testing.T) {
	n.add(t, n.gates[0], "taken", "--route", "192.168.70.0/24")
	g := n.gates[1]
	g.shows(t, "taken", "offline")
	for _, bad := range [][]string{ // what the error mentions, and the arguments
		{"taken", "add", "taken"},
		{"15", "add", "sixteen-letters0"},
		{"my phone", "add", "my phone"},
		{"a.b", "add", "a.b"},
		{"a_b", "add", "a_b"},
		{"téléphone", "add", "téléphone"},
		{"name", "add", ""},
		{"Usage", "add"},
		{"key", "add", "x", "--public-key", "c2hvcnQ="},
		{"key", "add", "x", "--public-key", base64.StdEncoding.EncodeToString(make([]byte, 32))},
		{"soon", "add", "x", "--expires", "soon"},
		{"10.2.1.0/24", "add", "x", "--subnet", "10.2.1.0/24"},
		{"10.32.5.0/24", "add", "x", "--route", "10.32.5.0/24"},
		{"taken", "add", "x", "--route", "192.168.70.128/25"},
		{"nobody", "remove", "nobody"},
		{"nobody", "disable", "nobody"},
		{"nobody", "enable", "nobody"},
	} {
		refused(t, g.Host, 1, bad[0], append([]string{"client"}, bad[1:]...)...)
	}
	g.shows(t, "x", "")

	for _, name := range []string{"first", "second"} {
		n.add(t, g, name, "--subnet", "10.40.0.0/30")
	}
	refused(t, g.Host, 1, "10.40.0.0/30", "client", "add", "third", "--subnet", "10.40.0.0/30")
	g.shows(t, "third", "")
	g.does(t, "client", "remove", "first")
	n.add(t, g, "third", "--subnet", "10.40.0.0/30")
}

// keepsToSubnet checks that the host's sockets do not take a client with --exit to containers that only the host can reach.
func (n *clientNet) keepsToSubnet(t *testing.T) {
	g := n.gates[0]
	inside, ip := n.gates[1].attach(t, "net:10.41.0.0/24")
	n.enter(t, "inside", inside, ip)
	manual, _ := n.gates[1].attach(t, "10.2.1.1/24")
	greets(t, manual, "10.2.1.1:80", "hey.")
	g.does(t, "expose", "net:10.41.0.0/24", "10.2.1.9/24")
	reaches(t, g.NS, ip)
	reaches(t, g.NS, "10.2.1.1")

	member := n.connect(t, g, "member")
	tenant := n.install(t, n.add(t, g, "tenant", "--subnet", "10.41.0.0/24"), n.NewDevice)
	tenant.tap(t)
	n.pass(t, "tenant inside 80", "inside tenant 80")
	findsAt(t, tenant.NS, tenant.config.DNS[0].String(), "tenant.weave.local.", mdns.TypeA, tenant.ip)
	c := n.connect(t, g, "leaver", "--exit")
	n.parties["manual"] = party{manual, "10.2.1.1", "10.2.1.1"}
	n.fail(t, c.name+" inside 80", c.name+" inside udp", c.name+" inside icmp", c.name+" manual 80", c.name+" manual icmp",
		member.name+" tenant 80", c.name+" tenant 80")
}

// removes connects a client to one host and removes it on another.
func (n *clientNet) removes(t *testing.T, g, other *gate) {
	c := n.connect(t, g, "lost")
	n.talks(t, c.name, n.gates...)
	other.shows(t, c.name, "connected")
	other.does(t, "client", "remove", c.name)
	n.loses(t, c, g, time.Second)
	for _, h := range n.gates {
		h.shows(t, c.name, "")
		findsAt(t, n.parties[h.web].ns, h.resolver(t), "lost.weave.local.", mdns.TypeA)
	}
	c.tap(t)
	n.isolated(t, c.name)
}

func (n *clientNet) disables(t *testing.T) {
	g := n.gates[0]
	c := n.connect(t, g, "paused")
	n.gates[1].shows(t, c.name, "connected")
	n.gates[1].does(t, "client", "disable", c.name)
	n.loses(t, c, g, time.Second)
	for _, h := range n.gates {
		h.shows(t, c.name, "disabled")
	}
	c.tapTo(t, n.gates[2])
	n.isolated(t, c.name)
	n.gates[2].does(t, "client", "enable", c.name)
	c.tap(t)
	n.talks(t, c.name, n.gates...)
}

func (n *clientNet) expires(t *testing.T) {
	g := n.gates[2]
	month := n.add(t, g, "month", "--expires", "30d")
	if left := time.Until(g.shows(t, month.name, "offline").Expires); (left - 30*24*time.Hour).Abs() > time.Minute {
		t.Errorf("--expires 30d leaves %v", left)
	}
	c := n.connect(t, g, "visitor", "--expires", "3s")
	end := g.lists(t, c.name, "expiring", func(c listedClient) bool { return !c.Expires.IsZero() }).Expires
	n.loses(t, c, g, time.Until(end)+time.Second)
	for _, h := range n.gates {
		h.shows(t, c.name, "expired")
	}
	c.tapTo(t, n.gates[0])
	n.isolated(t, c.name)
	n.gates[0].does(t, "client", "enable", c.name, "--expires", "never")
	c.tap(t)
	n.talks(t, c.name, n.gates...)
	g.lists(t, c.name, "never expiring", func(c listedClient) bool { return c.State == "connected" && c.Expires.IsZero() })
}

// retires changes the password. A client lasts as long as the password that it was added under.
func (n *clientNet) retires(t *testing.T) {
	g := n.gates[0]
	c := n.connect(t, g, "veteran")
	for _, h := range n.gates {
		h.does(t, "password", "add", "new word")
	}
	acceptedBy(t, g.Host, 3, 3, 3)
	c.tapTo(t, n.gates[1])
	n.talks(t, c.name, n.gates...)
	for _, h := range n.gates {
		if r := h.weave("password", "retire", "word"); r.RC != 0 || !strings.Contains(r.Stderr, "WARNING") || !strings.Contains(r.Stderr, "client") {
			t.Errorf("want a warning about clients: %v", r)
		}
	}
	n.loses(t, c, g, time.Second)
	if got := g.shows(t, c.name, "unusable"); !strings.Contains(got.Fault, "password") {
		t.Errorf("listed as %+v", got)
	}
	n.talks(t, n.connect(t, g, "recruit").name, n.gates...)
}

// keptNoKey checks that no file of any daemon, including its log, has a client's private key.
func (n *clientNet) keptNoKey(t *testing.T) {
	t.Helper()
	files := 0
	must(t, filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == "weave" || filepath.Ext(path) == ".netns" {
			return err
		}
		content, err := os.ReadFile(path)
		files++
		for _, key := range n.keys {
			key = key[3:30] // without the bytes that X25519 clamps, in whole groups of base64
			for _, form := range []string{string(key), base64.StdEncoding.EncodeToString(key), hex.EncodeToString(key)} {
				if bytes.Contains(content, []byte(form)) {
					t.Errorf("%s has a client's private key", path)
				}
			}
		}
		return err
	}))
	if files < 2*len(n.gates) {
		t.Errorf("only %d files were searched", files)
	}
}

// Clients outlive the hosts that added them, and keep their addresses.
//
//	host1 ═══ host2 (removed) ═══ host3 (reset)
func TestClientOutlivesAddingHost(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	n := newClientNet(t, "root root root", "--password", "word", "--ipalloc-range", "10.50.0.0/28")
	g := n.gates[0]
	orphans := []*stock{n.add(t, n.gates[1], "of-removed"), n.add(t, n.gates[2], "of-reset")}
	for _, c := range orphans {
		g.shows(t, c.name, "offline")
	}
	n.gates[2].does(t, "reset")
	must(t, n.Hosts[1].KillAll())
	n.meshed(t, g)
	eventually(t, settle, func() error {
		if r := g.weave("rmpeer", "host2"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	g.does(t, "stop") // what protects the addresses must be on disk
	g.launch(t)

	const free = 14 - 1 - 2 // without web1 and the clients
	for range free {
		if _, ip := g.attach(t); ip == orphans[0].ip || ip == orphans[1].ip {
			t.Fatalf("a container has got %s, the address of a client", ip)
		}
	}
	last, err := g.NewContainer()
	must(t, err)
	refused(t, g.Host, 1, "gave up", "attach", "--wait", "300ms", last.Name)
	for _, c := range orphans {
		n.install(t, c, n.NewDevice).tapTo(t, g)
		n.talks(t, c.name, g)
		findsAt(t, n.parties[g.web].ns, g.resolver(t), c.name+".weave.local.", mdns.TypeA, c.ip)
	}
	g.does(t, "client", "remove", orphans[0].name)
	if ip := attachTo(t, g.Host, last); ip != orphans[0].ip {
		t.Errorf("the last container has got %s, not the removed client's %s", ip, orphans[0].ip)
	}
}
