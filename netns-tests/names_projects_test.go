package netnstests

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Two projects that each have an api and a cache. They share the networks zone, which has their driver, and yard, which is a bridge.
const (
	shopFile = `
services:
  web: {IMAGE, networks: [default, zone, yard] LINKS}
  api: {IMAGE, networks: {default: {aliases: [mail.example.com, backend]}, zone: {}}}
  mydb: {IMAGE}
  db: {IMAGE}
  cache: {IMAGE, networks: [local, zone]}
networks: {default: {driver: DRIVER}, local: {driver: bridge}, zone: {external: true}, yard: {external: true}}
`
	blogFile = `
services:
  api: {IMAGE, networks: {zone: {aliases: [cache]}, yard: {}}}
networks: {zone: {external: true}, yard: {external: true}}
`
)

// projectSite runs the projects, on two hosts with weave or on one without.
type projectSite struct {
	near, far engineHost
	driver    string
	other     string // a name server that no container has as its own
	outside   *lab.Host
}

// Projects on two hosts get the answers that they get on one host's bridges.
func TestEngineProjectNames(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "docker-compose", "podman", "runc", "busybox", "nft")
	for _, engine := range []string{"docker", "podman"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			woven, twin := startProjects(t, engine)
			t.Run("networks", func(t *testing.T) { compareNetworks(t, woven, twin) })
			t.Run("records", func(t *testing.T) { compareRecords(t, woven, twin, "shop-mydb-1") })
			t.Run("firewall", func(t *testing.T) { compareBehindFirewall(t, woven, twin) })
			for _, s := range []*projectSite{twin, woven} {
				t.Run("cluster with "+s.driver, s.formsCluster)
				t.Run("burst with "+s.driver, s.passesBurst)
				if engine == "docker" {
					t.Run("links with "+s.driver, s.followsLinks)
					t.Run("order with "+s.driver, s.followsOrder)
					t.Run("search with "+s.driver, s.prefersContainers)
				}
			}
			t.Run("equal projects", woven.keepsProjectsApart) // last, because the far host dies
		})
	}
}

func startProjects(t *testing.T, engine string) (woven, twin *projectSite) {
	const own, other = "10.99.0.100", "10.99.0.101"
	ms := machines(t, 4)
	outside := ms[3].Host
	for at, answer := range map[string]string{own: ordinaryAnswer, other: chosenAnswer} {
		must(t, outside.AddAddr("eth0", at+"/24"))
		serveOutsideWithTCP(t, outside, at, answer)
	}
	var hosts []engineHost
	for i, m := range ms[:3] {
		h := engineHost{Machine: m, engine: engine}
		good(t, m.Run("ip", "route", "add", "default", "via", outside.IP))
		writeOn(t, m, "/etc/resolv.conf", "nameserver "+own+"\nsearch "+lanDomain+"\n")
		if i < 2 && engine == "podman" { // before its service, which reads the configuration once
			good(t, h.launch(ms[0].Host.IP))
			good(t, h.weave("setup-podman"))
		}
		if h.startEngine(t); i < 2 && engine == "docker" {
			good(t, h.launch(ms[0].Host.IP))
		}
		h.importImage(t)
		good(t, h.client("network", "create", "--subnet", "172.29.0.0/24", "yard"))
		hosts = append(hosts, h)
	}
	woven, twin = &projectSite{hosts[0], hosts[1], "weavemesh", other, outside}, &projectSite{hosts[2], hosts[2], "bridge", other, outside}
	for _, s := range []*projectSite{woven, twin} {
		good(t, s.near.client("network", "create", "-d", s.driver, "zone"))
		s.up(t, s.near, "shop", shopFile, "web mydb cache")
		s.up(t, s.near, "blog", blogFile, "api")
		if engine == "podman" {
			good(t, s.far.client("network", "create", "--ignore", "-d", s.driver, "zone"))
		} else {
			succeeds(t, s.far.client, "network", "inspect", "zone", "shop_default")
		}
		s.up(t, s.far, "shop", shopFile, "api db cache")
	}
	prints(t, "^10|^172", woven.near.weave, "dns-lookup", "mail.example.com.weave.local")
	return woven, twin
}

func (s *projectSite) up(t *testing.T, h engineHost, project, file, services string) {
	t.Helper()
	good(t, s.compose(t, h, project, file, "up -d --no-deps "+services))
}

