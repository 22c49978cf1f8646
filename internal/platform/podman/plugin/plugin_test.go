package plugin

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/api/client"
)

// without returns a plugin on a host without a daemon.
func without(t *testing.T) Plugin {
	return Plugin{Client: client.New(filepath.Join(t.TempDir(), "weave.sock")), Version: "1.2.3", AwaitStart: func(context.Context) {}}
}

// The output is always JSON.
func TestAnswers(t *testing.T) {
	const network = `{"name":"n","id":"i","driver":"weave"}`
	for _, c := range []struct {
		args, in string
		code     int
		out      string
	}{
		{"info", "", 0, `{"api_version":"1.0.0","version":"1.2.3"}`},
		{"create", network, 1, `{"error":"weave is not running: start it with 'weave launch --resume'"}`},
		{"create", `{"name":"n","id":"i","ipam_options":{"driver":"dhcp"}}`, 1, `{"error":"weave allocates the addresses of its networks: leave out --ipam-driver dhcp"}`},
		{"create", "", 1, `{"error":"read what Podman says (is this run by Podman?): EOF"}`},
		{"setup", network, 1, `{"error":"this is run by Podman, with info, create, setup NETNS or teardown NETNS, not \"setup\""}`},
		{"", "", 1, `{"error":"this is run by Podman, with info, create, setup NETNS or teardown NETNS, not \"\""}`},
	} {
		var out strings.Builder
		code := without(t).Run(t.Context(), strings.Fields(c.args), strings.NewReader(c.in), &out)
		if got := strings.TrimSpace(out.String()); code != c.code || got != c.out {
			t.Errorf("%s: %d %s", c.args, code, got)
		}
	}
}

func TestFreeOutlet(t *testing.T) {
	subnet := netip.MustParsePrefix("10.0.0.0/30") // the host takes one of its two addresses
	all := outlets{}
	a, err := all.free(subnet)
	if err != nil || a.String() != "10.0.0.2" {
		t.Errorf("the first container gets %v, %v", a, err)
	}
	all["c"] = outlet{Address: a}
	if a, err := all.free(subnet); err == nil {
		t.Errorf("there is no other address, and the next one gets %v", a)
	}
}

// The networks' directory is found by Podman's lock, whether Podman runs the plugin itself or, from version 6 on, through netavark.
func TestNetworkDir(t *testing.T) {
	if want := os.Getenv("WANT_NETWORK_DIR"); want != "" { // this process is the plugin
		if got := networkDir(); got != want {
			t.Errorf("the directory is %s, want %s", got, want)
		}
		return
	}
	dir := t.TempDir()
	netavark := filepath.Join(dir, "netavark")
	lock, err := os.Create(netavark + ".lock")
	if err = errors.Join(err, os.Symlink("/bin/sh", netavark)); err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	t.Setenv("WANT_NETWORK_DIR", dir)
	for _, script := range []string{`exec "$@"`, `"$@" || exit`} {
		if out, err := exec.Command(netavark, "-c", script, "netavark", os.Args[0], "-test.run=^TestNetworkDir$").CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", script, err, out)
		}
	}
}

func TestOptionsWithoutEffect(t *testing.T) {
	var out strings.Builder
	p := without(t)
	p.Stderr = &out
	p.Run(t.Context(), []string{"setup", "/n"}, strings.NewReader(`{"container_id":"c","network":{"name":"n","id":"i"},
		"network_options":{"interface_name":"eth0","options":{"alais":"db"}}}`), &out)
	if want := `weave ignores the option "alais" in --network n: did you mean alias?`; !strings.Contains(out.String(), want) {
		t.Errorf("%s, want %s", &out, want)
	}
}

// A mark is for one network and namespace, and lasts until it is cleared or the namespace has gone.
func TestMarks(t *testing.T) {
	state, one, two := t.TempDir(), t.TempDir(), t.TempDir()
	set := func(network, netns string, want bool) {
		t.Helper()
		if was, err := markIn(state, network, netns).set(); was != want || err != nil {
			t.Errorf("%s in %s: was set: %v, %v; want %v", network, netns, was, err, want)
		}
	}
	set("a", one, false)
	set("b", one, false)
	set("a", two, false)
	set("a", one, true)
	if err := errors.Join(markIn(state, "a", one).clear(), os.Remove(two)); err != nil {
		t.Fatal(err)
	}
	set("a", two, true)
	set("a", one, false)
	if left, _ := os.ReadDir(filepath.Join(state, outsideDir)); len(left) != 2 {
		t.Errorf("%d marks are left, want the 2 of the first namespace", len(left))
	}
}
