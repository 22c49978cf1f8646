package netnstests

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// A figure is a talker as the model sees it: a container, a host, a container in another bridge of a host, or the world outside.
type figure struct {
	talker
	host            int
	name, alias     string
	labels          map[string]string
	isHost, outside bool
	place           int
	addr            netip.Addr
	project         string
	service         string     // in its project
	accepts         modelLabel // weave.allow-from
	reaches         modelLabel // weave.allow-out
	born            time.Duration
	remove          func() // of a container
}

// modelGroups are the groups of all random policies, each with the model's idea of its members.
var modelGroups = []struct {
	name, criteria string
	has            func(*figure) bool
}{
	{"guests", "label trust=no", func(f *figure) bool { return f.labels["trust"] == "no" }},
	{"web", "name web-*", func(f *figure) bool { return strings.HasPrefix(f.name, "web-") }},
	{"db", "name data", func(f *figure) bool { return f.alias == "data" }},
	{"hosts", "label weave.host", func(f *figure) bool { return f.isHost }},
	{"second", "peer host2", func(f *figure) bool { return f.host == 1 }},
}

// modelRule is a rule between two of modelGroups; -1 stands for *, and the numbers after them for modelNets. Without a protocol it is for
// all ports, and otherwise for talkPort.
type modelRule struct {
	allow    bool
	from, to int
	proto    string
}

// modelPolicy is a policy with the times between which some host may have applied it.
type modelPolicy struct {
	rules        []modelRule
	deny         bool // by default
	text         string
	since, until time.Duration
}

// allows reports whether the policy and the labels let a flow begin. serving says that it goes to talkPort.
func (p *modelPolicy) allows(from, to *figure, proto string, serving bool) bool {
	addr, label, peer := to.addr, to.accepts, from
	if to.isWorld() {
		addr, label = worldAddr(from.place), from.reaches
		peer = &figure{addr: addr}
	}
	if from.isWorld() { // as to a published port
		return true
	}
	if !label.allows(to.project, peer, proto, serving) {
		return false
	}
	for _, r := range p.rules {
		var toward bool
		if r.to >= len(modelGroups) {
			toward = netip.MustParsePrefix(modelNets[r.to-len(modelGroups)]).Contains(addr)
		} else {
			toward = !to.isWorld() && (r.to < 0 || modelGroups[r.to].has(to))
		}
		if toward && (r.from < 0 || modelGroups[r.from].has(from)) && (r.proto == "" || r.proto == proto && serving) {
			return r.allow
		}
	}
	return !p.deny || to.isWorld()
}

// randomPolicy returns a few rules. They may follow many that match nothing, which take the kernel time to load.
func randomPolicy(rng *rand.Rand) *modelPolicy {
	p := &modelPolicy{deny: rng.IntN(3) == 0}
	for _, g := range modelGroups {
		p.text += fmt.Sprintf("group %s %s\n", g.name, g.criteria)
	}
	for range 200 * rng.IntN(2) {
		p.text += fmt.Sprintf("deny 192.0.2.%d -> * tcp %d\n", rng.IntN(256), 1000+rng.IntN(9000))
	}
	verb := map[bool]string{true: "allow", false: "deny"}
	side := func(group int) string {
		if group < 0 {
			return "*"
		}
		if group >= len(modelGroups) {
			return modelNets[group-len(modelGroups)]
		}
		return modelGroups[group].name
	}
	for range 2 + rng.IntN(5) {
		r := modelRule{p.deny == (rng.IntN(5) > 0), rng.IntN(len(modelGroups)+1) - 1, rng.IntN(len(modelGroups)+1) - 1, []string{"", "tcp", "udp"}[rng.IntN(3)]}
		if rng.IntN(3) == 0 {
			r.allow = rng.IntN(3) == 0
			r.to = len(modelGroups) + rng.IntN(len(modelNets))
		}
		p.text += fmt.Sprintf("%s %s -> %s", verb[r.allow], side(r.from), side(r.to))
		if r.proto != "" {
			p.text += fmt.Sprint(" ", r.proto, " ", talkPort)
		}
		p.rules, p.text = append(p.rules, r), p.text+"\n"
	}
	p.text += "default " + verb[!p.deny] + "\n"
	return p
}