// compose runs a command of Compose for a project.
func (s *projectSite) compose(t *testing.T, h engineHost, project, file, command string) lab.Result {
	t.Helper()
	links, socket := `, links: ["mydb:db"]`, "/run/docker.sock"
	if h.engine == "podman" {
		links, socket = "", "/run/podman/podman.sock"
	}
	writeOn(t, h.Machine, "/run/compose.yaml", strings.NewReplacer("IMAGE", "image: "+lab.ImageName, "DRIVER", s.driver, "LINKS", links).Replace(file))
	return h.RunEnv([]string{"DOCKER_HOST=unix://" + socket}, "", words("docker-compose -f /run/compose.yaml -p %s %s", project, command)...)
}

// naming returns a function that replaces the addresses in a result by the names of their containers.
func (s *projectSite) naming(t *testing.T) func(result string) string {
	names := map[string]string{}
	for _, h := range slices.Compact([]engineHost{s.far, s.near}) { // bridges on both may have the same addresses
		inspect := []string{"inspect", "-f", "{{.Name}}{{range .NetworkSettings.Networks}} {{.IPAddress}}{{end}}"}
		for line := range strings.Lines(good(t, h.client(append(inspect, strings.Fields(good(t, h.client("ps", "-q")))...)...))) {
			fields := strings.Fields(line)
			for _, addr := range fields[1:] {
				names[addr] = strings.TrimPrefix(fields[0], "/")
			}
		}
	}
	return func(result string) string {
		var all []string
		for addr := range strings.FieldsSeq(result) {
			if all = append(all, names[addr]); names[addr] == "" {
				return result
			}
		}
		return sortedList(all...)
	}
}

// finds waits until names lead a container of the near host to these containers.
func (s *projectSite) finds(t *testing.T, from string, want map[string]string) {
	t.Helper()
	c, named := enter(t, s.near, from)[0], s.naming(t)
	eventually(t, soon, func() error {
		for name, containers := range want {
			for _, q := range []question{forA(name), forA(name).byTCP()} {
				got := named(c.ask(q))
				if s.driver == "bridge" && s.near.engine == "podman" && strings.Contains(got, containers) { // it lists all networks, in no set order
					continue
				}
				if got != containers {
					return fmt.Errorf("%v in %s with %s: %s, want %s", q, from, s.driver, got, containers)
				}
			}
		}
		return nil
	})
}

func compareNetworks(t *testing.T, woven, twin *projectSite) {
	for _, s := range []*projectSite{twin, woven} {
		s.finds(t, "shop-web-1", map[string]string{"api": "shop-api-1", "blog-api-1": "blog-api-1"})
		s.finds(t, "shop-mydb-1", map[string]string{"api": "shop-api-1", "db": "shop-db-1", "blog-api-1": noSuchName})
	}
	twin.finds(t, "shop-cache-1", map[string]string{"cache": "shop-cache-1"})
	woven.finds(t, "shop-cache-1", map[string]string{"cache": "shop-cache-1 shop-cache-1"}) // with the far host's replica
	woven.finds(t, "shop-web-1", map[string]string{"api.weave.local": "shop-api-1", "api.zone": "shop-api-1"})
	woven.finds(t, "shop-cache-1", map[string]string{"nearest.cache": "shop-cache-1"})
	// Only blog's api is on this host, and it is not in shop's network. The host belongs to neither project.
	woven.finds(t, "shop-web-1", map[string]string{"nearest.api": "shop-api-1", "nearest.api.shop_default": "shop-api-1", "nearest.api.zone": "shop-api-1"})
	onHost := map[string]string{"nearest.api.shop_default": "shop-api-1", "nearest.api.zone": "blog-api-1", "api.zone": "blog-api-1 shop-api-1"}
	for name, want := range onHost {
		if got := woven.naming(t)(good(t, woven.near.weave("dns-lookup", name))); got != want {
			t.Errorf("dns-lookup finds %s under %s, want %s", got, name, want)
		}
	}
	if got := woven.naming(t)(lookedUp(enter(t, woven.near, "shop-web-1")[0].lookUp("api"), "api")); got != "shop-api-1" {
		t.Errorf("the C library finds %s under api", got)
	}
}

