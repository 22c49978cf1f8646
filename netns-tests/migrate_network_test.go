package netnstests

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// longestPause bounds the pause of a move on a loaded machine. An idle one stays below two seconds.
const longestPause = 20 * time.Second

// A migration is a network that began on Weave Net, with what must stay true of it.
type migration struct {
	*testing.T
	hosts   []*oldHost
	tenants map[string]*tenant // running containers, by name
	exposed []string
	names   map[string]string // the answer to each name
	streams []*echoStream
}

// A tenant is a running container.
type tenant struct {
	*asker
	host   *oldHost
	prefix netip.Prefix
	wiring string // as at its start
}

func (c *tenant) addr() string { return c.prefix.Addr().String() }

// newMigration returns exposed hosts on Weave Net. Each has an upstream name server and has registered an outside name.
func newMigration(t *testing.T, hosts int) *migration {
	t.Helper()
	return newMigrationWith(t, hosts, 0, oldPassword)
}

// newMigrationWith is like newMigration, with Weave Net's password or none. It appends hosts that have joined later and own no addresses.
func newMigrationWith(t *testing.T, hosts, spares int, password string) *migration {
	t.Helper()
	needs(t, "dockerd", "docker", "busybox", "iptables", "nft", "ip", "ss")
	program := standIn(t)
	m := &migration{T: t, tenants: map[string]*tenant{}, names: map[string]string{"www.example.com": "192.0.2.80"}}
	for _, machine := range machines(t, hosts+spares) {
		m.hosts = append(m.hosts, &oldHost{Machine: machine, password: password})
		byDefault(machine.Host)
		serveOutside(t, machine.Host, machine.Host.IP, "192.0.2.80")
		writeOn(t, machine, "/run/resolv.conf", "nameserver "+machine.Host.IP+"\n") // Docker replaces a loopback server with public ones
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("the stand-in's log on host%d:\n%s", machine.Host.Index, machine.Docker("logs", "--tail", "30", "weave").Stderr)
			}
		})
	}
	install := func(h *oldHost) error { return h.install(program, m.hosts[:hosts]) }
	must(t, onAll(m.hosts[:hosts], install))
	for _, h := range m.hosts[:hosts] {
		cidr := h.call(t, "POST", "/ip/weave:expose")
		h.call(t, "POST", "/expose/"+cidr)
		addr, _, _ := strings.Cut(cidr, "/")
		m.exposed = append(m.exposed, addr)
		m.oldName(h, "weave:expose", addr, fmt.Sprint("exposed", h.Host.Index))
		m.oldName(h, "weave:extern", fmt.Sprint("192.0.2.", h.Host.Index), fmt.Sprint("printer", h.Host.Index))
	}
	must(t, onAll(m.hosts[hosts:], install))
	return m
}

// oldName registers a name with Weave Net.
func (m *migration) oldName(h *oldHost, owner, addr, name string) {
	m.Helper()
	h.call(m.T, "PUT", "/name/"+owner+"/"+addr+"?fqdn="+name+".weave.local")
	m.names[name+".weave.local"] = addr
}

// byOldProxy starts a container as Weave Net's proxy does.
func (m *migration) byOldProxy(h *oldHost, name, options string) {
	m.Helper()
	good(m.T, h.Docker(words("run -d --name %s -h %[1]s --domainname weave.local --dns %s --dns-search . -v %s:/w:ro --entrypoint /w/w %s %s sleep 9999",
		name, oldDNS, h.volume, options, lab.ImageName)...))
	m.started(h, name)
}

// withOldDNS starts a container with the options that Weave Net's users give for names, and returns its ID.
func (m *migration) withOldDNS(h *oldHost, name, network string) string {
	m.Helper()
	return good(m.T, h.Docker(words("run -d --name %s -h %[1]s.weave.local --dns %s --dns-search weave.local --net %s %s",
		name, oldDNS, network, lab.ImageName)...))
}

// byPlugin starts a container in one of Docker's networks, whichever daemon serves it.
func (m *migration) byPlugin(h *oldHost, name, network string) {
	m.Helper()
	m.withOldDNS(h, name, network)
	m.started(h, name)
}

// byOldAttach starts a container, attaches it to Weave Net, and gives it the second name NAME-alias.
func (m *migration) byOldAttach(h *oldHost, name string) {
	m.Helper()
	id := m.withOldDNS(h, name, "bridge")
	h.call(m.T, "POST", "/attach/"+id)
	m.oldName(h, id, m.started(h, name).addr(), name+"-alias")
}

// byNewProxy starts a container through weave's proxy.
func (m *migration) byNewProxy(h *oldHost, name string) {
	m.Helper()
	good(m.T, h.Proxied("run", "-d", "--name", name, lab.ImageName))
	m.started(h, name)
}

// started waits until a container runs its command, checks that it has one address that nobody else has, and records it.
func (m *migration) started(h *oldHost, name string) *tenant {
	m.Helper()
	c := &tenant{asker: enter(m.T, engineHost{Machine: h.Machine, engine: "docker"}, name)[0], host: h}
	eventually(m.T, settle, func() (err error) {
		if c.wiring, c.prefix, err = c.look(); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	})
	for other, addr := range m.names {
		if addr == c.addr() && other != name+".weave.local" {
			m.Fatalf("%s got %s, the address of %s", name, addr, other)
		}
	}
	m.tenants[name], m.names[name+".weave.local"] = c, c.addr()
	return c
}

