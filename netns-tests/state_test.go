package netnstests

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// An empty or short state file is damage and no first start. Both remedies work on it.
func TestDamagedStateFile(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	launch(t, h)
	me, backup, state := name(t, h), filepath.Join(l.Dir, "backup"), filepath.Join(h.StateDir, "weave.db")
	run(t, h, "backup", backup)
	for _, size := range []int64{0, 4096} {
		run(t, h, "stop")
		must(t, os.Truncate(state, size))
		bad(t, h.Weave("launch", "--resume"), "'weave restore FILE'")
		bad(t, h.Weave("backup", backup), "not a usable state file")
		good(t, h.Weave("restore", backup))
		if good(t, h.Weave("launch", "--resume")); name(t, h) != me {
			t.Fatalf("after %d bytes the host is %s, was %s", size, name(t, h), me)
		}
	}
	run(t, h, "stop")
	must(t, os.Truncate(state, 0))
	run(t, h, "reset", "--force")
	launch(t, h)
}

// Addresses that are newer than a restored backup are not given out again while they are on their interfaces.
func TestAddressesNewerThanBackup(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 1})
	h := l.Hosts[0]
	launch(t, h)
	const network = `{"Name":"back","Subnets":[{"Prefix":"10.9.2.0/24"},{"Prefix":"fd00:9::/64"}]}`
	if code, text := plugin(t, h, http.MethodPost, "/network", json.RawMessage(network), nil); code != http.StatusOK {
		t.Fatal(code, text)
	}
	request := func(network string, addresses ...string) map[string]any {
		c, err := h.NewContainer()
		must(t, err)
		return map[string]any{"Container": c.Name, "Interface": "eth0", "Namespace": c.Path(), "Network": network, "Addresses": addresses}
	}
	ip := func(cidr string) string { return strings.Split(cidr, "/")[0] }
	joins(t, h, request("back"))
	moved, twice := attached(t, h)
	backup := filepath.Join(l.Dir, "backup")
	run(t, h, "backup", backup)

	newer, ofNewer := attached(t, h)
	leaving, ofLeaving := attached(t, h)
	exposed := strings.TrimSpace(run(t, h, "expose"))
	inBack := joins(t, h, request("back")).Addresses
	used := []string{ofNewer, ofLeaving, exposed, ip(joins(t, h, request("")).Addresses[0]), ip(inBack[0]), ip(inBack[1]), "10.2.1.1", "fd00:2::1"}
	attached(t, h, "10.2.1.1/24", "fd00:2::1/64")
	run(t, h, "detach", moved.Name)
	attached(t, h, twice+"/12")
	restores(t, h, backup, "Restored the key of")

	_, next := attached(t, h)
	text := run(t, h, "ipam", "check")
	for _, got := range []string{next, ip(joins(t, h, request("")).Addresses[0]), ip(joins(t, h, request("back")).Addresses[0])} {
		if slices.Contains(used, got) {
			t.Errorf("%s is given out again", got)
		}
	}
	for _, a := range used {
		if !strings.Contains(text, " "+a+"/") {
			t.Errorf("ipam check does not show %s:\n%s", a, text)
		}
	}
	if !strings.Contains(text, twice+"/12 on ") || !strings.Contains(text, "it is also on") || strings.Contains(text, "No disagreement") {
		t.Errorf("ipam check does not show that two containers have %s:\n%s", twice, text)
	}
	for _, cidr := range inBack {
		if code, text := plugin(t, h, http.MethodPost, "/endpoint", request("back", ip(cidr)), nil); !strings.Contains(text, "in use") {
			t.Errorf("a request for %s: %d %s", cidr, code, text)
		}
	}
	for _, cidr := range []string{ofNewer + "/12", exposed + "/12", "10.2.1.1/24", "fd00:2::1/64"} {
		bad(t, h.Weave("attach", cidr, moved.Name), "already owned")
	}
	if again, host := attachTo(t, h, newer), strings.TrimSpace(run(t, h, "expose")); again != ofNewer || host != exposed {
		t.Errorf("attached again as %s and exposed as %s, want %s and %s", again, host, ofNewer, exposed)
	}
	must(t, leaving.Close())
	succeeds(t, h.Weave, "attach", ofLeaving+"/12", newer.Name)
}

// Addresses that other programs put on the bridge or behind a port are not allocated.
func TestAddressesAddedByHand(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	c, _ := attached(t, h)
	must(t, c.AddAddr("ethwe", "10.32.0.2/12"), h.AddAddr("weave", "10.32.0.3/12"))
	if _, got := attached(t, h); got != "10.32.0.4" {
		t.Errorf("allocated %s, want 10.32.0.4", got)
	}
	run(t, h, "attach", "10.32.0.2/12", c.Name)
	run(t, h, "expose", "10.32.0.3/12")
}

// The later policy wins although its host has missed others, and both hosts say which one was overruled.
func TestLaterPolicyWins(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	one, two := l.Hosts[0], l.Hosts[1]
	run(t, one, "stop")
	good(t, two.Policy("default allow\n"))
	good(t, two.Policy("allow * -> * icmp\ndefault allow\n"))
	run(t, two, "stop")
	launch(t, one)
	good(t, one.Policy("default deny\n"))
	launch(t, two, one.IP)
	for _, h := range l.Hosts {
		prints(t, `(?s)overruled: 'policy set' at [^,]*\(host2\), unknown to [^;]*\(host1\).*default deny`, h.Weave, "policy", "status")
		if !strings.Contains(h.Log(), "was overruled") {
			t.Errorf("the log of host%d does not say what was overruled", h.Index)
		}
	}
}