// compareRecords compares the answers to every kind of question, by both transports, from the container's own server and from another.
func compareRecords(t *testing.T, woven, twin *projectSite, from string) {
	var questions []question
	for _, name := range []string{"api", "web", "mail.example.com", "_imap._tcp.mail.example.com", "tasks.mail.example.com", "nearest.mail.example.com", outsideName} {
		for kind := range strings.FieldsSeq("A AAAA MX TXT SRV CAA CNAME NS SOA HTTPS ANY") {
			q := forA(name).as(mdns.StringToType[kind])
			questions = append(questions, q, q.byTCP())
		}
	}
	ours, twins := enter(t, woven.near, from)[0], enter(t, twin.near, from)[0]
	ourNames, twinNames := woven.naming(t), twin.naming(t)
	for _, q := range questions {
		for _, servers := range [][2][]string{{ours.servers(), twins.servers()}, {{woven.other}, {twin.other}}} {
			if got, want := ourNames(ours.askAt(servers[0], q)), twinNames(twins.askAt(servers[1], q)); got != want || want == noAnswer {
				t.Fatalf("%v at %v: %s; the twin gets %s", q, servers[0], got, want)
			}
		}
	}
}

// compareBehindFirewall gives a container a firewall that lets it ask name servers, and nothing else.
func compareBehindFirewall(t *testing.T, woven, twin *projectSite) {
	const docker = "ct original ip daddr 127.0.0.11 accept" // its server has another port
	for _, s := range []*projectSite{twin, woven} {
		c := enter(t, s.near, "shop-mydb-1")[0]
		system(t, c.NS, "nft", fmt.Sprintf(`table inet own {
			chain in { type filter hook input priority 0; policy drop; ct state established accept; %s; }
			chain out { type filter hook output priority 0; policy drop; ct state established accept; %[1]s; th dport 53 accept; }
		}`, docker))
	}
	compareRecords(t, woven, twin, "shop-mydb-1")
}

// formsCluster starts three replicas, each of which turns healthy once it sees all.
func (s *projectSite) formsCluster(t *testing.T) {
	const all = "node1 node2 node3"
	hosts := []engineHost{s.near, s.near, s.far}
	interval := map[string]string{"docker": "500ms", "podman": "disable"}[s.near.engine]
	for i, h := range hosts {
		good(t, h.client(append(words("run -d --name node%d --network shop_default --network-alias node --health-interval %s", i+1, interval),
			"--health-cmd", "test -e /formed", lab.ImageName)...))
		defer h.client("kill", fmt.Sprint("node", i+1))
	}
	for i, h := range hosts {
		name, there := fmt.Sprint("node", i+1), *s
		if h == s.far {
			there.near, there.far = s.far, s.near
		}
		there.finds(t, name, map[string]string{"node": all})
		if good(t, h.in(name)("touch", "/formed")); h.engine == "podman" { // it has no timer here
			good(t, h.client("healthcheck", "run", name))
		}
		prints(t, "^healthy$", h.client, "inspect", "-f", "{{.State.Health.Status}}", name)
		if s.driver != "bridge" {
			s.finds(t, "shop-web-1", map[string]string{"node": sortedList(strings.Fields(all)[:i+1]...), "tasks.node": all})
			s.finds(t, "shop-web-1", map[string]string{"nearest.node": sortedList(strings.Fields(all)[:min(i+1, 2)]...)})
		}
	}
}

// passesBurst sends queries faster than the daemon reads them.
func (s *projectSite) passesBurst(t *testing.T) {
	const sockets, each = 40, 50
	var server *net.UDPConn
	must(t, s.outside.Do(func() (err error) {
		server, err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(s.outside.IP), Port: 53})
		return err
	}))
	defer server.Close()
	raw, err := server.SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) { must(t, unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 8<<20)) }))
	c := enter(t, s.near, "shop-web-1")[0]
	send := func(n int) {
		conn, err := c.dial("udp", s.outside.IP, "53")
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		for range n {
			must(t, (&mdns.Conn{Conn: conn}).WriteMsg(new(mdns.Msg).SetQuestion(outsideName+".", mdns.TypeA)))
		}
	}
	receive := func(n int) {
		must(t, server.SetReadDeadline(time.Now().Add(soon)))
		for i := range n {
			if _, err := server.Read(make([]byte, 512)); err != nil {
				t.Fatalf("%d of %d queries have arrived: %v", i, n, err)
			}
		}
	}
	send(1) // resolves the neighbours on the way
	receive(1)
	signal := func(unix.Signal) {}
	if s.driver != "bridge" {
		pid := listenerOf(t, s.near.Path("/run/weave/weave-api.sock"))
		signal = func(sig unix.Signal) { must(t, unix.Kill(pid, sig)) }
	}
	signal(unix.SIGSTOP)
	for range sockets {
		send(each)
	}
	signal(unix.SIGCONT)
	receive(sockets * each)
}

