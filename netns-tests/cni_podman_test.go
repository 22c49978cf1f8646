package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

// needsCNI skips the test if Podman is 5 or later and so has no CNI backend.
func needsCNI(t *testing.T) {
	t.Helper()
	needs(t, "iptables")
	if podmanSince(t, 5, 0) {
		skip.Because(t, "Podman 5 has no CNI backend")
	}
}

// Podman's CNI backend can use the network "weave", with static addresses, aliases and published ports.
func TestPodmanWithCNI(t *testing.T) {
	area.In(t, area.Older)
	t.Parallel()
	needsCNI(t)
	ms := machines(t, 2)
	for i, m := range ms {
		bin := t.TempDir()
		must(t, linkPlugins(bin))
		good(t, m.Weave(append([]string{"launch"}, []string{ms[0].Host.IP}[:i]...)...))
		good(t, m.Weave("setup-cni", "--bin-dir", bin))
		good(t, m.Run("mkdir", "-p", "/etc/containers/containers.conf.d"))
		good(t, m.RunEnv(nil, fmt.Sprintf("[network]\nnetwork_backend = \"cni\"\ncni_plugin_dirs = [%q]\n", bin),
			"sh", "-c", "cat >/etc/containers/containers.conf.d/cni.conf"))
		must(t, m.Import("podman", lab.ImageName, idles))
	}
	one, two := ms[0], ms[1]
	good(t, one.Podman("run", "-d", "--name", "web", "--network", "weave", "--ip", "10.32.7.7", "--mac-address", "02:11:22:33:44:55", "--network-alias", "www",
		"-p", "8080:80", lab.ImageName, "sh", "-c", "while echo hello | nc -l -p 80; do :; done"))
	names(t, two, "www", "10.32.7.7")
	if got := good(t, one.Weave("ps", "web")); !strings.Contains(got, "02:11:22:33:44:55 10.32.7.7/12") {
		t.Errorf("weave ps: %s", got)
	}
	out := good(t, two.Podman("run", "--rm", "--network", "weave", "--cap-add", "NET_RAW", lab.ImageName, "sh", "-c", "ping -c1 -W5 web; nc -w2 www 80; cat /etc/resolv.conf"))
	for _, want := range []string{"1 packets received", "hello", "search weave.local"} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	eventually(t, settle, func() error {
		if r := two.Run("sh", "-c", "busybox nc -w2 "+one.Host.IP+" 8080 </dev/null"); !strings.Contains(r.Stdout, "hello") {
			return fmt.Errorf("the published port: %v", r)
		}
		return nil
	})
	bad(t, two.Podman("run", "--rm", "--network", "weave", "--ip", "10.32.7.7", lab.ImageName, "true"), "10.32.7.7 is in use")
	good(t, one.Podman("rm", "-f", "-t", "0", "web"))
	good(t, two.Podman("run", "--rm", "--network", "weave", "--ip", "10.32.7.7", lab.ImageName, "true"))
}
