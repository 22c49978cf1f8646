package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// While weave is stopped, a host routes between its other networks just as long as another program asks for that, by each IP version.
func TestForwardingWhileStopped(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	gate := l.Hosts[0]
	neighbour := l.Hosts[1].NS
	office := between(t, gate, neighbour)
	launch(t, gate)
	web, ip := attached(t, gate)
	greets(t, web.NS, ":80", "web.")
	run(t, gate, "expose")
	run(t, gate, "service", "export", "8080", ip+":80")
	routes := map[int]func() error{}
	for v, addr := range atOffice {
		routes[v] = byUDP(t, neighbour, office, addr.String())
	}
	routesOnly := func(after string, version int) {
		t.Helper()
		if err := lab.Eventually(settle, routes[version]); err != nil {
			t.Fatalf("after %s: the host does not route IPv%d: %v", after, version, err)
		}
		for v, knock := range routes {
			if v != version && knock() == nil {
				t.Errorf("after %s: the host routes IPv%d", after, v)
			}
		}
		open(t, neighbour, gate.IP+":8080")
	}
	run(t, gate, "stop")
	must(t, gate.Sysctl("net/ipv4/ip_forward", "1"))
	routesOnly("a program has turned on IPv4", 4)
	must(t, gate.Sysctl("net/ipv4/ip_forward", "6783"), gate.Sysctl("net/ipv6/conf/all/forwarding", "1"))
	routesOnly("it has restored IPv4 and turned on IPv6", 6)
	must(t, gate.Sysctl("net/ipv6/conf/all/forwarding", "6783"), gate.Sysctl("net/ipv4/ip_forward", "1"))
	launch(t, gate, "--resume")
	routesOnly("a launch", 4)
}

// The keeper that follows the forwarding of a stopped weave stays only while it has work, and can be found.
func TestForwardingKeeperEnds(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *lab.Host){
		"launch": func(t *testing.T, h *lab.Host) { launch(t, h, "--resume") },
		"reset":  func(t *testing.T, h *lab.Host) { run(t, h, "reset", "--force") },
		"flush":  func(t *testing.T, h *lab.Host) { system(t, h.NS, "nft", "flush", "ruleset") },
		"socket": func(t *testing.T, h *lab.Host) { must(t, os.Remove(filepath.Join(h.RunDir, "names.sock"))) },
		"namespace": func(t *testing.T, h *lab.Host) {
			must(t, unix.Unmount(h.Path(), unix.MNT_DETACH))
			t.Cleanup(func() { must(t, unix.Mount(h.Path(), h.Path(), "", unix.MS_BIND, "")) }) // the lab unmounts it again
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
			must(t, stopForwarding(h.NS))
			launch(t, h)
			run(t, h, "expose")
			run(t, h, "stop")
			must(t, h.Sysctl("net/ipv4/ip_forward", "1"))
			nft := func(args ...string) lab.Result { return h.Run(t.Context(), nil, "", "nft", args...) }
			prints(t, "another program", nft, "list", "chain", "inet", "weave", "transit")
			left := h.PIDs()
			if len(left) != 1 || !lab.IsKeeper(left[0]) {
				t.Fatalf("processes %v run after stop, want only a keeper", left)
			}
			end(t, h)
			eventually(t, settle, func() error {
				if slices.Contains(h.PIDs(), left[0]) {
					return fmt.Errorf("the keeper %d still runs", left[0])
				}
				return nil
			})
		})
	}
}