// followsLinks checks that links beat names, from a container's first query on, and that they lead to other hosts.
func (s *projectSite) followsLinks(t *testing.T) {
	s.finds(t, "shop-web-1", map[string]string{"db": "shop-mydb-1", "db.shop_default": "shop-mydb-1"})
	first := good(t, s.near.client(append(words("run --rm --network shop_default --link shop-api-1:db %s sh -c", lab.ImageName), lookUpScript("db"))...))
	if got := s.naming(t)(lookedUp(first, "db")); got != "shop-api-1" {
		t.Errorf("the first query for a link finds %s", got)
	}
}

// followsOrder checks which of Docker's networks is the first. With weave, the order does not matter for a service of the asker's project.
func (s *projectSite) followsOrder(t *testing.T) {
	for _, c := range []struct{ network, create, connect, want string }{
		{"aa", "--internal", "", "shop-api-1"},
		{"ab", "", "", "blog-api-1"},
		{"zz", "", "--gw-priority 1", "blog-api-1"},
	} {
		good(t, s.near.client(words("network create -d %s %s %s", s.driver, c.create, c.network)...))
		good(t, s.near.client(words("network connect --alias api --alias backend --alias in-%s %[1]s blog-api-1", c.network)...))
		good(t, s.near.client(words("network connect %s %s shop-web-1", c.connect, c.network)...))
		want := map[string]string{"in-" + c.network: "blog-api-1", "backend": c.want, "api": c.want}
		if s.driver != "bridge" {
			want["api"] = "shop-api-1"
		}
		s.finds(t, "shop-web-1", want)
		good(t, s.near.client("network", "disconnect", c.network, "shop-web-1"))
	}
}

// prefersContainers checks that a container's short name beats a record in the host's search domain, which keeps its full name.
func (s *projectSite) prefersContainers(t *testing.T) {
	joins, subnet := "--label weave=true", "10.32.0.0/12"
	if s.driver == "bridge" {
		joins, subnet = "--network yard", "172.29.0.0/24"
	}
	good(t, s.far.client(words("run -d --name nas %s %s", joins, lab.ImageName)...))
	good(t, s.near.client(words("run -d --name seeker %s %s", joins, lab.ImageName)...))
	nas, c := enter(t, s.far, "nas")[0].addressIn(t, subnet), enter(t, s.near, "seeker")[0]
	eventually(t, soon, func() error {
		if out := c.lookUp("nas", "nas."+lanDomain); lookedUp(out, "nas") != nas || lookedUp(out, "nas."+lanDomain) != ordinaryAnswer {
			return fmt.Errorf("want %s and %s:\n%s", nas, ordinaryAnswer, out)
		}
		return nil
	})
	good(t, s.near.client("network", "connect", "shop_local", "seeker")) // Docker must still update resolv.conf
	s.finds(t, "seeker", map[string]string{"shop-cache-1": "shop-cache-1"})
}

// equalFile is the file of the projects p and q. Each has one service with data in each kind of network: store in its separate one, queue in
// front, which they share, db in the default network, and cache by a label beside its bridge. app and tool ask for them.
const equalFile = `
services:
  app: {IMAGE, depends_on: [store], networks: {default: {}, front: {aliases: [site]}, weave: {}}}
  tool: {IMAGE, networks: [local], labels: {weave: "true"}}
  store: {IMAGE, networks: [default], volumes: ["store:/data"]}
  queue: {IMAGE, networks: {front: {aliases: [jobs]}}, labels: {weave.single: "true"}}
  db: {IMAGE, networks: [weave], labels: {weave.single: "true"}}
  cache: {IMAGE, networks: [local], labels: {weave: "true"}, volumes: ["cache:/data"]}
volumes: {store: {}, cache: {}}
networks: {default: {driver: DRIVER}, local: {driver: bridge}, front: {external: true}, weave: {external: true}}
`

// A projectRow says which containers the names lead an asker to. The empty string stands for no answer.
type projectRow struct{ from, names, want string }

