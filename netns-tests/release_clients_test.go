package netnstests

import (
	"bytes"
	"crypto/ecdh"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// clientsPolicy is releasePolicy with the criterion client.
const clientsPolicy = releasePolicy + `group devices client phone,laptop
allow devices -> *
`

// clientKey derives a client's private key from its name, so that no key is recorded.
func clientKey(name string) []byte { return bytes.Repeat([]byte(name), 32)[:32] }

// addClient adds a client with the key of clientKey, and returns its configuration file.
func addClient(t *testing.T, h *lab.Host, name string, flags ...string) string {
	t.Helper()
	key, err := ecdh.X25519().NewPrivateKey(clientKey(name))
	must(t, err)
	public := base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
	return good(t, h.Weave(append([]string{"client", "add", name, "--public-key", public}, flags...)...)) + "\n"
}

// addClients adds a client of each kind to the network of inhabited. The file of the phone must equal the one that the release printed,
// except for the hosts' key, which each network chooses.
func addClients(t *testing.T, l *lab.Lab, release string) {
	t.Helper()
	h1, h2 := l.Hosts[0], l.Hosts[1]
	got, file := addClient(t, h1, "phone"), filepath.Join("testdata/release", release, "phone.conf")
	if *record {
		must(t, os.WriteFile(file, []byte(got), 0o644))
	}
	varies := regexp.MustCompile(`PublicKey = \S+`)
	if want, err := os.ReadFile(file); varies.ReplaceAllString(string(want), "") != varies.ReplaceAllString(got, "") {
		t.Errorf("the client's file is\n%s\nwant\n%s%v", got, want, err)
	}
	addClient(t, h1, "office", "--route", "192.168.7.0/24", "--exit")
	addClient(t, h1, "lost")
	run(t, h1, "client", "disable", "lost")
	addClient(t, h1, "sold")
	run(t, h1, "client", "remove", "sold")
	addClient(t, h2, "guest")
	heardOf(t, h1, "guest")
	good(t, h1.Policy(clientsPolicy))
}

// visit adds a client that expires and connects it, so that the state has a session. Times in a transcript would not be reproducible.
func visit(t *testing.T, l *lab.Lab) {
	t.Helper()
	h := l.Hosts[0]
	reachesFrom(t, l, "laptop", addClient(t, h, "laptop", "--expires", "5200w"), "10.32.0.1")
	(&gate{Host: h}).shows(t, "laptop", "connected")
	run(t, h, "client", "disable", "lost") // makes the daemon write the session, which waits in memory
}

// reachesFrom starts a client with its file on a new device, and waits until it reaches an address.
func reachesFrom(t *testing.T, l *lab.Lab, name, file, ip string) {
	t.Helper()
	config, err := lab.ParseWGConfig(file)
	must(t, err)
	config.PrivateKey = clientKey(name)
	device, err := l.NewDevice()
	must(t, err)
	tunnel, err := device.StartTunnel(config)
	must(t, err)
	t.Cleanup(func() { must(t, tunnel.Close()) })
	eventually(t, settle, func() error {
		if _, err := device.Ping(ip, 56, time.Second); err != nil {
			return fmt.Errorf("%s does not reach %s: %w", name, ip, err)
		}
		return nil
	})
}

// keptClients checks that a host has the clients of addClients and visit from a release's state file. It stops the host's daemon.
func keptClients(t *testing.T, l *lab.Lab, release string) {
	t.Helper()
	h, dir := l.Hosts[0], filepath.Join("testdata/release", release)
	g := &gate{Host: h}
	for name, want := range map[string]string{
		"phone":  "10.32.0.4 routes=[] exit=false disabled=false expires=false",
		"office": "10.32.0.5 routes=[192.168.7.0/24] exit=true disabled=false expires=false",
		"lost":   "10.32.0.6 routes=[] exit=false disabled=true expires=false",
		"laptop": "10.32.0.7 routes=[] exit=false disabled=false expires=true",
		"guest":  "10.44.0.1 routes=[] exit=false disabled=false expires=false",
	} {
		g.lists(t, name, want, func(c listedClient) bool {
			return len(c.Addresses) == 2 && c.Fault == "" && want == fmt.Sprintf("%s routes=%v exit=%t disabled=%t expires=%t",
				c.Addresses[0], c.Routes, c.Exit, c.State == "disabled", !c.Expires.IsZero())
		})
	}
	laptop := g.lists(t, "laptop", "last seen here", func(c listedClient) bool { return c.Host == "one" && c.Endpoint != "" && !c.LastHandshake.IsZero() })
	g.shows(t, "sold", "")
	eventually(t, soon, func() error {
		return keptBy(h, [2]string{"policy show", clientsPolicy}, [2]string{"dns-lookup phone", "10.32.0.4"})
	})

	// The file that the release printed still connects, and a new container has a route to the site.
	c, ip := attached(t, h)
	file, err := os.ReadFile(filepath.Join(dir, "phone.conf"))
	must(t, err)
	reachesFrom(t, l, "phone", string(file), ip)
	if r := c.Run(t.Context(), nil, "", "ip", "route"); !strings.Contains(r.Stdout, "192.168.7.0/24") {
		t.Errorf("a new container has no route to the site: %v", r)
	}

	// No record that the release added is dropped. A removed client's record shows nowhere else, and may go a year after the recording.
	kinds := []string{"/visit", "routed-sites"}
	if time.Since(laptop.LastHandshake) < 364*24*time.Hour {
		kinds = append(kinds, "client/")
	}
	if sinceFourth(release) {
		kinds = append(kinds, "dns/peers", "network/")
	}
	if sinceFifth(release) {
		kinds = append(kinds, "mesh/contact/")
	}
	if sinceSixth(release) {
		kinds = append(kinds, "ipam/role/")
	}
	keptRecords(t, h, filepath.Join(dir, "killed.db"), kinds...)
}

// keptRecords stops a host's daemon. It checks that a recorded state file has keys of each kind, and that the host still has them all.
func keptRecords(t *testing.T, h *lab.Host, file string, kinds ...string) {
	t.Helper()
	run(t, h, "stop")
	recorded, kept := stateKeys(t, file), stateKeys(t, filepath.Join(h.StateDir, "weave.db"))
	for _, kind := range kinds {
		keys := slices.DeleteFunc(slices.Clone(recorded), func(key string) bool { return !strings.Contains(key, kind) })
		if len(keys) == 0 {
			t.Errorf("the recorded state has no key with %q: %q", kind, recorded)
		}
		for _, key := range keys {
			if !slices.Contains(kept, key) {
				t.Errorf("the record %q is gone", key)
			}
		}
	}
}

// stateKeys returns the keys of a state file.
func stateKeys(t *testing.T, path string) (keys []string) {
	t.Helper()
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: soon})
	must(t, err)
	defer db.Close()
	must(t, db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("state")).ForEach(func(key, _ []byte) error {
			keys = append(keys, string(key))
			return nil
		})
	}))
	return keys
}