// look describes the container's one interface in the network. It fails unless the container's first process still runs its command.
func (c *tenant) look() (wiring string, prefix netip.Prefix, err error) {
	if command := c.read("/proc/1/comm"); command != "sleep\n" {
		return "", prefix, fmt.Errorf("process %d runs %q", c.pid, command)
	}
	var found []string
	err = c.Do(func() error {
		links, err := net.Interfaces()
		for _, l := range links {
			addrs, _ := l.Addrs() // a failure shows as a missing address
			for _, a := range addrs {
				if p := netip.MustParsePrefix(a.String()); netip.MustParsePrefix("10.32.0.0/12").Contains(p.Addr()) {
					prefix = p
					found = append(found, fmt.Sprintf("%d: %s %s %s", l.Index, l.Name, l.HardwareAddr, a))
				}
			}
		}
		return err
	})
	if err != nil || len(found) != 1 {
		return "", prefix, errors.Join(err, fmt.Errorf("want one address, got %q", found))
	}
	return found[0], prefix, nil
}

// stop stops a container. Its name must then vanish.
func (m *migration) stop(name string) {
	m.Helper()
	c := m.tenants[name]
	must(m.T, c.Close()) // an open namespace would keep its interfaces
	good(m.T, c.host.Docker("stop", "-t", "0", name))
	delete(m.tenants, name)
	m.names[name+".weave.local"] = noSuchName
}

// start starts a stopped container, without the proxy.
func (m *migration) start(h *oldHost, name string) *tenant {
	m.Helper()
	good(m.T, h.Docker("start", name))
	return m.started(h, name)
}

// restart restarts a container, and reports whether it kept its address.
func (m *migration) restart(name string) bool {
	m.Helper()
	was := m.tenants[name]
	m.stop(name)
	return m.start(was.host, name).prefix == was.prefix
}

// holds checks that each container is unchanged, reaches its subnet and resolves all names, and that each stream goes on.
func (m *migration) holds(when string) {
	m.Helper()
	began, last := time.Now(), ""
	for _, name := range slices.Sorted(maps.Keys(m.tenants)) {
		c := m.tenants[name]
		err := lab.Eventually(settle, func() error {
			err := errors.Join(m.reaches(c), m.resolves(c))
			if err != nil {
				last = fmt.Sprintf("; the last failure was in %s: %v", name, err)
			}
			return err
		})
		if err != nil {
			m.Fatalf("%s, in %s: %v", when, name, err)
		}
		if wiring, _, err := c.look(); wiring != c.wiring {
			m.Fatalf("%s, %s has %q (%v), want %q", when, name, wiring, err, c.wiring)
		}
	}
	for _, s := range m.streams {
		if err := s.goesOn(); err != nil {
			m.Fatalf("%s, TCP from %s to %s: %v", when, s.LocalAddr(), s.RemoteAddr(), err)
		}
	}
	m.Logf("%s, all held within %v%s", when, time.Since(began).Round(time.Millisecond), last)
}

func (m *migration) reaches(c *tenant) error {
	var addrs []string
	if c.prefix.Bits() == 12 {
		addrs = slices.Clone(m.exposed)
	}
	for _, other := range m.tenants {
		if other != c && other.prefix.Masked() == c.prefix.Masked() {
			addrs = append(addrs, other.addr())
		}
	}
	for _, addr := range addrs {
		if _, err := c.Ping(addr, 56, 300*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (m *migration) resolves(c *tenant) error {
	for name, want := range m.names {
		// Weave Net repeats a record while the gateway holds a copy of it.
		if got := strings.Join(slices.Compact(strings.Fields(c.ask(forA(name)))), " "); got != want {
			return fmt.Errorf("%s is %q at %v, want %q", name, got, c.servers(), want)
		}
	}
	return nil
}

// pauses calls move while one container pings another, bounds the pause, and checks that all holds afterwards.
func (m *migration) pauses(what, from, to string, move func()) {
	m.Helper()
	gap, err := m.tenants[from].Gap(m.tenants[to].addr(), 200*time.Millisecond, settle, func() error { move(); return nil })
	if err != nil || gap > longestPause {
		m.Fatalf("when %s, ping from %s to %s paused for %v: %v", what, from, to, gap, err)
	}
	m.Logf("when %s, ping from %s to %s paused for %v", what, from, to, gap.Round(time.Millisecond))
	m.holds("after " + what)
}

// An echoStream is a TCP connection that keeps carrying blocks of many segments in both directions.
type echoStream struct {
	net.Conn
	blocks atomic.Int64
	ended  chan error
}

// stream opens a connection between two containers that lasts until the test ends. They must not restart.
func (m *migration) stream(from, to string) {
	m.Helper()
	l := listens(m.T, m.tenants[to].NS, m.tenants[to].addr()+":0")
	lab.Serve(l, func(c net.Conn) { _, _ = io.Copy(c, c) })
	c, err := m.tenants[from].Dial(l.Addr().String(), settle)
	must(m.T, err)
	m.Cleanup(func() { c.Close() })
	s := &echoStream{Conn: c, ended: make(chan error, 1)}
	go func() { s.ended <- s.run() }()
	m.streams = append(m.streams, s)
}

func (s *echoStream) run() error {
	sent, got := make([]byte, 64<<10), make([]byte, 64<<10)
	for tick := time.Tick(100 * time.Millisecond); ; <-tick {
		_, _ = rand.Read(sent)
		if _, err := s.Write(sent); err != nil {
			return err
		}
		if _, err := io.ReadFull(s, got); err != nil {
			return err
		}
		if !bytes.Equal(got, sent) {
			return errors.New("other bytes came back")
		}
		s.blocks.Add(1)
	}
}

// goesOn waits until a whole new block has come back.
func (s *echoStream) goesOn() error {
	want := s.blocks.Load() + 2
	err := lab.Eventually(settle, func() error {
		if n := s.blocks.Load(); n < want && len(s.ended) == 0 {
			return fmt.Errorf("stalled after %d blocks", n)
		}
		return nil
	})
	if len(s.ended) > 0 {
		return <-s.ended
	}
	return err
}
