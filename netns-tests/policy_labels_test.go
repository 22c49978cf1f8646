package netnstests

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const (
	labelsGuide = "../docs/labels.md"

	// The addresses of the outside host: one that the guide's web may reach, and another.
	payments = "203.0.113.7"
	internet = "198.51.100.7"

	// prober is the command of every container. It serves two ports, and logs each request. Its own requests say who makes them. Those to
	// the outside are its first packets.
	prober = `me=$(hostname); get() { timeout 1 wget -qO- "http://$1/from-$me-to-$2" >/dev/null 2>&1; }; trap exit TERM
		while :; do get ` + payments + `:443 payments:443 & get ` + payments + `:80 payments:80 & get ` + internet + `:443 internet:443 &
			for to in db:80 db:5432 web:80 web:5432; do get $to $to & done; sleep 1; done &
		httpd -f -vv -p 80 & httpd -f -vv -p 5432 & wait`
)

// A labelSite runs the guide's projects, and a guest in both of their networks.
type labelSite struct {
	hosts []engineHost // db and traefik are on the first, the guest on the second, and web on the third, which is a user's

	mu      sync.Mutex
	outside []string // the paths of the outside host's requests
}

// The guide's projects reach just what their labels allow, from their first packet on: beside a policy, without a daemon, and after a reboot.
func TestEngineLabelsPage(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "docker-compose", "podman", "runc", "busybox", "newuidmap", "slirp4netns", "nft")
	s := startLabelSite(t)
	one := s.hosts[0]
	two := s.hosts[1]
	three := s.hosts[2]
	allowed := []string{
		"web-to-db:5432", "web-to-payments:443", "traefik-to-web:80",
		"traefik-to-payments:443", "traefik-to-payments:80", "traefik-to-internet:443",
		"guest-to-payments:443", "guest-to-payments:80", "guest-to-internet:443",
	}
	s.connects(t, allowed, allowed)
	t.Run("explains", s.explains)
	t.Run("refuses", s.refuses)

	// The policy adds to the labels, inside and outside.
	const policy = "group web name web\ngroup guest name guest\nallow guest -> " + payments + " tcp 443\ndeny guest,web -> 0.0.0.0/0 tcp 443,5432\n" +
		"allow * -> *\ndefault deny\n"
	good(t, two.Policy(policy))
	if r := two.weave("policy", "test", "guest", internet, "443"); r.RC != 2 || !strings.Contains(r.Stdout, "line 4") {
		t.Errorf("want a denial by line 4: %v", r)
	}
	prints(t, "is allowed: it is outside", two.weave, "policy", "test", "guest", internet, "80")
	cut := []string{"web-to-db:5432", "web-to-payments:443", "guest-to-internet:443"}
	fewer := slices.DeleteFunc(slices.Clone(allowed), func(c string) bool { return slices.Contains(cut, c) })
	s.connectsOnly(t, fewer)
	good(t, two.weave("policy", "clear"))

	// An audit lifts no label.
	writeOn(t, two.Machine, "/run/audit.policy", policy)
	mentions(t, two.weave("policy", "set", "--audit", "/run/audit.policy"), "an audit lists no connections to addresses outside")
	prints(t, "labels of containers still restrict", one.weave, "policy", "status")
	prints(t, `(?s)shop-web-1 .*, in web\n.*a label allows it`, one.weave, "policy", "test", "edge/traefik", "shop/web", "80")
	s.connects(t, allowed, allowed)
	good(t, two.weave("policy", "clear"))

	guest := enter(t, two, "guest")[0]
	db := address(t, one.Machine, "shop-db-1")
	atDB := blast(t, guest, db)
	atProxy := blast(t, guest, address(t, one.Machine, "edge-traefik-1"))
	good(t, one.weave("stop"))
	s.connects(t, allowed[3:], allowed)
	good(t, one.weave("launch", "--resume"))
	s.connects(t, allowed, allowed)
	if atProxy() == 0 {
		t.Error("no datagram has reached the proxy, which has no label")
	}
	must(t, one.Crash(), three.Crash(), one.Boot(), three.Boot())
	good(t, one.weave("launch", "--resume"))
	good(t, three.weave("launch", "--resume"))
	one.startEngine(t)
	three.startEngine(t)
	good(t, three.client("start", "shop-web-1"))
	s.connects(t, allowed, allowed)
	names(t, two.Machine, "shop-db-1", db)
	if n := atDB(); n > 0 {
		t.Errorf("%d of the guest's datagrams have reached the database", n)
	}
	for _, h := range s.hosts {
		prints(t, `"Problems": ?\[\]`, h.weave, "status", "--json")
	}

	t.Run("ways", s.otherWays)

	good(t, s.compose(t, one, 0, "down"))
	prints(t, "^no policy: everything is allowed$", one.weave, "policy", "status")
}