// Hosts of the previous release and of this one serve each other's clients, and answer each other's surveys and traces.
//
//	web1 ── host1 (now) ═══ host2 (previous) ── web2
func TestFeaturesAcrossReleases(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	n := newClientNet(t, "root "+previousRelease, "--password", "word")
	for i, direction := range []string{"from now", "from previous"} {
		own, other := n.gates[i], n.gates[1-i]
		t.Run("client "+direction, func(t *testing.T) {
			c := n.install(t, n.add(t, own, fmt.Sprint("phone", own.Index)), n.NewDevice)
			c.tapTo(t, other)
			n.talks(t, c.name, n.gates...)
			own.lists(t, c.name, "connected to the other host", func(c listedClient) bool {
				return c.State == "connected" && c.Host == fmt.Sprint("host", other.Index)
			})
			own.does(t, "client", "remove", c.name)
			other.shows(t, c.name, "")
			n.loses(t, c, other, soon)
		})
		t.Run("survey "+direction, func(t *testing.T) {
			eventually(t, soon, func() error {
				h := own.survey(t)[fmt.Sprint("host", other.Index)]
				if h.Silent != "" || len(h.Containers) == 0 || len(h.Links) != 1 || h.Links[0].NickName != fmt.Sprint("host", own.Index) {
					return fmt.Errorf("the other host is listed as %+v, want its containers and its link", h)
				}
				return nil
			})
			if out, ip := own.does(t, "ps", "--all-hosts", other.web), n.parties[other.web].ip; !strings.Contains(out, ip+"/") {
				t.Errorf("ps --all-hosts lacks %s:\n%s", ip, out)
			}
		})
		t.Run("trace "+direction, func(t *testing.T) {
			p := newTracePair(t, own, other)
			for _, g := range n.gates {
				p.typeOn(g)
				p.port = "80"
				p.expect("none", "listener measured")
				p.port = "82"
				p.expect("not-listening")
			}
		})
	}
	t.Run("networks", func(t *testing.T) {
		now, previous := n.gates[0], n.gates[1]
		n.create(t, "front", "10.9.1.0/24")
		n.start(t, previous, "shop", "front")
		c := n.install(t, n.add(t, now, "laptop", "--network", "front"), n.NewDevice)
		c.config.AllowedIPs = append(c.config.AllowedIPs, netip.MustParsePrefix("10.32.0.0/12"), netip.MustParsePrefix("fc00::/7"))
		previous.shows(t, c.name, "offline")
		previous.does(t, "client", "disable", c.name)
		previous.does(t, "client", "enable", c.name, "--expires", "1h")
		now.lists(t, c.name, "enabled, in front", func(l listedClient) bool {
			return !l.Expires.IsZero() && len(l.Networks) == 1 && l.Networks[0].Name == "front"
		})
		c.tapTo(t, previous)
		n.pass(t, "laptop shop 80")
		n.isolated(t, c.name)
		c.tapTo(t, now)
		n.pass(t, "laptop shop 80")
		_, request := previous.request(t, "rival", "front")
		request["Addresses"] = []string{n.seat(t, now, c, "front").ip}
		if code, text := previous.asks(t, http.MethodPost, "/endpoint", request, nil); code == http.StatusOK || !strings.Contains(text, "a WireGuard client has it") {
			t.Errorf("a request for the client's address gets %d %s", code, text)
		}

		c.grant(t, now, "front", "weave")
		now.does(t, "client", "enable", c.name, "--expires", "never") // shows when the other host has the change
		previous.lists(t, c.name, "changed", func(l listedClient) bool { return l.Expires.IsZero() })
		c.tapTo(t, previous)
		n.talks(t, c.name, n.gates...)
		c.grant(t, now, "front")
		eventually(t, soon, func() error {
			if n.try(c.name, previous.web, "icmp", false) == nil {
				return fmt.Errorf("%s still reaches the default network", c.name)
			}
			return nil
		})
		n.pass(t, "laptop shop 80")
	})
}