// modelHost is a daemon of root or of a user.
type modelHost struct {
	weave  func(args ...string) lab.Result
	policy func(text string) lab.Result
	runDir string
	// create starts a process in a network namespace of its own.
	create func() (ns *lab.NS, pid int, stop io.Closer)

	exposed bool
	self    *figure // nil without root
}

// A model knows what every talker is and which policies were set when, and judges each packet that arrives.
type model struct {
	t      *testing.T
	rng    *rand.Rand
	began  time.Time
	hosts  []*modelHost
	places [4]*figure // by address; a container's successor gets the same
	world  *figure

	mu       sync.Mutex
	figures  []*figure
	policies []*modelPolicy
	latest   map[sighting]time.Duration // when the last packet of each kind was sent; the keys have no times
	wrong    map[sighting]string        // describes the last packet of each kind that should not have arrived
	packets  int
}

func placeAddr(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 9, 0, byte(10 + i)}) }
func hostAddr(i int) netip.Addr  { return netip.AddrFrom4([4]byte{10, 9, 0, byte(1 + i)}) }

// enter starts a figure's traffic to all containers and hosts, and for a container also to the world.
func (m *model) enter(f *figure, ns *lab.NS, own netip.Addr) {
	f.addr = own
	targets := []netip.Addr{hostAddr(0), hostAddr(1), placeAddr(0), placeAddr(1), placeAddr(2), placeAddr(3)}
	if f.labels != nil {
		targets = append(targets, worldAddr(f.place))
	}
	m.start(f, ns, slices.DeleteFunc(targets, func(a netip.Addr) bool { return a == own }))
}

// start numbers a figure, and starts its traffic.
func (m *model) start(f *figure, ns *lab.NS, targets []netip.Addr) {
	m.mu.Lock()
	f.number, f.ns, f.began, f.see, f.born = len(m.figures), ns, m.began, m.see, time.Since(m.began)
	m.figures = append(m.figures, f)
	m.mu.Unlock()
	f.talk(m.t, targets)
}

// see judges a packet by every policy that may have applied while it was under way.
func (m *model) see(s sighting) {
	m.mu.Lock()
	defer m.mu.Unlock()
	kind := sighting{proto: s.proto, from: s.from, to: s.to, reply: s.reply}
	m.packets, m.latest[kind] = m.packets+1, max(m.latest[kind], s.sent)
	from, to := m.figures[s.from], m.figures[s.to]
	client, server := from, to
	if s.reply {
		client, server = to, from
	}
	allowed := func(p *modelPolicy) bool {
		// Nothing tells a late reply from the first datagram of a flow in the other direction.
		return p.since <= s.at && s.sent <= p.until &&
			(p.allows(client, server, s.proto, true) || s.reply && s.proto == "udp" && p.allows(server, client, s.proto, false))
	}
	if s.reply && server.isWorld() { // only what a container sends to the outside is filtered
		return
	}
	if !client.outside && slices.ContainsFunc(m.policies, allowed) {
		return
	}
	describe := func(f *figure) string {
		return fmt.Sprintf("%v, %v old,", f, (s.sent - f.born).Round(time.Millisecond))
	}
	last := m.policies[len(m.policies)-1]
	m.wrong[kind] = fmt.Sprintf("%s, reply %v, from %s to %s passes %v after the start of policy %d, which has %+v and denies by default: %v",
		s.proto, s.reply, describe(from), describe(to), (s.sent - last.since).Round(time.Millisecond), len(m.policies)-1, last.rules, last.deny)
}

// awaitAllowed waits until everything that the policy allows has passed again, in both directions.
func (m *model) awaitAllowed() {
	m.t.Helper()
	present, now := append(slices.Clone(m.places[:]), m.world), time.Since(m.began)
	for _, h := range m.hosts {
		if h.exposed && h.self != nil {
			present = append(present, h.self)
		}
	}
	eventually(m.t, settle, func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		p := m.policies[len(m.policies)-1]
		for _, a := range present {
			for _, b := range present {
				for _, proto := range []string{"tcp", "udp"} {
					there, back := sighting{proto: proto, from: a.number, to: b.number}, sighting{proto: proto, from: b.number, to: a.number, reply: true}
					linked := a != b && !(a.isWorld() && b.isHost) && !(a.isHost && b.isWorld())
					// A container's first rules for the outside may take a reply to an older UDP client for the start of a flow.
					doubtful := a.isWorld() && b.reaches == nil && proto == "udp"
					if linked && !doubtful && p.allows(a, b, proto, true) && min(m.latest[there], m.latest[back]) < now+talkEcho {
						return fmt.Errorf("%s from %v to %v does not pass under %+v, denying by default: %v", proto, a, b, p.rules, p.deny)
					}
				}
			}
		}
		return nil
	})
}

