package netnstests

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"weave.example/weave/netns-tests/lab"
)

// weaveNetworks describes weave's networks in TestEngineNames.
var weaveNetworks = map[string]struct {
	subnet, flags string
	member        string // a container of the far host that is in this network only
	bridge        string // the twins' network
}{
	"weave": {"10.32.0.0/12", "", "web", "plain"},
	"front": {"10.9.16.0/20", "", "shop", "plain"},
	"back":  {"10.9.32.0/20", "", "till", "spare"},
	"safe":  {"10.9.48.0/20", "--internal", "vault", "closed"},
}

// What the outside servers answer. A ping to these addresses ends at once.
const (
	ordinaryAnswer = "127.0.1.1"
	loopbackAnswer = "127.0.1.2"
	chosenAnswer   = "127.0.1.3" // the server of --dns
)

const appSubnet = "172.29.0.0/24"

// farHost holds the containers whose names the rows ask for.
type farHost struct {
	ip      string
	members map[string]string              // the address of each network's member
	answers map[string]map[question]string // by network
}

// replicaName returns the name that a container of the site shares with the far host's members.
func replicaName(site *lab.Machine) string { return fmt.Sprint("api", site.Host.Index) }

// startFarHost creates weave's networks and registers names in them in every documented way.
func startFarHost(t *testing.T, m *lab.Machine, sites []*lab.Machine) *farHost {
	h := engineHost{Machine: m, engine: "docker"}
	must(t, m.StartDocker())
	h.importImage(t)
	good(t, h.launch())
	far := &farHost{ip: m.Host.IP, members: map[string]string{}, answers: map[string]map[question]string{}}
	aliases := "--network-alias db"
	for _, site := range sites {
		aliases += " --network-alias " + replicaName(site)
	}
	start := func(name, flags string) *asker {
		good(t, h.client(words("run -d --name %s %s %s", name, flags, lab.ImageName)...))
		return enter(t, h, name)[0]
	}
	for name, n := range weaveNetworks {
		if name != "weave" {
			good(t, h.client(words("network create -d weavemesh --subnet %s %s %s", n.subnet, n.flags, name)...))
		}
		addr := start(n.member, fmt.Sprintf("--network %s --hostname %s-host %s", name, n.member, aliases)).addressIn(t, n.subnet)
		far.members[name] = addr
		far.answers[name] = map[question]string{
			forA(n.member):                          addr,
			forA(n.member).byTCP():                  addr,
			forA(n.member + ".weave.local"):         addr,
			forA(n.member + ".weave.local").byTCP(): addr,
			forA(n.member + "." + name):             addr,
			forA("nearest." + n.member):             addr,
			forA(n.member + "-host"):                addr,
			forPTR(addr):                            n.member + "." + name + ".",
		}
		if name == "weave" {
			far.answers[name][forPTR(addr)] = n.member + ".weave.local."
		}
	}
	named := func(network, name, addr string) {
		far.answers[network][forA(name)] = addr
		far.answers[network][forA(name+".weave.local")] = addr
		far.answers[network][forPTR(addr)] = name + ".weave.local."
	}
	for _, network := range []string{"weave", "front"} {
		n := weaveNetworks[network]
		one, two := n.member+"-one", n.member+"-two"
		addr := start(one, "--network "+network).addressIn(t, n.subnet)
		succeeds(t, h.weave, "dns-add", one, "-h", one+"-added.weave.local")
		named(network, one+"-added", addr)

		addr = start(two, "--network "+network).addressIn(t, n.subnet)
		succeeds(t, h.weave, "dns-add", addr, two, "-h", two+"-added.weave.local")
		named(network, two+"-added", addr)

		good(t, h.weave("dns-add", n.member, "--service", "http/tcp/80"))
		full := n.member + ".weave.local"
		far.answers[network][forA("_http._tcp."+full).as(mdns.TypeSRV)] = "0 1 80 " + full + "."

		good(t, h.weave("dns-add", n.member, "-h", "former.weave.local"))
		good(t, h.weave("dns-remove", n.member, "-h", "former.weave.local"))
		far.answers[network][forA("former.weave.local")] = noSuchName
	}
	start("quiet", "--network none")
	addr := good(t, h.weave("attach", "--without-dns", "quiet"))
	good(t, h.weave("dns-add", "quiet"))
	named("weave", "quiet", addr)
	good(t, h.weave("dns-add", "192.0.2.7", "-h", "printer.weave.local"))
	named("weave", "printer", "192.0.2.7")
	return far
}

// rowContainer is the container of a row, or a twin.
type rowContainer struct {
	*asker
	nameRow
	name     string
	host     engineHost
	networks []string // those of its engine that it is in now
	twin     *rowContainer
}