// Rows for equalFile. The containers in ofFarHost run there, and all others on the near host, whose engine knows them too.
var (
	ofFarHost = []projectRow{
		{"p-app-1", "store store.weave.local store.p_default tasks.store nearest.store", "p-store-1"},
		{"p-app-1", "queue queue.weave.local queue.front tasks.queue nearest.queue", "p-queue-1"},
		{"p-app-1", "db db.weave.local db.weave tasks.db nearest.db", "p-db-1"},
		{"p-app-1", "cache", "p-cache-1"},
		{"p-tool-1", "cache cache.weave.local", "p-cache-1"},
		{"p-tool-1", "db", "p-db-1"},
	}
	ofNearHost = []projectRow{
		{"q-app-1", "store store.weave.local store.front", "q-store-1"},
		{"q-app-1", "queue queue.weave.local queue.front", "q-queue-1"},
		{"q-app-1", "db db.weave.local db.weave", "q-db-1"},
		{"q-tool-1", "cache cache.weave.local", "q-cache-1"},
		{"q-tool-1", "db", "q-db-1"},
		{"p-app-1", "app app.weave.local app.front app.weave tasks.app", "p-app-1"},
		{"p-tool-1", "app", "p-app-1"},
		{"q-tool-1", "app", "q-app-1"},
		{"p-app-1", "site site.front", "p-app-1 q-app-1"},
		{"p-app-1", "q-db-1", "q-db-1"},
		{"p-app-1", "store.front", "q-store-1"}, // p has none there
		{"shop-web-1", "app.front site", "p-app-1 q-app-1"},
		{"shop-web-1", "queue queue.weave.local queue.front jobs db.weave cache.weave", ""},
	}
)

// projectTable asks the questions of rows in the near host's containers, without starting a process.
type projectTable struct {
	askers map[string]*asker
	named  func(result string) string
}

// check returns an error for each name that does not lead to its row's containers.
func (n *projectTable) check(rows ...projectRow) error {
	var errs []error
	for _, row := range rows {
		for name := range strings.FieldsSeq(row.names) {
			if got := n.answer(row.from, name); got != row.want {
				errs = append(errs, fmt.Errorf("%s in %s: %q, want %q", name, row.from, got, row.want))
			}
		}
	}
	return errors.Join(errs...)
}

func (n *projectTable) answer(from, name string) string {
	got := n.askers[from].ask(forA(name))
	if got == noSuchName || got == noRecords {
		return ""
	}
	return n.named(got)
}

// holds waits until all rows hold. A failure does not end the test.
func (n *projectTable) holds(t *testing.T, when string, rows ...projectRow) {
	t.Helper()
	if err := lab.Eventually(soon, func() error { return n.check(rows...) }); err != nil {
		t.Errorf("%s: %v", when, err)
	}
}

// vanish waits until the rows' names give no answer. Until then, the first name of each row may lead only to the row's containers.
func (n *projectTable) vanish(t *testing.T, when string, rows ...projectRow) {
	t.Helper()
	eventually(t, 2*settle, func() (err error) { // the names of a host that is away stay for half a minute
		for _, row := range rows {
			name, _, _ := strings.Cut(row.names, " ")
			switch got := n.answer(row.from, name); got {
			case "":
			case row.want:
				err = fmt.Errorf("%s: %s in %s still leads to %s", when, name, row.from, got)
			default:
				t.Fatalf("%s: %s in %s leads to %s", when, name, row.from, got)
			}
		}
		return err
	})
	for _, row := range rows {
		n.holds(t, when, projectRow{row.from, row.names, ""})
	}
}