func startLabelSite(t *testing.T) *labelSite {
	ms := machines(t, 4)
	s := &labelSite{hosts: []engineHost{{Machine: ms[0], engine: "docker"}, {Machine: ms[1], engine: "podman"}, {Machine: ms[2], engine: "podman", user: true}}}
	outside := ms[3].Host
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.outside = append(s.outside, r.URL.Path)
	})}
	t.Cleanup(func() { _ = server.Close() })
	must(t, outside.AddAddr("eth0", payments+"/32"), outside.AddAddr("eth0", internet+"/32"))
	for _, port := range []string{":80", ":443"} {
		var l net.Listener
		must(t, outside.Do(func() (err error) {
			l, err = net.Listen("tcp", port)
			return err
		}))
		go func() { _ = server.Serve(l) }() // until Close
	}
	for _, h := range s.hosts {
		good(t, h.Run("ip", "route", "add", "default", "via", outside.IP))
		good(t, h.launch(ms[0].Host.IP))
		if h.engine == "podman" {
			good(t, h.weave("setup-podman"))
		}
		h.startEngine(t)
		h.importImage(t)
		if h.engine == "podman" {
			h.useInfraImage(t)
		}
	}
	one := s.hosts[0]
	succeeds(t, one.client, "network", "create", "-d", "weavemesh", "proxy")
	good(t, s.compose(t, one, 0, "up -d db"))
	good(t, s.compose(t, one, 1, "up -d traefik"))
	for _, h := range s.hosts[1:] {
		good(t, h.client("network", "create", "--ignore", "-d", "weavemesh", "proxy"))
	}
	good(t, s.compose(t, s.hosts[2], 0, "up -d web"))
	good(t, s.hosts[1].client("network", "create", "--ignore", "-d", "weavemesh", "shop_default"))
	good(t, s.hosts[1].client("run", "-d", "--name", "guest", "--hostname", "guest", "--network", "shop_default,proxy", lab.ImageName, "sh", "-c", prober))
	return s
}

// compose runs a command of Compose for the guide's first or second file, in which each service is a prober.
func (s *labelSite) compose(t *testing.T, h engineHost, file int, command string) lab.Result {
	t.Helper()
	text, _, _ := strings.Cut(strings.Split(pageText(t, labelsGuide), "```yaml\n")[1+file], "```")
	service := regexp.MustCompile(`  (\w+):\n    image: .*`)
	text = service.ReplaceAllStringFunc(text, func(lines string) string {
		return fmt.Sprintf("  %s:\n    hostname: %[1]s\n    image: %s\n    command: [sh, -c, %q]",
			service.FindStringSubmatch(lines)[1], lab.ImageName, strings.ReplaceAll(prober, "$", "$$"))
	})
	writeOn(t, h.Machine, "/run/compose.yaml", text)
	socket := "/run/docker.sock"
	if h.user {
		socket = lab.MachineUserRun + "/podman/podman.sock"
	}
	return h.RunEnv([]string{"DOCKER_HOST=unix://" + socket}, "", words("docker-compose -f /run/compose.yaml %s", command)...)
}

// requests counts the requests that have ever arrived, by their client and target.
func (s *labelSite) requests(t *testing.T) map[string]int {
	t.Helper()
	db := s.hosts[0].client("logs", "shop-db-1")
	web := s.hosts[2].client("logs", "shop-web-1")
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]int{}
	for _, m := range regexp.MustCompile(`/from-(\w+)-to-(\w+):\d+`).FindAllStringSubmatch(db.Stderr+web.Stderr+strings.Join(s.outside, " "), -1) {
		if m[1] != m[2] { // a container reaches itself
			counts[strings.TrimPrefix(m[0], "/from-")]++
		}
	}
	return counts
}