// runningSite is a site whose containers run.
type runningSite struct {
	nameSite
	far              *farHost
	ordinary, chosen string // addresses of outside servers
	outside          []*outsideServer
	created          map[string]bool // networks
	subjects, twins  []*rowContainer
	local            *localDB
	replicas         map[string]string // the address of this site's replica in each of weave's networks
}

// localDB is a container in the bridge "app" that weave has not attached. It has the alias db.
type localDB struct{ addr, hostname string }

// startSite starts the site's name servers, engine, daemon and containers.
func startSite(t *testing.T, site nameSite, far *farHost, outside *lab.Host) *runningSite {
	h := site.host
	s := &runningSite{nameSite: site, far: far, created: map[string]bool{"": true, "none": true}, replicas: map[string]string{}}
	t.Cleanup(func() { must(t, h.Crash()) })
	s.startServers(t, outside)
	if h.engine == "docker" || s.has(viaAttach) { // the other sites show that Podman's service is not needed
		h.startEngine(t)
	}
	h.importImage(t)
	s.launch(t)
	switch {
	case s.has(viaCNI):
		s.setUpCNI(t)
	case s.has(viaAll):
		good(t, h.weave("setup-podman", "--all"))
	case h.engine == "podman":
		good(t, h.weave("setup-podman"))
	}
	// A first query can only find what the host knows. This is the far host's last name.
	prints(t, "printer", h.weave, "status", "dns")
	if !s.has(viaCNI) { // whose bridges have no names
		s.startLocals(t)
	}
	for i, r := range s.rows {
		c := &rowContainer{nameRow: r, name: fmt.Sprintf("row%d-%d", h.Host.Index, i), host: h, twin: s.twinOf(t, r)}
		c.host.proxied = r.way == viaProxy
		s.start(t, c)
		s.subjects = append(s.subjects, c)
	}
	s.enter(t, slices.Concat(s.subjects, s.twins))
	return s
}

// startServers starts the outside servers and makes one of them the host's. A loopback resolver is set up like systemd-resolved.
func (s *runningSite) startServers(t *testing.T, outside *lab.Host) {
	m := s.host.Machine
	s.ordinary, s.chosen = fmt.Sprint("10.99.0.", 100+m.Host.Index), fmt.Sprint("10.99.0.", 150+m.Host.Index)
	must(t, outside.AddAddr("eth0", s.ordinary+"/24"), outside.AddAddr("eth0", s.chosen+"/24"))
	s.outside = []*outsideServer{serveOutsideWithTCP(t, outside, s.ordinary, ordinaryAnswer), serveOutsideWithTCP(t, outside, s.chosen, chosenAnswer)}
	for _, addr := range []string{s.ordinary, s.chosen} {
		l := listens(t, outside.NS, addr+":80")
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				conn.Close()
			}
		}()
	}
	good(t, m.Run("ip", "route", "add", "default", "via", outside.IP))
	conf := func(server string) string { return "nameserver " + server + "\nsearch " + lanDomain + "\n" }
	if !s.loopback {
		writeOn(t, m, "/etc/resolv.conf", conf(s.ordinary))
		return
	}
	s.outside = append(s.outside, serveOutsideWithTCP(t, m.Host, "127.0.0.53", loopbackAnswer))
	writeOn(t, m, "/etc/resolv.conf", conf("127.0.0.53"))
	writeOn(t, m, "/run/systemd/resolve/resolv.conf", conf(s.ordinary))
}

func (s *runningSite) launch(t *testing.T) {
	t.Helper()
	good(t, s.host.launch("--no-restart", s.far.ip))
}

// kill kills the daemon and waits until its process is gone, and its keeper holds no query back. A child that it was just starting has copies
// of its files, and the kernel drops waiting queries when a table goes.
func (s *runningSite) kill(t *testing.T) {
	t.Helper()
	run := "/run"
	if s.host.user {
		run = lab.MachineUserRun
	}
	pid := listenerOf(t, s.host.Path(run+"/weave/weave-api.sock"))
	must(t, kill(pid))
	eventually(t, soon, func() error {
		if unix.Kill(pid, 0) == nil {
			return fmt.Errorf("process %d still exists", pid)
		}
		return nil
	})
	eventually(t, keeperTime+queryLimit, func() error {
		if _, err := os.Stat(s.host.Path(run + "/weave/taps.sock")); err == nil {
			return errors.New("the keeper still waits for the next daemon")
		}
		return nil
	})
}

// setUpCNI switches Podman to CNI. The exposed host is the gateway of the network "weave".
func (s *runningSite) setUpCNI(t *testing.T) {
	bin := t.TempDir()
	must(t, linkPlugins(bin))
	good(t, s.host.weave("setup-cni", "--bin-dir", bin))
	good(t, s.host.weave("expose"))
	writeOn(t, s.host.Machine, "/etc/containers/containers.conf.d/cni.conf", fmt.Sprintf("[network]\nnetwork_backend = \"cni\"\ncni_plugin_dirs = [%q]\n", bin))
	s.created["weave"] = true
}