// keepsProjectsApart checks the names of two projects with equal services, while p's run, are stopped, and are away with their host.
func (s *projectSite) keepsProjectsApart(t *testing.T) {
	const holders = "p-store-1 p-queue-1 p-db-1 p-cache-1"
	table := s.startEqualProjects(t)
	table.holds(t, "running", slices.Concat(ofFarHost, ofNearHost)...)
	for _, name := range []string{"db", "queue.front"} { // nor does it get shop's db, which is in another network
		if r := s.near.weave("dns-lookup", name); r.Stdout != "" {
			t.Errorf("the host gets an answer for the name of two single services: %v", r)
		}
	}
	bad(t, s.near.weave("dns-lookup", "queue.front"), "write p/queue or q/queue")
	s.traces(t, "shop-web-1 queue.front", "p/queue", "q/queue")
	s.traces(t, "p/app store", "p-store-1")

	r := s.compose(t, s.near, "p", equalFile, "up -d app")
	bad(t, r, "--no-deps")
	bad(t, r, "weave.single=false")
	good(t, s.near.client("rm", "-f", "p-store-1"))

	// No other container gets a single name, by an alias or by dns-add.
	good(t, s.near.client(words("run -d --name spare --network p_default --network-alias store --network-alias p-store-1 %s", lab.ImageName)...))
	prints(t, "spare.* runs without its name", s.near.weave, "status")
	bad(t, s.near.weave("dns-add", "spare", "-h", "store"), "--move")
	bad(t, s.near.weave("dns-add", "p-app-1", "-h", "jobs"), "--move")
	bad(t, s.near.weave("dns-add", "p-tool-1", "-h", "app", "--move"), "no single name")
	if r := s.near.weave("dns-add", "spare", "-h", "stoer", "--move"); r.RC != 0 || !strings.Contains(r.Stderr, "if that is a typo") {
		t.Errorf("the move of a name that nobody had gives no warning: %v", r)
	}
	good(t, s.near.weave("dns-remove", "spare", "-h", "stoer"))
	table.named = s.namingLabelled(t)
	table.holds(t, "beside an alias", ofFarHost[0], projectRow{"p-app-1", "p-store-1", "p-store-1"}, projectRow{"p-app-1", "spare", "spare"})

	good(t, s.far.client(words("kill %s", holders)...))
	table.vanish(t, "stopped", ofFarHost...)
	table.holds(t, "stopped", ofNearHost...)
	if out := s.traces(t, "p/app store", "stopped"); strings.Contains(out, "-> q-store-1") {
		t.Errorf("trace takes the store of q:\n%s", out)
	}

	good(t, s.far.client(words("start %s", holders)...))
	table.named = s.namingLabelled(t)
	table.holds(t, "started again", ofFarHost...)
	must(t, s.far.Host.Cut(true), s.far.Crash())
	table.vanish(t, "away", ofFarHost...)
	table.holds(t, "away", ofNearHost...)

	good(t, s.near.weave("dns-add", "spare", "-h", "store", "--move"))
	table.holds(t, "moved", append(ofNearHost, projectRow{"p-app-1", ofFarHost[0].names, "spare"})...)

	// q's db is removed, as before an upgrade. p's is the only one then, and has been moved to a container that runs.
	good(t, s.near.weave("dns-add", "p-tool-1", "-h", "db", "--move"))
	good(t, s.near.client("kill", "q-db-1"))
	good(t, s.near.client("rm", "-f", "q-db-1"))
	eventually(t, settle, func() error {
		if table.answer("shop-web-1", "db.weave") == "" {
			return errors.New("the name of q's db is not free")
		}
		return nil
	})
	table.holds(t, "removed", projectRow{"q-app-1", "db db.weave.local", ""}, projectRow{"q-tool-1", "db", ""})

	// The engine would answer with the containers of both projects.
	apart := []projectRow{{"p-app-1", "queue queue.front", ""}, {"p-app-1", "app app.front", "p-app-1"}, {"q-app-1", "app APP.front", "q-app-1"}}
	s.keepsApartWhileStalled(t, table, apart...)
	good(t, s.near.weave("stop"))
	table.holds(t, "after a stop", apart...)
	for _, name := range words("app app.weave.local") {
		if got := table.askers["q-app-1"].ask(forA(name).byTCP()); got != noAnswer {
			t.Errorf("after a stop, %s gets %s by TCP", name, got)
		}
	}

	good(t, s.near.weave("launch", "--resume", "--no-restart"))
	table.holds(t, "after a start", apart...)
	pid := s.keepsApartWhileStalled(t, table, apart...)
	must(t, unix.Kill(pid, unix.SIGKILL))
	table.holds(t, "after a crash", apart...)
}

// keepsApartWhileStalled checks some rows while the daemon is stalled, and that outside names resolve. It returns the daemon's process ID.
func (s *projectSite) keepsApartWhileStalled(t *testing.T, table *projectTable, rows ...projectRow) int {
	pid := listenerOf(t, s.near.Path("/run/weave/weave-api.sock"))
	resume, err := lab.StallProcess(pid)
	must(t, err)
	defer resume()
	eventually(t, soon, func() error {
		if table.askers["q-app-1"].ask(forA(outsideName)) == noAnswer {
			return errors.New("no query passes the stalled daemon")
		}
		return nil
	})
	for _, name := range words("app App APP.front") { // holds would try again after a wrong answer
		if got := table.answer("q-app-1", name); got != "q-app-1" && got != noAnswer {
			t.Errorf("while the daemon is stalled, %s leads to %q", name, got)
		}
	}
	table.holds(t, "during a stall", rows...)
	return pid
}

