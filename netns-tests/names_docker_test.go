package netnstests

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// Containers that Docker created without weave resolve the network's names once they are attached. They keep the name server that Docker
// configured: the host's, or Docker's embedded one on a user-defined network, which still resolves that network's names. All other names
// resolve as before.
//
//	plain, lonely (--net=none) ┐
//	member, db (network app) ──┴─ host1, with a name server
func TestNamesOfDockersContainers(t *testing.T) {
	t.Parallel()
	m := dockers(t, 1, "--bip", "172.30.0.1/24", "--ip6tables=false")[0]
	answers(t, m.Host, "192.0.2.80")
	good(t, m.Run("sh", "-c", "echo nameserver "+m.Host.IP+" >/etc/resolv.conf"))
	good(t, m.Docker("network", "create", "app"))
	start := ""
	for name, flags := range map[string]string{
		"plain": "", "lonely": "--net none", "member": "--net app", "db": "--net app --network-alias store",
		"a.b": "--label weave=true --net app --network-alias dotted",
	} {
		start += fmt.Sprintf("docker run -d --name %s %s %s & ", name, flags, lab.ImageName)
	}
	good(t, m.Run("sh", "-c", start+"wait"))
	// asked waits until every name in want resolves to its address in each of the containers.
	asked := func(want map[string]string, in ...string) {
		t.Helper()
		script := ""
		for name := range want {
			script += "nslookup " + name + "; "
		}
		for _, c := range in {
			eventually(t, soon, func() error {
				r := m.Docker("exec", c, "sh", "-c", script)
				for name, addr := range want {
					if !regexp.MustCompile(`Name:\s+` + regexp.QuoteMeta(name) + `\nAddress: ` + regexp.QuoteMeta(addr)).MatchString(r.Stdout) {
						return fmt.Errorf("%s in %s: %v", name, c, r)
					}
				}
				return nil
			})
		}
	}
	all := []string{"plain", "lonely", "member"}
	for _, c := range all {
		if r := m.Weave("attach", c); r.RC != 0 || r.Stderr != "" {
			t.Fatal(r)
		}
	}
	dotted := address(t, m, "a.b")
	outside := map[string]string{"www.example.com": "192.0.2.80"}
	names := map[string]string{"www.example.com": "192.0.2.80", "a.b.weave.local": dotted, "dotted.weave.local": dotted}
	for _, c := range all {
		names[c+".weave.local"] = address(t, m, c)
	}
	asked(names, append(all, "a.b")...)
	asked(map[string]string{"store": "172."}, "member")
	good(t, m.Weave("stop"))
	asked(outside, "plain", "member")
	good(t, m.Run("sh", "-c", "echo nameserver 10.99.0.77 >/etc/resolv.conf")) // as on another network; containers do not notice
	good(t, m.Weave("launch"))
	asked(map[string]string{"member.weave.local": names["member.weave.local"]}, "plain")
	good(t, m.Run("sh", "-c", "echo nameserver "+m.Host.IP+" >/etc/resolv.conf"))
	asked(names, all...)
	good(t, m.Weave("detach", "plain"))
	asked(outside, "plain")
	if r := m.Docker("exec", "plain", "nslookup", "member.weave.local"); strings.Contains(r.Stdout, "Name:") {
		t.Errorf("a container that was detached finds names: %v", r)
	}
	good(t, m.Weave("attach", "--without-dns", "plain"))
	good(t, m.Docker("restart", "-t", "0", "plain"))
	shown(t, m, "plain")
	if r := m.Docker("exec", "plain", "nslookup", "member.weave.local"); strings.Contains(r.Stdout, "Name:") {
		t.Errorf("a container that is to ask others finds names: %v", r)
	}
	serveOutside(t, m.Host, "172.30.0.1", "192.0.2.81")
	good(t, m.Docker("run", "-d", "--name", "apart", "--dns", "172.30.0.1", lab.ImageName))
	if r := m.Weave("attach", "apart"); r.RC != 0 || r.Stderr != "" {
		t.Errorf("attach of a container that asks another server: %v", r)
	}
	asked(map[string]string{"www.example.com": "192.0.2.81", "member.weave.local": names["member.weave.local"]}, "apart")
	good(t, m.Docker("run", "-d", "--name", "cut", "--net", "none", "--dns", "10.99.0.77", lab.ImageName))
	if r := m.Weave("attach", "cut"); r.RC != 0 || !strings.Contains(r.Stderr, "10.99.0.77") {
		t.Errorf("attach of a container that asks a server without a route to it: %v", r)
	}
	good(t, m.Docker("run", "-d", "--name", "moved", "--label", "weave=true", lab.ImageName))
	delete(names, "plain.weave.local") // it has no name any more
	asked(names, "moved")
	good(t, m.Docker("network", "connect", "app", "moved")) // switches it to Docker's embedded server
	asked(names, "moved")
	asked(map[string]string{"store": "172."}, "moved")
}

// answers runs a name server on a host. It resolves every name under example.com to addr, and no other names.
func answers(t *testing.T, h *lab.Host, addr string) {
	t.Helper()
	serveOutside(t, h, h.IP, addr)
}

// A process in its own network namespace resolves the network's names through the host's resolv.conf, also with rootless weave.
func TestNamesOfUsersProcesses(t *testing.T) {
	t.Parallel()
	needs(t, "busybox")
	m := machines(t, 1)[0]
	answers(t, m.Host, "192.0.2.80")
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