// connects waits until each wanted connection has been made twice more, and checks that none but the allowed has ever been made. It returns
// the counts of the others that were made meanwhile.
func (s *labelSite) connects(t *testing.T, wanted, allowed []string) (others map[string]int) {
	t.Helper()
	before := s.requests(t)
	eventually(t, settle, func() error {
		time.Sleep(500 * time.Millisecond) // each look runs two engines' clients
		others = s.requests(t)
		var errs []error
		for _, c := range wanted {
			if others[c] < before[c]+2 {
				errs = append(errs, fmt.Errorf("no connections %s", c))
			}
		}
		return errors.Join(errs...)
	})
	for c := range others {
		if allowed != nil && !slices.Contains(allowed, c) {
			t.Errorf("%d connections %s have passed", others[c], c)
		}
	}
	maps.DeleteFunc(others, func(c string, n int) bool { return slices.Contains(wanted, c) || n == before[c] })
	return others
}

// connectsOnly checks that just the wanted connections are made from now on.
func (s *labelSite) connectsOnly(t *testing.T, wanted []string) {
	t.Helper()
	if others := s.connects(t, wanted, nil); len(others) > 0 {
		t.Errorf("these connections have passed: %v", others)
	}
}

// explains checks the guide's commands, on a host that has no labelled container.
func (s *labelSite) explains(t *testing.T) {
	h := s.hosts[1]
	for command, want := range map[string]string{
		"policy test edge/traefik shop/web 80":      `allowed by a label: allow edge/traefik -> shop/web tcp 80 \(weave.allow-from\)`,
		"policy test guest shop/web 80":             `denied by a label: deny \* -> shop/web \(weave.allow-from\)`,
		"policy test shop/web " + payments + " 443": `allowed by a label: allow shop/web -> 203.0.113.0/24 tcp 443 \(weave.allow-out\)`,
		"policy test shop/web " + payments + " 22":  `denied by a label: deny shop/web -> \* \(weave.allow-out\)`,
		"trace shop/db web 80":                      `add 'shop/db tcp 80' to the label weave.allow-from of web`,
		"trace shop/db " + internet + " 443":        `add '` + internet + ` tcp 443' to the label weave.allow-out of shop/db`,
	} {
		r := h.weave(strings.Fields(command)...)
		if text := strings.Join(strings.Fields(r.Stdout), " "); !regexp.MustCompile(want).MatchString(text) || (r.RC == 0) != strings.HasPrefix(want, "allowed") {
			t.Errorf("want %s: %v", want, r)
		}
	}
	prints(t, `guest.*shop-db-1.*denied.*deny \* -> shop/db \(weave.allow-from\)`, h.weave, "flows", "--denied")
	file := good(t, h.weave("policy", "suggest", "--for", "3s", "--labels", "shop"))
	if !regexp.MustCompile(`(?s)db:.*from: web tcp 5432\n.*web:.*from: edge/traefik tcp 80$`).MatchString(file) {
		t.Errorf("suggested:\n%s", file)
	}
}

// refuses checks that no engine starts a container whose label cannot be read.
func (s *labelSite) refuses(t *testing.T) {
	for _, h := range s.hosts {
		bad(t, h.client("run", "--rm", "--network", "proxy", "--label", "weave.allow-from=web 5432", lab.ImageName, "true"), "web tcp 5432")
	}
}