// startEqualProjects starts p and q. The store of q is also in front, which comes before p_default in Docker's order. shop's web joins the
// shared networks as a container of neither project.
func (s *projectSite) startEqualProjects(t *testing.T) *projectTable {
	good(t, s.near.client("network", "create", "-d", s.driver, "front"))
	if s.near.engine == "podman" { // setup-podman leaves that to the user
		good(t, s.near.client("network", "create", "-d", "weave", "weave"))
		good(t, s.far.client("network", "create", "--ignore", "-d", "weave", "weave"))
	}
	s.up(t, s.near, "q", strings.Replace(equalFile, "networks: [default]", "networks: [default, front]", 1), "")
	s.up(t, s.near, "p", equalFile, "app tool")
	s.awaitsOwnService(t)
	if s.far.engine == "podman" {
		good(t, s.far.client("network", "create", "--ignore", "-d", s.driver, "front"))
	} else {
		succeeds(t, s.far.client, "network", "inspect", "front", "p_default")
	}
	s.up(t, s.far, "p", equalFile, "store queue db cache")
	good(t, s.near.client("network", "connect", "front", "shop-web-1"))
	good(t, s.near.client("network", "connect", "weave", "shop-web-1"))

	table := &projectTable{askers: map[string]*asker{}}
	containers := words("p-app-1 p-tool-1 q-app-1 q-tool-1 shop-web-1")
	for i, a := range enter(t, s.near, containers...) {
		table.askers[containers[i]] = a
	}
	table.named = s.namingLabelled(t)
	return table
}

// awaitsOwnService checks the time in which Compose has created p's queue, but has started only its client. q's queue runs in the same network.
func (s *projectSite) awaitsOwnService(t *testing.T) {
	const names = "queue queue.weave.local"
	table := &projectTable{askers: map[string]*asker{"p-app-1": enter(t, s.near, "p-app-1")[0]}, named: s.naming(t)}
	table.holds(t, "without its own", projectRow{"p-app-1", names, "q-queue-1"})
	good(t, s.compose(t, s.near, "p", equalFile, "create queue"))
	table.holds(t, "created", projectRow{"p-app-1", names, ""}, projectRow{"p-app-1", "queue.front q-queue-1", "q-queue-1"})
	s.traces(t, "p/app queue", "p/queue is stopped")
	var restart sync.WaitGroup
	defer restart.Wait()
	restarted := make(chan lab.Result, 1)
	restart.Go(func() { restarted <- s.near.weave("restart") })
	for len(restarted) == 0 {
		if got := table.answer("p-app-1", "queue"); got == "q-queue-1" {
			t.Fatalf("during a restart, queue leads to %s", got)
		}
	}
	good(t, <-restarted)
	if got := table.answer("p-app-1", "queue"); got == "q-queue-1" {
		t.Errorf("after a restart, queue leads to %s", got)
	}
	table.holds(t, "created before the daemon's start", projectRow{"p-app-1", "q-queue-1", "q-queue-1"}, projectRow{"p-app-1", names, ""})
	good(t, s.near.client("rm", "p-queue-1"))
	table.holds(t, "removed before its start", projectRow{"p-app-1", names, "q-queue-1"})
}

// namingLabelled is like naming, and also knows the caches' addresses in weave, which their engines do not.
func (s *projectSite) namingLabelled(t *testing.T) func(result string) string {
	named := s.naming(t)
	caches := map[string]string{address(t, s.far.Machine, "p-cache-1"): "p-cache-1", address(t, s.near.Machine, "q-cache-1"): "q-cache-1"}
	return func(result string) string { return cmp.Or(caches[result], named(result)) }
}

// traces checks that weave trace, given a source and a target, says all of want. It returns the output.
func (s *projectSite) traces(t *testing.T, ends string, want ...string) string {
	t.Helper()
	r := s.near.weave(words("trace %s 80", ends)...)
	out := r.Stdout + r.Stderr
	for _, text := range want {
		if !strings.Contains(out, text) {
			t.Errorf("want %q: %v", text, r)
		}
	}
	return out
}
