package guest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/netns-tests/lab"
)

// station is a container or a client. It echoes TCP at the ports 80 and 81.
type station struct {
	*lab.NS
	name  string
	addrs []string // IPv4 and IPv6
}

func newStation(t *testing.T, n *lab.NS, name string, addrs ...string) station {
	t.Helper()
	for _, port := range []string{":80", ":81"} {
		echo, err := n.EchoTCP(port)
		must(t, err)
		t.Cleanup(func() { echo.Close() })
	}
	return station{n, name, addrs}
}

// try makes one connection. service is a TCP port or "icmp".
func (s station) try(addr, service string, limit time.Duration) error {
	if service == "icmp" {
		_, err := s.Ping(addr, 1200, limit)
		return err
	}
	return s.AskTCP(net.JoinHostPort(addr, service), []byte(strings.Repeat("weave", 2000)), limit)
}

// reaches waits until the services of another station answer in both families.
func (s station) reaches(t *testing.T, to station, services ...string) {
	t.Helper()
	for _, addr := range to.addrs {
		for _, service := range services {
			if err := lab.Eventually(timeout, func() error { return s.try(addr, service, 2*time.Second) }); err != nil {
				t.Fatalf("%s does not reach %s: %v", s.name, to.name, err)
			}
		}
	}
}

// misses checks that a service of another station answers in neither family.
func (s station) misses(t *testing.T, to station, service string) {
	t.Helper()
	for _, addr := range to.addrs {
		if s.try(addr, service, time.Second) == nil {
			t.Errorf("%s reaches %s at %s by %s", s.name, to.name, addr, service)
		}
	}
}

// talks checks ping and TCP both ways.
func (s station) talks(t *testing.T, others ...station) {
	t.Helper()
	for _, other := range others {
		s.reaches(t, other, "icmp", "80")
		other.reaches(t, s, "icmp", "80")
	}
}

// lookup returns the IPv4 and IPv6 address that a server has for a name of the network.
func lookup(t *testing.T, from *lab.NS, network, server, name string) (addrs []string) {
	t.Helper()
	for _, qtype := range []uint16{mdns.TypeA, mdns.TypeAAAA} {
		eventually(t, func() error {
			return from.Do(func() error {
				m, _, err := (&mdns.Client{Net: network}).Exchange(new(mdns.Msg).SetQuestion(name+".weave.local.", qtype), server+":53")
				if err != nil || len(m.Answer) != 1 {
					return fmt.Errorf("%s asks for %s by %s: %v, %v", from.Name, name, network, m, err)
				}
				addrs = append(addrs, mdns.Field(m.Answer[0], 1))
				return nil
			})
		})
	}
	return addrs
}

// resolver returns the name server of a host's containers.
func resolver(t *testing.T, h *lab.Host) string {
	t.Helper()
	return strings.TrimPrefix(strings.Fields(weave(t, h, "dns-args"))[0], "--dns=")
}

// kernelClient is a device behind NAT on which wg-quick gives the printed file to the kernel's WireGuard.
type kernelClient struct {
	station
	device *lab.Device
	config lab.WGConfig
	dir    string // has the file, and lab.QuickTools
}

func newKernelClient(t *testing.T, l *lab.Lab, h *lab.Host, name string, flags ...string) *kernelClient {
	t.Helper()
	file := weave(t, h, append([]string{"client", "add", name}, flags...)...)
	config, err := lab.ParseWGConfig(file)
	must(t, err)
	d, err := l.NewDeviceBehindNAT()
	must(t, err)
	c := &kernelClient{device: d, config: config, dir: t.TempDir()}
	c.station = newStation(t, d.NS, name, config.Addresses[0].Addr().String(), config.Addresses[1].Addr().String())
	must(t, os.WriteFile(c.file(), []byte(file), 0o600), lab.QuickTools(c.dir), os.Remove(filepath.Join(c.dir, "wireguard-go")))
	c.run(t, `wg-quick up "$0" && ip -d link show "$1" | grep -w wireguard`)
	return c
}

func (c *kernelClient) file() string { return filepath.Join(c.dir, c.name+".conf") }

// run runs a script on the device, with the file as $0 and the interface as $1.
func (c *kernelClient) run(t *testing.T, script string) {
	t.Helper()
	if r := c.Run(t.Context(), []string{"PATH=" + c.dir + ":" + os.Getenv("PATH")}, "", "sh", "-c", script, c.file(), c.name); r.RC != 0 || r.Err != nil {
		t.Fatal(r)
	}
}

// loses waits until the client is cut off from the containers.
func (c *kernelClient) loses(t *testing.T, webs ...station) {
	t.Helper()
	must(t, lab.Eventually(soon, func() error {
		if c.try(webs[0].addrs[0], "icmp", time.Second) == nil {
			return errors.New(c.name + " is not cut off")
		}
		return nil
	}))
	for _, web := range webs {
		c.misses(t, web, "icmp")
		web.misses(t, c.station, "80")
	}
}

// listed waits until a host lists a client in a state.
func listed(t *testing.T, h *lab.Host, name, state string) {
	t.Helper()
	type client struct{ Name, State string }
	must(t, seldom(timeout, func() error {
		var all []client
		if r := h.Weave("client", "list", "--json"); json.Unmarshal([]byte(r.Stdout), &all) != nil || !slices.Contains(all, client{name, state}) {
			return fmt.Errorf("host%d does not list %s as %s: %v", h.Index, name, state, r)
		}
		return nil
	}))
}

