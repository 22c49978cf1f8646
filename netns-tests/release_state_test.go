package netnstests

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"weave.example/weave/internal/area"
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

// recordOpenRun records the state of a host that has run as a service with its password, and then without one.
func recordOpenRun(t *testing.T, h *lab.Host, release string) {
	t.Helper()
	// Otherwise the service would only continue the saved launch.
	must(t, os.Remove(filepath.Join(h.StateDir, "weave.options")), os.RemoveAll(filepath.Join(h.StateDir, "weave.boot")))
	socket := filepath.Join(h.RunDir, "notify")
	manager, err := net.ListenPacket("unixgram", socket)
	must(t, err)
	defer manager.Close()
	ended := make(chan lab.Result, 1)
	go func() {
		ended <- h.WeaveEnv([]string{"NOTIFY_SOCKET=" + socket}, "launch", "--foreground", "--nickname=one", "--password=first")
	}()
	prints(t, "Encryption: enabled", h.Weave, "status")
	run(t, h, "stop")
	good(t, <-ended)
	good(t, h.Weave("launch", "--nickname=one"))
	good(t, h.Policy("default allow\n"))
	must(t, h.KillAll())
	recordState(t, filepath.Join(h.StateDir, "weave.db"), release, "open.db")
}

// The state that the previous release set aside for a run without the password comes back with the password.
func TestStateSetAsideByPreviousRelease(t *testing.T) {
	area.In(t, area.Releases)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	restoreState(t, previousRelease, "open.db", filepath.Join(h.StateDir, "weave.db"))
	good(t, h.Weave("launch", "--password=first"))
	eventually(t, soon, func() error {
		return keptBy(h, [2]string{"policy show", clientsPolicy}, [2]string{"client list", "phone\ntablet"}, [2]string{"status networks", "shop"})
	})
	keptRecords(t, h, filepath.Join("testdata/release", previousRelease, "open.db"), "launch/service")
}
