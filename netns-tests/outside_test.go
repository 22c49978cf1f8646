package netnstests

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// cellRule gives results for some cells. Its fields are regular expressions; cells matches a part of "ENGINE/STATE/CELL".
type cellRule struct{ cells, woven, twin *regexp.Regexp }

func forCells(cells, woven, twin string) cellRule {
	return cellRule{regexp.MustCompile(cells), regexp.MustCompile("^(" + woven + ")$"), regexp.MustCompile("^(" + twin + ")$")}
}

func onBoth(cells, result string) cellRule { return forCells(cells, result, result) }

// requiredResults keeps twins from passing that are broken in the same way.
var requiredResults = []cellRule{
	onBoth(`^(docker|podman)/.*/port: LAN to \w+ (range|fixed|random|all-IPv4) at (0.0.0.0|::|own4.*) by ...4`, "LAN4(, no reply)?"),
	onBoth(`^(docker|podman)/.*/port: LAN to \w+ (range|fixed|random|one-IPv6) at (::|.*own6) by ...6`, "LAN6(, no reply)?"),
	onBoth(`^(docker|podman)/(re)?started/port: LAN `, `\w+`), // with a reply
	onBoth(`/port: (LAN|host|loopback) to \w+ (range|fixed) at (0.0.0.0|::) by tcp4`, `\w+[46]`),
	onBoth(`/port: (LAN|office) to mail (loopback|unpublished)|/port: office to mail one-IPv6`, "nothing"),
	onBoth(`/out: (mail|web|peer) .*4$`, "host4"),
	onBoth(`/out: (mail|peer) .*6$`, "host6"),
	onBoth(`/(out|first): (vault|web .*6$)`, "nothing"),
	forCells(`/first: (mail|web) from ...4`, "answered", ".*"),
	onBoth(`^(docker|podman)/.*/server on .*: (mail|web)`, "answered"),
	onBoth(`/(hostname -i|hosts file): `, "own4"),
	onBoth(`/replaced/freed port: `, "LAN[46]"),
	onBoth(`/listed ports: mail`, `.*84/udp -> 0.0.0.0:random.*85/tcp -> 127.0.0.1:8085.*`),
	// Without root, a stopped daemon carries no traffic within a network.
	onBoth(`^(docker/.*|podman/.*|.*started)/direct: peer to mail (private|link-local)`, "arrives"),
	forCells(`^(docker/(re)?started/steady: .*|podman/started/steady: before the bind) at ((0.0.0.0|::|own4) by udp4|(::|own6) by udp6)`, "answered", ".*"),
	// Weave's networks are separate, although Podman's bridges are not.
	forCells(`/direct: ((web|stranger|vault) to (peer|web|stranger|vault)|peer to (web|stranger|vault))`, "nothing", ".*"),
}

// acceptedDifferences lists all that may differ from the bridge.
var acceptedDifferences = []cellRule{
	// Weave may be more closed to traffic that bypasses published ports.
	forCells(`/direct: `, "nothing", "arrives"),
	// The engines' own bridges can lose a first packet or a steady client to stale neighbour and conntrack entries.
	forCells(`/(first|steady): `, "answered", "nothing"),
	// A label adds an interface in the default network, which has IPv6.
	forCells(`^labelled/.*/IPv6 address: `, "present", "nothing"),
	// docker-proxy serves ::1 and the containers on the same way out, and knows only the container's IPv4 address.
	forCells(`^docker/.*/port: (loopback|mail|peer|stranger|heir) to \w+ (range|fixed|random|one-IPv6) at (0.0.0.0|::|own4.*) by ...6`, "gateway4", ".*"),
	forCells(`^docker/.*/port: (loopback|mail|peer|stranger) to mail range at own6 by ...6`, "nothing", ".*"),
}

// A project on weave's driver reaches the outside, and is reached from there, like its twin on the bridges of a host without weave.
//
//	LAN ── MTU 1450 ── host ── office
//	                    ├─ dual: mail, peer
//	                    ├─ four: web          without IPv6
//	                    ├─ other: stranger, heir
//	                    ├─ safe: vault        internal
//	                    └─ yard: bridged      a bridge on both hosts
func TestEngineOutside(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "nft", "pasta", "rootlesskit", "slirp4netns")
	for name, h := range map[string]engineHost{
		"docker":   {engine: "docker"},
		"podman":   {engine: "podman"},
		"rootless": {engine: "podman", user: true},
		"labelled": {engine: "docker", user: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			outsideTwins{name, startOutsideSite(t, h, true), startOutsideSite(t, h, false), map[string]string{}}.live(t)
		})
	}
}

// Before Docker 28 a program starts before its way out is fitted. Its first download still fits the LAN, and it gets IPv6 outwards.
func TestDockerOutsideWithLateNamespace(t *testing.T) {
	area.In(t, area.Older)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox", "nft")
	ms := machines(t, 2)
	s := &outsideSite{engineHost: engineHost{Machine: ms[0], engine: "docker"}, networks: map[string]bool{}}
	s.surround(t, ms[1].Host)
	must(t, s.StartDocker("--experimental", "--ip6tables"))
	s.importImage(t)
	s.launchWeave(t)
	s.create(t, "dual")
	var lan net.Listener
	must(t, s.lan.Do(func() (err error) {
		lan, err = net.Listen("tcp", "[::]:80")
		return err
	}))
	defer lan.Close()
	go http.Serve(lan, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 30000)) }))

	download := func(network, before string, from netip.Addr) {
		t.Helper()
		program := fmt.Sprintf("%s timeout 10 wget -qO /dev/null http://%v; exit $?", before, netip.AddrPortFrom(from, 80)) // process 1 ignores the timeout
		good(t, s.client("run", "--rm", "--net", network, lab.ImageName, "sh", "-c", program))
	}
	download("dual", "", atLAN[4])
	download("dual", "timeout 10 sh -c 'until ip -6 route | grep -q default; do :; done';", atLAN[6])
	must(t, s.Host.SetLinkMTU("eth0", cloudMTU))
	download("weave", "", atLAN[4])
	eventually(t, settle, func() error {
		if rules := good(t, s.Run(words("nft list table inet weave")...)); strings.Contains(rules, "maxseg") {
			return fmt.Errorf("the clamp outlasts the start:\n%s", rules)
		}
		return nil
	})
}