// apply makes p the policy by a command, which returns when all hosts have confirmed it.
func (m *model) apply(p modelPolicy, command func() lab.Result) {
	m.t.Helper()
	m.mu.Lock()
	was := m.policies[len(m.policies)-1]
	p.since, p.until = time.Since(m.began), math.MaxInt64
	m.policies = append(m.policies, &p)
	m.mu.Unlock()
	if r := command(); r.RC != 0 || strings.Contains(r.Stderr, "confirmed") {
		m.t.Fatal(r)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	was.until = time.Since(m.began)
}

// hook does what an engine's hook does when a container starts or has stopped.
func (h *modelHost) hook(f *figure, pid int, status string) error {
	request, _ := json.Marshal(map[string]any{
		"State":  map[string]any{"id": fmt.Sprintf("%064x", f.number+1), "pid": pid, "status": status, "annotations": map[string]string{"io.podman.annotations.autoremove": "TRUE"}},
		"Config": json.RawMessage(`{"linux":{"namespaces":[{"type":"network"}]}}`), "Engine": "podman", "Name": f.name, "Labels": f.labels,
	})
	answer, err := clientOf(filepath.Join(h.runDir, "weave-api.sock")).Post("http://weave/hook", "application/json", bytes.NewReader(request))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); answer.StatusCode != http.StatusOK {
		return fmt.Errorf("the hook of %s, %s: %s", f.name, status, text)
	}
	return nil
}

// replace starts random containers in some places, all at once. They send before they have an interface. Their way to the world opens when
// the hook returns, which is when an engine runs the program.
func (m *model) replace(places ...int) {
	m.t.Helper()
	var starts []func() error
	for _, i := range places {
		if old := m.places[i]; old != nil {
			old.remove()
		}
		f := &figure{place: i, host: m.rng.IntN(2), alias: []string{"data", "other"}[m.rng.IntN(2)]}
		f.name = fmt.Sprint([]string{"web-", "job-"}[m.rng.IntN(2)], len(m.figures))
		f.labels = map[string]string{"weave.cidr": placeAddr(i).String() + "/24", "weave.name": f.alias, "trust": []string{"no", "yes"}[m.rng.IntN(2)]}
		for n := range 70 * m.rng.IntN(2) {
			f.labels[fmt.Sprint("proxy.http.routers.", n)] = "true"
		}
		f.drawLabels(m.rng)
		h := m.hosts[f.host]
		ns, pid, process := h.create()
		m.enter(f, ns, placeAddr(i))
		m.link(f)
		f.remove = func() {
			f.end()
			must(m.t, m.unlink(f), process.Close(), h.hook(f, 0, "stopped"))
		}
		m.places[i] = f
		starts = append(starts, func() error {
			if err := h.hook(f, pid, "creating"); err != nil {
				return err
			}
			return ns.AddAddr(worldLink, publishedAddr(i).String()+"/30")
		})
	}
	failures := make(chan error)
	for _, start := range starts {
		go func() { failures <- start() }()
	}
	for range starts {
		must(m.t, <-failures)
	}
}

// step makes one random change.
func (m *model) step() {
	m.t.Helper()
	number := m.rng.IntN(len(m.hosts))
	h := m.hosts[number]
	switch n, last := m.rng.IntN(11), m.policies[len(m.policies)-1]; {
	case n < 4 || last.text == "" && n%2 == 0:
		p := randomPolicy(m.rng)
		m.apply(*p, func() lab.Result { return h.policy(p.text) })
	case n == 4:
		m.apply(modelPolicy{}, func() lab.Result { return h.weave("policy", "clear") })
	case n < 7:
		h.exposed = !h.exposed
		good(m.t, h.weave(map[bool]string{true: "expose", false: "hide"}[h.exposed], hostAddr(number).String()+"/24"))
	default:
		m.replace(m.rng.Perm(len(m.places))[:1+m.rng.IntN(3)]...)
	}
}