// otherWays checks the labels of containers that come onto a network in other ways, or onto none.
func (s *labelSite) otherWays(t *testing.T) {
	const label = "--label=weave.allow-out=" + payments + " tcp 443"
	run := func(h engineHost, name, flags string) lab.Result {
		script := fmt.Sprintf("timeout 1 wget -qO- http://%s/from-%s-to-internet:80 & wget -qO- http://%s:443/from-%[2]s-to-payments:443; wait", internet, name, payments)
		return h.client(slices.Concat(words("run --rm %s", flags), []string{label, lab.ImageName, "sh", "-c", script})...)
	}
	restricted := func(h engineHost, name, flags string) {
		t.Helper()
		good(t, run(h, name, flags))
		if got := s.requests(t); got[name+"-to-payments:443"] != 1 || got[name+"-to-internet:80"] != 0 {
			t.Errorf("the requests of %s are wrong: %v", name, got)
		}
	}
	proxied := s.hosts[0]
	proxied.proxied = true
	restricted(proxied, "proxied", "")
	for i, h := range s.hosts[1:] {
		good(t, h.client("pod", "create", "--name", "pod", "--network", "proxy"))
		restricted(h, fmt.Sprint("hooked", i), "--label weave=true")
		restricted(h, fmt.Sprint("member", i), "--pod pod")
	}

	// Docker runs these before weave can refuse them.
	docker := s.hosts[0]
	const sidecar = "--network container:edge-traefik-1 "
	const shared, late = "put them on that other container", "create it in a weave network"
	bad(t, run(proxied, "sidecar", sidecar), shared)
	for flags, remedy := range map[string]string{
		"-l weave=true -l weave.allow-out=none": late,
		"-l weave=true -l weave.allow-from=tcp": "cannot be read",
		sidecar + "-l weave.allow-from=web":     shared,
		sidecar + "-l weave.allow_out=*":        shared,
	} {
		good(t, docker.client(words("run -d --restart always --name late %s %s sleep 99", flags, lab.ImageName)...))
		prints(t, "^exited 137$", docker.client, "inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", "late")
		prints(t, "kills the container late .*"+remedy, docker.weave, "report", "-f", "{{.Problems}}")
		good(t, docker.client("rm", "late"))
		prints(t, "^0$", docker.weave, "report", "-f", "{{len .Problems}}")
	}
	succeeds(t, docker.in("edge-traefik-1"), "ping", "-c1", "-W1", internet)

	// An attach is in time for a container without a network, and for weave.allow-from.
	for name, flags := range map[string]string{
		"alone": "--network none -l weave.allow-out=none", "closed": "-l weave.allow-from=none", "bridged": "-l weave.allow-out=none",
	} {
		good(t, docker.client(words("run -d --name %s %s %s", name, flags, lab.ImageName)...))
	}
	good(t, docker.weave("attach", "alone"))
	good(t, docker.weave("attach", "closed"))
	bad(t, docker.weave("attach", "bridged"), late)

	// The next daemon kills what has started meanwhile, and nothing else.
	good(t, docker.weave("stop"))
	good(t, docker.client(words("run -d --name unseen -l weave=true -l weave.allow-out=none %s", lab.ImageName)...))
	good(t, docker.weave("launch", "--resume"))
	prints(t, "^exited running running running$", func(names ...string) lab.Result {
		return docker.Run("sh", "-c", "docker inspect -f {{.State.Status}} "+strings.Join(names, " ")+" | xargs")
	}, "unseen", "alone", "closed", "shop-db-1")
	good(t, docker.client("rm", "-f", "unseen", "alone", "closed", "bridged"))

	// Podman's hook reads labels in the events. Without them it learns too late.
	user := s.hosts[2]
	good(t, user.client("--events-backend", "none", "run", "-d", "--name", "unlogged", "--network", "proxy", label, lab.ImageName))
	prints(t, "^137$", user.client, "inspect", "-f", "{{.State.ExitCode}}", "unlogged")
	prints(t, "It is killed; create it again", user.weave, "log")

	root := s.hosts[1]
	good(t, root.client("run", "-d", "--name", "bridged", label, lab.ImageName))
	prints(t, "bridged is in none of weave's networks", root.weave, "status")
	good(t, root.client("run", "-d", "--name", "member", "--pod", "pod", label, lab.ImageName))
	good(t, root.weave("stop"))
	bad(t, run(root, "unannounced", "--pod pod"), "weave is not running")
	good(t, root.weave("launch", "--resume"))
	bad(t, root.weave("attach", "bridged"), late)
	bad(t, root.in("member")("ping", "-c1", "-W1", internet), "not permitted") // the hook has held it back, so it runs on
}

