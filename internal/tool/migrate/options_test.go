package migrate

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLaunchArgs(t *testing.T) {
	var s snapshot
	s.Router.Name, s.Router.NickName, s.Router.Port = "::2", "two", 7000
	for args, want := range map[string]string{
		"--mtu 65535 --resolv-conf /var/run/weave/etc/resolv.conf --password secret one": "--ipalloc-range= --plugin=false --proxy=false",
		"--plugin --proxy --plugin=false --ipalloc-range 10.2.0.0/16 --mtu=8000":         "--ipalloc-range=10.2.0.0/16 --mtu=8000 --plugin=false --proxy",
		"-H a -H=b --hostname-match ^(x)$ --plugin --proxy":                              "-H a -H b '--hostname-match=^(x)$' --ipalloc-range= --plugin --proxy",
	} {
		o, err := parseOptions(strings.Fields(args))
		want = "--name=::2 --nickname=two --port=7000 " + want + " --allow-spoof"
		if got := shellWords(o.launchArgs(s, false)); err != nil || got != want {
			t.Errorf("%s:\n got %s (%v)\nwant %s", args, got, err, want)
		}
	}
	for args, want := range map[string]string{"--awsvpc": "with --awsvpc", "--weave-bridge br": "named br", "--novel 1": "option --novel"} {
		if _, err := parseOptions(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestUnitOfWeaveNet(t *testing.T) {
	dir := t.TempDir()
	for command, found := range map[string]bool{"/usr/bin/docker attach weave": true, "/usr/bin/weave launch --foreground": false} {
		if err := os.WriteFile(filepath.Join(dir, "net.service"), []byte("[Service]\nExecStart="+command+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if units := findUnits(dir); (len(units) == 1) != found {
			t.Errorf("%s: %q", command, units)
		}
	}
}