type outsideTwins struct {
	engine      string
	woven, twin *outsideSite
	earlier     map[string]string // the twin's last result in each cell
}

// live takes the twins through their states, and compares them in each.
func (w outsideTwins) live(t *testing.T) {
	step := func(state string, change func(s *outsideSite)) {
		change(w.twin)
		change(w.woven)
		w.compare(t, state)
	}
	step("no-IPv6", func(s *outsideSite) { s.start(t, "web") })
	if w.woven.labelled { // its way out is the engine's own bridge
		prints(t, `10\.32\.`, w.woven.weave, "ps", "web")
		w.compare(t, "attached")
		return
	}
	step("started", func(s *outsideSite) { s.start(t, "mail", "peer") }) // before a bridge makes the engine set the host up for IPv6
	step("neighbours", func(s *outsideSite) { s.start(t, "stranger", "vault", "bridged") })

	good(t, w.woven.weave("stop"))
	w.compare(t, "daemon-stopped")
	good(t, w.woven.launch())
	w.compare(t, "daemon-launched")

	step("restarted", func(s *outsideSite) {
		s.release("mail")
		good(t, s.client("restart", "mail"))
		s.open(t, "mail")
	})
	for _, verb := range []string{"connect", "disconnect"} {
		step(verb+"ed", func(s *outsideSite) {
			good(t, s.client("network", verb, "yard", "mail"))
			s.readPorts(t, "mail")
		})
	}
	if w.engine == "docker" {
		step("dockerd-restarted", func(s *outsideSite) { s.restartEngine(t) })
	}
	step("replaced", func(s *outsideSite) { s.replaceMail(t) })
	if w.engine == "docker" {
		w.woven.reportsRuleAndResets(t)
	}
}

// reportsRuleAndResets checks that status names a rule that only a bridge would keep, and that a reset leaves no dead route.
func (s *outsideSite) reportsRuleAndResets(t *testing.T) {
	good(t, s.Run(words("iptables -I DOCKER-USER -s 10.9.1.0/25 -p tcp --dport 25 -j REJECT")...))
	prints(t, `the rule for 10\.9\.1\.0/25 in the firewall's chain DOCKER-USER`, s.weave, "status")
	prints(t, "default via fd6b:", s.in("peer"), "ip", "-6", "route")
	good(t, s.weave("reset", "--force"))
	if routes := good(t, s.in("peer")("ip", "-6", "route")); strings.Contains(routes, "fd6b:") {
		t.Errorf("after a reset the container has the routes\n%s", routes)
	}
}

// compare measures all cells on both twins at once. It repeats the wrong ones with more patience, and reports those that stay wrong.
func (w outsideTwins) compare(t *testing.T, state string) {
	t.Run(state, func(t *testing.T) {
		var open []string
		limit := queryLimit / 2
		must(t, lab.Eventually(soon, func() error {
			woven := w.woven.cells(t)
			twin := w.twin.cells(t)
			if open == nil {
				open = slices.Sorted(maps.Keys(woven))
			}
			results := make([]struct{ woven, twin string }, len(open))
			var all sync.WaitGroup
			for i, cell := range open {
				all.Go(func() { results[i].woven = woven[cell](limit) })
				all.Go(func() { results[i].twin = twin[cell](limit) })
			}
			all.Wait()
			var wrong, lines []string
			for i, r := range results {
				fault := judgeCell(w.engine+"/"+state+"/"+open[i], r.woven, r.twin)
				if was, ok := w.earlier[open[i]]; ok && was != r.twin && limit < queryLimit {
					fault = "may have timed out on both"
				}
				w.earlier[open[i]] = r.twin
				if fault != "" {
					wrong = append(wrong, open[i])
					lines = append(lines, fmt.Sprintf("%-58s weave: %-18s bridge: %-18s %s", open[i], r.woven, r.twin, fault))
				}
			}
			if wrong == nil {
				return nil
			}
			open = wrong
			limit = queryLimit
			return fmt.Errorf("%d of %d cells are wrong:\n%s", len(wrong), len(woven), strings.Join(lines, "\n"))
		}))
	})
}

// judgeCell returns what is wrong with a cell's results, or "".
func judgeCell(cell, woven, twin string) string {
	fits := func(r cellRule) bool { return r.woven.MatchString(woven) && r.twin.MatchString(twin) }
	for _, r := range requiredResults {
		if !fits(r) && r.cells.MatchString(cell) {
			return "want " + r.woven.String()
		}
	}
	if woven == twin || slices.ContainsFunc(acceptedDifferences, func(r cellRule) bool { return fits(r) && r.cells.MatchString(cell) }) {
		return ""
	}
	return "differs"
}