// A host's first labelled container waits until Docker reveals its labels, or does not start.
func TestDockerLabelsComeFirst(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1)[0]
	good(t, m.Docker("network", "create", "--driver", "weavemesh", "shop"))
	good(t, m.Docker("run", "-d", "--name", "user", "--stop-timeout", "0", "--net", "shop", lab.ImageName)) // it keeps the network
	create := func(name, label string) {
		good(t, m.Docker("create", "--name", name, "--net", "shop", "--label", label, lab.ImageName, "ping", "-c1", "-W1", internet))
	}
	create("first", "weave.allow-out=none")
	good(t, m.Weave("stop"))
	userRun(t, m.Weave("launch", "--docker-api", "unix:///run/slow.sock"))
	bad(t, m.Docker("start", "first"), "cannot reach Docker's API")

	// This API answers late, and has no events. So weave never learns that a container runs.
	var broken atomic.Bool
	docker := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "docker"})
	docker.Transport = clientOf(m.Path("/run/docker.sock")).Transport
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		preview := strings.Contains(r.URL.Path, "/networks/")
		if strings.HasSuffix(r.URL.Path, "/events") || preview && broken.Load() {
			http.Error(w, "out of order", http.StatusInternalServerError)
			return
		}
		if preview {
			<-time.After(3 * time.Second)
		}
		docker.ServeHTTP(w, r)
	})}
	l, err := net.Listen("unix", m.Path("/run/slow.sock"))
	must(t, err)
	go func() { _ = server.Serve(l) }() // until Close
	t.Cleanup(func() { _ = server.Close() })
	bad(t, m.Docker("start", "--attach", "first"), "not permitted")

	// Rules that the kernel refuses never reach the bridge.
	refusePolicy(t, m.Host.NS)
	create("closed", "weave.allow-from=none")
	bad(t, m.Docker("start", "closed"), "remove the label weave.allow-from")
	if log := good(t, m.Weave("log")); strings.Contains(log, bridgeCloses) {
		t.Errorf("the bridge was closed:\n%s", log)
	}

	broken.Store(true)
	create("second", "weave.allow-out=none")
	bad(t, m.Docker("start", "second"), "out of order")
}

// Before Docker 28 a container has its namespace too late for weave.allow-out. The other label holds.
func TestDockerLabelsWithLateNamespace(t *testing.T) {
	area.In(t, area.Older)
	t.Parallel()
	h := engineHost{Machine: dockers(t, 1)[0], engine: "docker"}
	run := func(name, label string, command ...string) lab.Result {
		return h.client(slices.Concat([]string{"run", "-d", "--network", "weave", "--name", name, "--label", label, lab.ImageName}, command)...)
	}
	major, _, _ := strings.Cut(good(t, h.client("version", "-f", "{{.Server.Version}}")), ".")
	if r := run("out", "weave.allow-out=none"); major < "28" {
		bad(t, r, "needs Docker 28 or later")
	} else {
		good(t, r)
	}
	good(t, run("db", "weave.allow-from=web tcp 80", "sh", "-c", "echo hello >/index.html; httpd -f -h /"))
	good(t, run("web", "a=b"))
	good(t, run("guest", "a=b"))
	h.reaches(t, "web", "db")
	if r := h.in("guest")("timeout", "1", "wget", "-qO-", "http://db"); r.RC == 0 {
		t.Errorf("the guest reaches the database: %v", r)
	}
}

// blast sends datagrams from a container to a port of an address that has no socket, until stop is called. That returns how many were
// refused, and so have arrived.
func blast(t *testing.T, from *asker, to string) (stop func() int) {
	t.Helper()
	conn, err := from.dial("udp", to, "9")
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	total := make(chan int, 1)
	go func() {
		refused := 0
		for {
			switch _, err := conn.Write([]byte("x")); {
			case errors.Is(err, net.ErrClosed):
				total <- refused
				return
			case errors.Is(err, syscall.ECONNREFUSED):
				refused++
			}
			time.Sleep(5 * time.Millisecond)
		}
	}()
	return func() int {
		_ = conn.Close()
		return <-total
	}
}
