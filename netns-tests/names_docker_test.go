package netnstests

import (
	"fmt"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Users decide which of Docker's containers resolve the network's names. TestEngineNames has the answers of those that do.
func TestNamesOfDockersContainersOnRequest(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := dockers(t, 1, "--bip", "172.30.0.1/24", "--ip6tables=false")[0]
	const www, outside = "www.example.com", "192.0.2.80"
	serveOutside(t, m.Host, m.Host.IP, outside)
	writeOn(t, m, "/etc/resolv.conf", "nameserver "+m.Host.IP+"\n")
	good(t, m.Docker("network", "create", "app"))
	for name, flags := range map[string]string{
		"plain": "",
		"cut":   "--net none --dns " + m.Host.IP,
		"deaf":  "--net weave --label weave.dns=false",
		"mail":  "--net weave --hostname mx.example.org",
		"a.b":   "--label weave=true --net app --network-alias dotted",
	} {
		good(t, m.Docker(words("run -d --name %s %s %s", name, flags, lab.ImageName)...))
	}
	finds := func(name string, want map[string]string) {
		t.Helper()
		c := enter(t, engineHost{Machine: m, engine: "docker"}, name)[0]
		for host, addr := range want {
			eventually(t, soon, func() error {
				if got := c.ask(forA(host)); got != addr {
					return fmt.Errorf("%s in %s is %s, want %s", host, name, got, addr)
				}
				return nil
			})
		}
	}
	if r := m.Weave("attach", "plain"); r.RC != 0 || r.Stderr != "" {
		t.Fatal(r)
	}
	good(t, m.Weave("attach", "cut"))
	dotted := address(t, m, "a.b")
	with := map[string]string{www: outside, "a.b.weave.local": dotted, "dotted.weave.local": dotted}
	without := map[string]string{www: outside, "dotted.weave.local": noSuchName}
	finds("plain", with)
	finds("a.b", with)
	finds("cut", with)
	finds("deaf", without)

	good(t, m.Weave("stop"))
	writeOn(t, m, "/etc/resolv.conf", "nameserver "+m.Host.IP+"0\n") // as on another network; containers do not notice
	good(t, m.Weave("launch"))
	finds("plain", map[string]string{"dotted.weave.local": dotted})
	writeOn(t, m, "/etc/resolv.conf", "nameserver "+m.Host.IP+"\n")
	finds("plain", with)
	finds("cut", with)

	// A restart keeps the names that dns-add has accepted, and is not disturbed by those that it has refused.
	for _, c := range []string{"a.b", "mail"} {
		good(t, m.Weave("dns-add", c, "-h", "also-"+c+".weave.local"))
		if r := m.Weave("dns-add", c, "-h", "*.weave.local"); r.RC == 0 {
			t.Errorf("a wildcard is accepted: %v", r)
		}
	}
	good(t, m.Docker("restart", "-t", "0", "a.b", "mail"))
	mail := addressIn(t, m, "weave", "mail")
	finds("plain", map[string]string{"mail": mail, "also-mail": mail, "a.b.weave.local": dotted, "also-a.b.weave.local": dotted})

	good(t, m.Weave("detach", "plain"))
	finds("plain", without)
	good(t, m.Weave("attach", "--without-dns", "plain"))
	good(t, m.Docker("restart", "-t", "0", "plain"))
	shown(t, m, "plain")
	finds("plain", without)

	// The daemon's option lasts as long as that daemon, and a container's choice longer.
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--without-dns"))
	finds("mail", without)
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch"))
	finds("mail", with)
	finds("a.b", with)
	finds("deaf", without)
	finds("plain", without)
}

// A process in its own network namespace resolves the network's names through the host's resolv.conf, also with rootless weave.
func TestNamesOfUsersProcesses(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "busybox")
	m := machines(t, 1)[0]
	serveOutside(t, m.Host, m.Host.IP, "192.0.2.80")
	good(t, m.Run("sh", "-c", "echo nameserver "+m.Host.IP+" >/etc/resolv.conf"))
	good(t, m.WeaveAsUser("launch", "--http-addr", "", "--status-addr", ""))
	pid := good(t, m.AsUser("sh", "-c", "unshare -Urn sleep 1000 >/dev/null 2>&1 & echo $!"))
	eventually(t, soon, func() error { // the process starts in the host's namespace
		if r := m.WeaveAsUser("attach", "--name", "web", pid); r.RC != 0 {
			return fmt.Errorf("attach: %v", r)
		}
		return nil
	})
	for name, addr := range map[string]string{"web.weave.local": "10.32.0.1", "www.example.com": "192.0.2.80"} {
		r := m.AsUser("nsenter", "--preserve-credentials", "-U", "-n", "-t", pid, "busybox", "nslookup", name)
		if _, answer, _ := strings.Cut(r.Stdout, "Name:"); !strings.Contains(answer, addr) {
			t.Errorf("%s: %v", name, r)
		}
	}
}
