package netnstests

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// furnish gives the first host of inhabited the kinds of records that 0.4.0 added. The second host creates the network, which therefore does
// not depend on a file of the first.
func furnish(t *testing.T, l *lab.Lab) {
	t.Helper()
	h1, h2 := l.Hosts[0], l.Hosts[1]
	file := filepath.Join(t.TempDir(), "shop.json")
	must(t, os.WriteFile(file, nil, 0o644))
	request := map[string]any{"Name": "shop", "File": file, "New": true, "Subnets": []map[string]string{{"Prefix": "10.9.0.0/24"}}}
	if code, text := plugin(t, h2, http.MethodPost, "/network", request, nil); code != http.StatusOK {
		t.Fatalf("create the network: %d %s", code, text)
	}
	prints(t, "shop", h1.Weave, "status", "networks")
	run(t, h1, "expose", "--network", "shop", "-h", "desk.weave.local")
	addClient(t, h1, "tablet", "--network", "shop")

	source := filepath.Join(t.TempDir(), "policy")
	must(t, os.WriteFile(source, []byte(clientsPolicy), 0o644))
	good(t, h1.Weave("policy", "set", "--audit", source)) // also writes what waits in memory
}

// keptFurniture checks that a host has the saved options of inhabited, and what furnish has added.
func keptFurniture(t *testing.T, h *lab.Host) {
	t.Helper()
	eventually(t, soon, func() error {
		return keptBy(h, [][2]string{
			{"status", "TrustedSubnets: 10.99.1.0/24\nAudit: nothing is denied"},
			{"status networks", "shop     10.9.0.0/24"},
			{"dns-lookup --network shop desk", "10.9.0."},
			{"client list", "tablet  10.32.0.8\nnetworks: shop"},
		}...)
	})
}

// runAsService starts a daemon with a password as systemd does, and stops it again. It returns the daemon's status.
func runAsService(t *testing.T, h *lab.Host, flags ...string) string {
	t.Helper()
	socket := filepath.Join(h.RunDir, "notify")
	manager, err := net.ListenPacket("unixgram", socket)
	must(t, err)
	defer manager.Close()
	ended := make(chan lab.Result, 1)
	go func() {
		ended <- h.WeaveEnv([]string{"NOTIFY_SOCKET=" + socket}, append([]string{"launch", "--foreground"}, flags...)...)
	}()
	prints(t, "Encryption: enabled", h.Weave, "status")
	status := run(t, h, "status")
	run(t, h, "stop")
	good(t, <-ended)
	return status
}

// recordOpenRun records the state of a host that has run as a service with its password, and then without one.
func recordOpenRun(t *testing.T, h *lab.Host, release string) {
	t.Helper()
	// Otherwise the service would only continue the saved launch.
	must(t, os.Remove(filepath.Join(h.StateDir, "weave.options")), os.RemoveAll(filepath.Join(h.StateDir, "weave.boot")))
	runAsService(t, h, "--nickname=one", "--password=first")
	good(t, h.Weave("launch", "--nickname=one"))
	good(t, h.Policy("default allow\n"))
	must(t, h.KillAll())
	recordState(t, filepath.Join(h.StateDir, "weave.db"), release, "open.db")
}

// The state that an earlier release set aside for a run without the password comes back at any launch, and so does the password.
func TestStateSetAsideByEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, stateSetAsideBy, fourthRelease, fifthRelease, previousRelease)
}

func stateSetAsideBy(t *testing.T, release string) {
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	restoreState(t, release, "open.db", filepath.Join(h.StateDir, "weave.db"))
	good(t, h.Weave("launch"))
	eventually(t, soon, func() error {
		return keptBy(h, [2]string{"policy show", clientsPolicy}, [2]string{"client list", "phone\ntablet"}, [2]string{"status networks", "shop"})
	})
	refused(t, h, 1, "accepted already", "password", "add", "first")
}

// recordMembership records the states of host1 and host2 after a rotation of the password and the removal of host2. host3 stays a member.
// host1 has also withdrawn a password and replaced a policy.
func recordMembership(t *testing.T, release string) {
	t.Helper()
	h := mesh(t, lab.Config{Hosts: 3}, "--password", "first").Hosts
	run(t, h[0], "password", "add", "withdrawn")
	run(t, h[0], "password", "retire", "withdrawn")
	good(t, h[0].Weave("password", "rotate"))
	consistsOf(t, h...)
	must(t, h[1].KillAll())
	recordState(t, filepath.Join(h[1].StateDir, "weave.db"), release, "removed.db")
	succeeds(t, h[0].Weave, "remove", "host2")
	good(t, h[0].Policy(releasePolicy))
	good(t, h[0].Policy("default allow\n"))
	must(t, h[0].KillAll())
	recordState(t, filepath.Join(h[0].StateDir, "weave.db"), release, "rotated.db")

	// A service that continues a launch saves which of its file's settings that launch overrides.
	file := filepath.Join(t.TempDir(), "weave.conf")
	must(t, os.WriteFile(file, []byte("dns-ttl = 7\npeer = 10.99.0.77\npassword = stale\n"), 0o600))
	runAsService(t, h[0], "--config", file)
	recordState(t, filepath.Join(h[0].StateDir, "weave.options"), release, "service.options")
}

// The passwords and hosts that an earlier release has shut out stay out. Its absent hosts stay listed, and its last policy can be undone.
func TestMembershipOfEarlierRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	forFixtures(t, membershipOf, fifthRelease, previousRelease)
}

func membershipOf(t *testing.T, release string) {
	if *record {
		recordMembership(t, release)
		return
	}
	l := newLab(t, lab.Config{Hosts: 2})
	h, removed := l.Hosts[0], l.Hosts[1]
	restoreState(t, release, "rotated.db", filepath.Join(h.StateDir, "weave.db"))
	restoreState(t, release, "removed.db", filepath.Join(removed.StateDir, "weave.db"))
	reports(t, h, "the given password was retired", "launch", "--nickname=host1", "--password=first")
	refused(t, h, 1, "was retired", "password", "add", "first")
	good(t, removed.Weave("launch", "--nickname=host2", h.IP))
	outputHas(t, removed, "status", "this host was removed", true)
	prints(t, `^host1 .*\nhost3 +10\.99\.0\.3:6783 +down .*$`, h.Weave, "hosts")
	good(t, h.Weave("policy", "undo"))
	must(t, keptBy(h, [2]string{"policy show", releasePolicy}))
	keptRecords(t, h, filepath.Join("testdata/release", release, "rotated.db"), "mesh/contact/", "mesh/ruling/", "secrets/retired", "secrets/withdrawn")
	reports(t, h, "accepts a password again that was retired here", "launch", "--password=withdrawn")
}