// need makes sure that the site's engine has a network.
func (s *runningSite) need(t *testing.T, network string) {
	t.Helper()
	if s.created[network] {
		return
	}
	s.created[network] = true
	n, weaves := weaveNetworks[network]
	switch {
	case !weaves:
		flags := map[string]string{"app": "--subnet " + appSubnet, "closed": "--internal"}
		good(t, s.host.client(words("network create %s %s", flags[network], network)...))
	case s.host.engine == "docker":
		succeeds(t, s.host.client, "network", "inspect", network)
	default:
		good(t, s.host.client(words("network create -d weave %s %s", n.flags, network)...))
	}
}

// startLocals starts two services of a project in the bridge "app": db, which stays out of weave, and a replica, which joins it.
func (s *runningSite) startLocals(t *testing.T) {
	h, api := s.host, replicaName(s.host.Machine)
	s.need(t, "app")
	id := good(t, h.client(words("run -d --name local --network app --network-alias db --label weave=false %s", lab.ImageName)...))
	good(t, h.client(words("run -d --name %s-1 --network app --network-alias %[1]s --label weave=true --label weave.name=%[1]s %s", api, lab.ImageName)...))
	both := enter(t, h, "local", api+"-1")
	s.local = &localDB{addr: both[0].addressIn(t, appSubnet), hostname: id[:12]}
	s.replicas["weave"] = both[1].addressIn(t, weaveNetworks["weave"].subnet)
	if slices.ContainsFunc(s.rows, func(r nameRow) bool { return r.network == "front" || r.connect == "front" }) {
		s.need(t, "front")
		good(t, h.client("network", "connect", "--alias", api, "front", api+"-1"))
		s.replicas["front"] = both[1].addressIn(t, weaveNetworks["front"].subnet)
	}
}

// twinOf returns the twin of a row, and starts it if it does not run yet. A row without a network has none.
func (s *runningSite) twinOf(t *testing.T, r nameRow) *rowContainer {
	if r.network == "none" {
		return nil
	}
	bridges := func(list string) string {
		networks := strings.Fields(list)
		for i, name := range networks {
			if n, ok := weaveNetworks[name]; ok {
				networks[i] = n.bridge
			}
		}
		return strings.Join(networks, " ")
	}
	r = nameRow{network: bridges(r.network), dns: r.dns, connect: bridges(r.connect), disconnect: bridges(r.disconnect)}
	if i := slices.IndexFunc(s.twins, func(c *rowContainer) bool { return c.nameRow == r }); i >= 0 {
		return s.twins[i]
	}
	c := &rowContainer{nameRow: r, name: fmt.Sprint("twin", len(s.twins)), host: s.host}
	s.start(t, c)
	s.twins = append(s.twins, c)
	return c
}

// firstFile receives the results of a container's first queries. /dev is empty after every start.
const firstFile = "/dev/first"

func (s *runningSite) start(t *testing.T, c *rowContainer) {
	t.Helper()
	s.need(t, c.network)
	c.networks = []string{c.network}
	args := words("run -d --name %s %s", c.name, opt("--network=", c.network))
	if c.dns {
		args = append(args, "--dns", s.chosen)
	}
	if c.network == "app" && s.host.engine == "docker" {
		args = append(args, "--link", "local:linked")
	}
	switch {
	case c.way == viaLabel, c.way == viaProxy && c.network != "":
		args = append(args, "--label", "weave=true")
	case s.has(viaAll) && c.way != viaAll:
		args = append(args, "--label", "weave=false")
	}
	script := "exec sleep 1000000"
	if names := c.firstNames(); names != nil {
		script = fmt.Sprintf("%s | cat >%s.new; mv %[2]s.new %[2]s; %s", lookUpScript(names...), firstFile, script)
	}
	good(t, c.host.client(append(args, lab.ImageName, "sh", "-c", script)...))
	if c.way == viaAttach {
		succeeds(t, s.host.weave, "attach", c.name)
	}
}

// enter opens containers that have just started.
func (s *runningSite) enter(t *testing.T, containers []*rowContainer) {
	var names []string
	for _, c := range containers {
		names = append(names, c.name)
	}
	for i, a := range enter(t, s.host, names...) {
		containers[i].asker = a
	}
}

// move runs "network connect" or "network disconnect" for the listed networks of every row and twin. It reports whether there were any.
func (s *runningSite) move(t *testing.T, verb string, list func(nameRow) string) (moved bool) {
	for _, c := range slices.Concat(s.subjects, s.twins) {
		for network := range strings.FieldsSeq(list(c.nameRow)) {
			s.need(t, network)
			good(t, c.host.client("network", verb, network, c.name))
			if moved = true; verb == "connect" {
				c.networks = append(c.networks, network)
			} else {
				c.networks = slices.DeleteFunc(c.networks, func(n string) bool { return n == network })
			}
		}
	}
	return moved
}