// The kernel's WireGuard is a client of hosts that use the encrypted kernel path among themselves.
//
//	phone ── NAT ┄┄ 10.99.0.50 ┄┄ host1 ═══ host2 ═══ host3
//	                               web1      web2      web3
func TestClient(t *testing.T) {
	const floating = "10.99.0.50"
	l, webs := threeHosts(t)
	h := l.Hosts
	must(t, h[0].Float(floating))
	phone := newKernelClient(t, l, h[0], "phone", "--endpoint", floating)
	laptop := newKernelClient(t, l, h[0], "laptop", "--endpoint", h[0].IP)
	step := func(name string, f func(*testing.T)) {
		if !t.Run(name, f) {
			t.FailNow()
		}
	}
	step("traffic", func(t *testing.T) {
		phone.talks(t, append(webs, laptop.station)...)
		for _, web := range webs {
			for i := range web.addrs {
				_, up := lab.Transfer(phone.NS, web.NS, net.JoinHostPort(web.addrs[i], "5001"), 1<<20, timeout)
				_, down := lab.Transfer(web.NS, phone.NS, net.JoinHostPort(phone.addrs[i], "5001"), 1<<20, timeout)
				must(t, up, down)
			}
		}
	})
	step("names", func(t *testing.T) {
		conf, err := os.ReadFile(filepath.Join(phone.dir, "resolv.conf"))
		if want := "nameserver 10.32.0.0\nsearch weave.local\n"; err != nil || string(conf) != want {
			t.Errorf("wg-quick gives the resolver %q, want %q: %v", conf, want, err)
		}
		for i, web := range webs {
			for _, network := range []string{"udp", "tcp"} {
				if got := lookup(t, phone.NS, network, "10.32.0.0", web.name); !slices.Equal(got, web.addrs) {
					t.Errorf("%s is %v for the phone, want %v", web.name, got, web.addrs)
				}
			}
			if got := lookup(t, web.NS, "udp", resolver(t, h[i]), "phone"); !slices.Equal(got, phone.addrs) {
				t.Errorf("the phone is %v for %s, want %v", got, web.name, phone.addrs)
			}
		}
	})
	step("roaming", func(t *testing.T) {
		must(t, phone.device.Roam())
		phone.talks(t, webs...)
	})
	step("policy", func(t *testing.T) {
		const text = "group staff client phone\ngroup remote client *\ngroup web name web*\n" +
			"allow staff -> web,remote tcp 80\nallow remote -> web tcp 81\ndefault deny\n"
		if r := h[1].Policy(text); r.RC != 0 {
			t.Fatal(r)
		}
		for i, web := range webs {
			eventually(t, func() error {
				if r := h[i].Weave("policy", "show"); r.Stdout != text {
					return fmt.Errorf("%v", r)
				}
				return nil
			})
			phone.reaches(t, web, "80", "81")
			laptop.reaches(t, web, "81")
			laptop.misses(t, web, "80")
			web.misses(t, phone.station, "80")
		}
		phone.reaches(t, laptop.station, "80")
		laptop.misses(t, phone.station, "80")
		weave(t, h[1], "policy", "clear")
	})
	step("killed host", func(t *testing.T) {
		must(t, h[0].Cut(true), h[0].KillAll(), h[1].Float(floating))
		began := time.Now()
		phone.reaches(t, webs[2], "icmp")
		t.Logf("traffic resumed after %v", time.Since(began))
		phone.talks(t, webs[1:]...)
		laptop.run(t, fmt.Sprintf(`wg-quick down "$0" && sed -i s/%s:/%s:/ "$0" && wg-quick up "$0"`, h[0].IP, h[2].IP))
		laptop.talks(t, webs[1], webs[2], phone.station)
	})
	step("expiry", func(t *testing.T) {
		weave(t, h[1], "client", "enable", "laptop", "--expires", "3s")
		listed(t, h[2], "laptop", "expired")
		laptop.loses(t, webs[1:]...)
		weave(t, h[1], "client", "enable", "laptop", "--expires", "never")
		laptop.talks(t, webs[1:]...)
	})
	step("removal", func(t *testing.T) {
		phone.talks(t, webs[1:]...)
		weave(t, h[2], "client", "remove", "phone")
		phone.loses(t, webs[1:]...)
		laptop.talks(t, webs[1:]...)
	})
}

// threeHosts launches three hosts with a password, and returns a container of each.
func threeHosts(t *testing.T) (*lab.Lab, []station) {
	t.Helper()
	l, err := lab.New(lab.Config{Hosts: 3})
	must(t, err)
	t.Cleanup(func() {
		for _, h := range l.Hosts {
			if log := h.Log(); t.Failed() {
				t.Logf("end of host%d's log:\n%s", h.Index, log[max(0, len(log)-8000):])
			}
		}
		must(t, l.Close())
	})
	for _, h := range l.Hosts {
		weave(t, h, "launch", "--password", "word", "--runtime", "none", "--no-restart", l.Hosts[0].IP, l.Hosts[1].IP, l.Hosts[2].IP)
	}
	var webs []station
	for _, h := range l.Hosts {
		connections(t, h, timeout, "established encrypted   fastdp")
		c, err := h.NewContainer()
		must(t, err)
		name := fmt.Sprint("web", h.Index)
		weave(t, h, "attach", "--name", name, c.Name)
		webs = append(webs, newStation(t, c.NS, name, lookup(t, c.NS, "udp", resolver(t, h), name)...))
	}
	return l, webs
}