// addRoot adds the daemon of root on a host, which also has a container in another bridge of Docker.
func (m *model) addRoot(h *lab.Host) {
	create := func() (*lab.NS, int, io.Closer) {
		c, err := h.NewContainer()
		must(m.t, err)
		return c.NS, c.PID, c
	}
	self := &figure{host: len(m.hosts), name: fmt.Sprint("host", h.Index), isHost: true}
	m.enter(self, h.NS, hostAddr(self.host))
	m.hosts = append(m.hosts, &modelHost{weave: h.Weave, policy: h.Policy, runDir: h.RunDir, create: create, self: self})

	const bridge = "docker_gwbridge"
	ns, _, _ := create()
	must(m.t, lab.Bridge(h.NS, bridge, 1500), h.AddAddr(bridge, "172.18.0.1/16"), h.Sysctl("net/ipv4/ip_forward", "1"),
		lab.Veth(h.NS, "vethoutside", ns, "eth0", 1500), lab.Enslave(h.NS, "vethoutside", bridge), ns.AddAddr("eth0", "172.18.0.2/16"))
	good(m.t, ns.Run(m.t.Context(), nil, "", "ip", "route", "add", "10.9.0.0/24", "via", "172.18.0.1"))
	m.enter(&figure{host: self.host, name: "outsider", outside: true}, ns, hostAddr(self.host)) // its own host is open to it
}

// addUser adds the daemon of a user, which filters in user space.
func (m *model) addUser(u *lab.User) {
	m.hosts = append(m.hosts, &modelHost{weave: u.Weave, policy: u.Policy, runDir: u.RunDir(), create: func() (*lab.NS, int, io.Closer) {
		b, err := u.NewBox()
		must(m.t, err)
		return b.NS, b.PID, b
	}})
}

// While policies change, containers are replaced and hosts are exposed, a packet arrives only if the policy and the labels allow it for
// what its ends really are. Everything that is allowed arrives.
func TestPolicyAgreesWithModel(t *testing.T) {
	area.In(t, area.Long)                                         // not in parallel: its hundreds of goroutines would starve those of other tests
	seed, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 if unset
	for i, path := range []string{"kernel path", "flow cache", "user space"} {
		t.Run(path, func(t *testing.T) {
			m := &model{
				t: t, rng: rand.New(rand.NewPCG(seed, uint64(i))), began: time.Now(), policies: []*modelPolicy{{until: math.MaxInt64}},
				latest: map[sighting]time.Duration{}, wrong: map[sighting]string{},
			}
			var l *lab.Lab
			if path == "user space" {
				l = newLab(t, lab.Config{Hosts: 2})
				first := user(t, l.Hosts[0], "--nickname", "host1")
				m.addUser(first)
				m.addUser(user(t, l.Hosts[1], "--nickname", "host2", first.Address()))
				prints(t, "established", first.Weave, "status", "connections")
			} else {
				l = mesh(t, lab.Config{Hosts: 2}, fmt.Sprint("--no-flow-cache=", path != "flow cache"))
				onFast(t, l.Hosts...)
				m.addRoot(l.Hosts[0])
				m.addRoot(l.Hosts[1])
			}
			defer func() {
				m.mu.Lock()
				defer m.mu.Unlock()
				t.Logf("RAPID_SEED=%d: %d packets, %d policies, %d talkers", seed, m.packets, len(m.policies), len(m.figures))
				for _, text := range slices.Sorted(maps.Values(m.wrong)) {
					t.Error(text)
				}
			}()
			m.addWorld(l.Hosts[0])
			m.replace(0, 1, 2, 3)
			for range 30 {
				m.awaitAllowed()
				m.step()
			}
			m.awaitAllowed()
			for _, h := range l.Hosts {
				if path == "flow cache" && !lab.Ordinary() && strings.Contains(h.Log(), "cannot load the flow cache") {
					t.Errorf("host%d has no flow cache", h.Index)
				}
			}
		})
	}
}
