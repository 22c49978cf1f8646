//go:build scale

package netnstests

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Measures how much longer an outside name takes in an attached container than in its twin without weave. The two take turns, each query
// from a new socket. The machine should otherwise be idle: WEAVE_ROUNDS=2000.
func TestEngineOutsideNameDelay(t *testing.T) {
	area.In(t, area.Engines)
	const allowed = 300 * time.Microsecond
	rounds := dockerRounds(t)
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "rootlesskit", "slirp4netns")
	for name, h := range map[string]engineHost{
		"docker": {engine: "docker"}, "docker as user": {engine: "docker", user: true},
		"podman": {engine: "podman"}, "podman as user": {engine: "podman", user: true},
	} {
		t.Run(name, func(t *testing.T) {
			ms := machines(t, 2)
			h.Machine = ms[0]
			outside := ms[1].Host
			serveOutside(t, outside, outside.IP, ordinaryAnswer)
			writeOn(t, h.Machine, "/etc/resolv.conf", "nameserver "+outside.IP+"\n")
			good(t, h.Run("ip", "route", "add", "default", "via", outside.IP))
			h.startEngine(t)
			h.importImage(t)
			good(t, h.launch())
			good(t, h.client("network", "create", "app"))
			for _, network := range []string{"", "app"} {
				attached, twin := "attached"+network, "twin"+network
				for _, c := range []string{attached, twin} {
					good(t, h.client(words("run -d --name %s %s %s", c, opt("--network=", network), lab.ImageName)...))
				}
				addr := succeeds(t, h.weave, "attach", attached)
				pair := enter(t, h, attached, twin)
				if got := pair[0].ask(forA(attached + ".weave.local")); got != addr {
					t.Errorf("weave does not get the queries of %s: its own name is %s, want %s", attached, got, addr)
					continue
				}
				var times [2][]time.Duration
				for round := range rounds {
					for turn := range pair {
						i := (round + turn) % 2
						times[i] = append(times[i], timeOutsideName(t, pair[i], round*2+turn))
					}
				}
				slices.Sort(times[0])
				slices.Sort(times[1])
				at := func(i, percent int) time.Duration { return times[i][rounds*percent/100].Round(time.Microsecond) }
				report := t.Logf
				if at(0, 50)-at(1, 50) > allowed {
					report = t.Errorf
				}
				report("network %-7s median %v, twin %v, %v more; p99 %v, twin %v",
					cmp.Or(network, "default"), at(0, 50), at(1, 50), at(0, 50)-at(1, 50), at(0, 99), at(1, 99))
			}
		})
	}
}

// timeOutsideName returns the round-trip time of a query to the container's first server. Each n gives another name, so no cache helps.
func timeOutsideName(t *testing.T, a *asker, n int) time.Duration {
	conn, err := a.dial("udp", a.servers()[0], "53")
	must(t, err)
	defer conn.Close()
	r, took, err := exchangeOn(conn, forA(fmt.Sprintf("n%d-%d.example.com", a.pid, n)))
	must(t, err)
	if len(r.Answer) != 1 {
		t.Fatalf("the answer is %v", r)
	}
	return took
}
