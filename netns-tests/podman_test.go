package netnstests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// podmans creates machines with Podman, its hook and connected weave daemons.
func podmans(t *testing.T, n int) []*lab.Machine {
	t.Helper()
	needs(t, "podman", "runc", "busybox")
	all := machines(t, n)
	for i, m := range all {
		must(t, m.Import("podman", lab.ImageName, idles))
		var to []string
		if i > 0 {
			to = []string{all[0].Host.IP}
		}
		good(t, m.Weave(append([]string{"launch"}, to...)...))
		if got := good(t, m.Weave("setup-podman")); !strings.Contains(got, "weave.json") {
			t.Errorf("setup-podman printed %q", got)
		}
	}
	return all
}

// Without a proxy and without Podman's service: the hook attaches before the process starts.
func TestPodmanHook(t *testing.T) {
	area.In(t, area.Podman, area.Older)
	t.Parallel()
	ms := podmans(t, 2)
	one, two := ms[0], ms[1]
	good(t, one.Podman("run", "-d", "--name", "web", "--network", "none", "--label", "weave.cidr=net:default", lab.ImageName))
	f := strings.Fields(containersOf(good(t, one.Weave("ps"))))
	if len(f) < 3 {
		t.Fatalf("ps shows %q", f)
	}
	addr, _, _ := strings.Cut(f[2], "/")
	names(t, two, "web", addr)
	out := good(t, two.Podman("run", "--rm", "--network", "none", "--cap-add", "NET_RAW", "--annotation", "weave=true", lab.ImageName, "sh", "-c",
		"ping -c1 -W5 "+addr+"; nslookup web; cat /etc/resolv.conf"))
	for _, want := range []string{"1 packets received", "search weave.local", "Address: " + addr} {
		if !strings.Contains(out, want) {
			t.Errorf("no %q in\n%s", want, out)
		}
	}
	if out := good(t, two.Podman("run", "--rm", "--network", "none", lab.ImageName, "ip", "-o", "link")); strings.Contains(out, "ethwe") {
		t.Errorf("a container that asks for nothing has\n%s", out)
	}
	bad(t, two.Podman("run", "--rm", "--network", "none", "--label", "weave.cidr=10.2.1.1/33", lab.ImageName, "true"), "weave: addresses of")
	bad(t, two.Podman("run", "--rm", "--network", "host", "--label", "weave=true", lab.ImageName, "true"), "--net=host")
	good(t, one.RunEnv(nil, "FROM "+lab.ImageName+"\nRUN true\n", "podman", "build", "-t", "built", "-")) // which runs hooks too
	bad(t, one.Weave("attach", "nobody"), "start it with 'podman system service")
	if got := good(t, one.Weave("ps", "web")); !strings.Contains(got, addr) {
		t.Errorf("without Podman's service ps web shows %q", got)
	}
	if !strings.Contains(two.Log(), "it does not start: addresses of") {
		t.Error("weave's log does not say why a container did not start")
	}
	had := strings.Fields(containersOf(good(t, one.Weave("ps"))))[1:]
	good(t, one.Podman("restart", "-t", "0", "web"))
	if got := strings.Fields(containersOf(good(t, one.Weave("ps"))))[1:]; fmt.Sprint(got) != fmt.Sprint(had) {
		t.Errorf("a restart made %v of %v", got, had)
	}
	t.Run("pod", func(t *testing.T) {
		good(t, one.Podman("pod", "create", "--name", "pod", "--infra-image", lab.ImageName, "--infra-command", "sleep 1000000"))
		good(t, one.Podman("run", "-d", "--pod", "pod", "--name", "first", "--label", "weave=true", lab.ImageName))
		good(t, one.Podman("run", "-d", "--pod", "pod", "--name", "second", "--label", "weave=true", lab.ImageName))
		if got := strings.Count(containersOf(good(t, one.Weave("ps"))), "\n"); got != 1 {
			t.Errorf("a pod of two is attached %d times", got)
		}
		good(t, one.Podman("rm", "-f", "-t", "0", "first"))
		out := good(t, one.Podman("exec", "second", "ip", "-4", "-o", "addr", "show", "ethwe"))
		if !strings.Contains(out, "inet") {
			t.Errorf("the second lost its network with the first: %q", out)
		}
	})
	good(t, two.Weave("stop"))
	bad(t, two.Podman("run", "--rm", "--network", "none", "--label", "weave=true", lab.ImageName, "true"), "weave is not running")
	good(t, two.Podman("run", "--rm", "--network", "none", lab.ImageName, "true"))
	good(t, two.Weave("setup-podman", "--all"))
	good(t, two.Podman("run", "--rm", lab.ImageName, "true"))
	good(t, two.Weave("launch"))
	const infra = "--infra-image " + lab.ImageName
	good(t, two.Podman(words("pod create --name open %s", infra)...))
	good(t, two.Podman(words("pod create --name shut --network none %s", infra)...))
	const userns = "--uidmap 0:100000:65536 --gidmap 0:100000:65536"
	for flags, want := range map[string]bool{
		"":                                  true,
		"--dns none":                        true,
		"--pod open":                        true,
		userns:                              true,
		"--network none --label weave=true": true,
		"--network none":                    false,
		"--pod shut":                        false,
		"--network none " + userns:          false,
		"--network none -v /etc/hosts:/etc/resolv.conf": false,
	} {
		if out := good(t, two.Podman(words("run --rm %s %s ip -o link", flags, lab.ImageName)...)); strings.Contains(out, "ethwe") != want {
			t.Errorf("with --all and %q a container has\n%s\nwant ethwe: %v", flags, out, want)
		}
	}
	good(t, two.Podman(words("pod rm -f -t 0 open shut")...))
	good(t, two.Weave("setup-podman", "--remove"))
	if out := good(t, two.Podman("run", "--rm", lab.ImageName, "ip", "-o", "link")); strings.Contains(out, "ethwe") {
		t.Errorf("without the hook a container has\n%s", out)
	}
}

// The commands in docs/podman.md work. The test image stands in for nginx and busybox.
func TestPodmanPage(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needs(t, "podman", "runc", "busybox")
	ms := machines(t, 2)
	binary, err := lab.Binary()
	must(t, err)
	bin := t.TempDir()
	must(t, os.Symlink(binary, filepath.Join(bin, "weave")))
	for _, m := range ms {
		byDefault(m.Host)
		must(t, m.Import("podman", "nginx", `CMD ["sh","-c","echo hello >/index.html; exec httpd -f -h /"]`), m.Import("podman", "busybox"))
		good(t, m.RunEnv(nil, "[engine]\ninfra_image = \"nginx\"\ninfra_command = \"sleep 1000000\"\n",
			"sh", "-c", "mkdir /etc/containers/containers.conf.d && cat >/etc/containers/containers.conf.d/infra.conf"))
	}
	must(t, ms[0].StartPodman())
	all := commandsOf(t, "../docs/podman.md")
	if len(all) < 12 {
		t.Errorf("the page shows only %d commands", len(all))
	}
	path := "PATH=" + bin + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	for _, c := range all {
		c.command = forThisPodman(t, c.command)
		eventually(t, settle, func() error { // names take a moment to reach other hosts
			r := ms[c.host].RunEnv([]string{path}, "", "sh", "-c", addressed(c.command))
			if r.RC != 0 || r.Err != nil || strings.Contains(c.command, "wget") && r.Stdout != "hello\n" {
				return fmt.Errorf("docs/podman.md:%d: host%d$ %s: %v", c.line, c.host+1, c.command, r)
			}
			return nil
		})
	}
}

// Labels are found although Podman has many events, or has forgotten those about the container.
func TestPodmanEvents(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	m := podmans(t, 1)[0]
	const events = "/run/libpod/events/events.log"
	good(t, m.RunEnv(nil, "[engine]\nevents_logfile_max_size = \"1g\"\n", "sh", "-c", "cat >/etc/containers/containers.conf.d/events.conf"))
	check := fmt.Sprintf(`{"ID":"%064x","Image":"i","Name":"old","Status":"health_status","Time":"2020-01-01T00:00:00Z","Type":"container","Attributes":{}}`, 1)
	good(t, m.RunEnv(nil, strings.Repeat(check+"\n", 200000), "sh", "-c", "cat - "+events+" >/run/new; mv /run/new "+events))
	out := good(t, m.Podman("run", "--rm", "--network", "none", "--label", "weave=true", lab.ImageName, "ip", "-4", "-o", "addr", "show", "ethwe"))
	if !strings.Contains(out, "inet") {
		t.Errorf("behind many events a container starts with\n%s", out)
	}
	good(t, m.Podman("run", "-d", "--name", "known", "--network", "none", "--label", "weave=true", lab.ImageName))
	good(t, m.Podman("create", "--name", "new", "--network", "none", "--label", "weave=true", lab.ImageName))
	good(t, m.Run("rm", events))
	good(t, m.Podman("restart", "-t", "0", "known"))
	if out := good(t, m.Podman("exec", "known", "ip", "-4", "-o", "addr", "show", "ethwe")); !strings.Contains(out, "inet") {
		t.Errorf("without its event a container that was attached restarts with\n%s", out)
	}
	good(t, m.Podman("start", "new"))
	eventually(t, settle, func() error {
		out := m.Podman("exec", "new", "sh", "-c", "ip -4 -o addr show ethwe; cat /etc/resolv.conf").Stdout
		if !strings.Contains(out, "inet") || !strings.Contains(out, "search weave.local") || !strings.Contains(m.Log(), "container=new") {
			return fmt.Errorf("without its event a container that is new has\n%s", out)
		}
		return nil
	})
	had := shown(t, m, "known")
	must(t, m.Crash(), m.Boot())
	// The events are gone, and Podman starts its containers before weave is there.
	good(t, m.Run(append([]string{"sh", "-c", `podman start known & "$@" && wait $!`, "sh"}, append(weaveCommand(t, m), "launch")...)...))
	if got := shown(t, m, "known"); got != had {
		t.Errorf("after a reboot %q became %q", had, got)
	}
}

// With Podman's service, containers are known by name and are attached again after a restart.
func TestPodmanService(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needs(t, "podman", "runc", "busybox")
	m := machines(t, 1)[0]
	must(t, m.Import("podman", lab.ImageName, idles), m.StartPodman())
	good(t, m.Weave("launch", "--runtime=podman"))
	good(t, m.Podman("run", "-d", "--name", "c", "--network", "none", lab.ImageName))
	eventually(t, settle, func() error {
		if r := m.Weave("attach", "10.2.1.7/24", "c"); r.RC != 0 {
			return fmt.Errorf("%v", r)
		}
		return nil
	})
	had := shown(t, m, "c")
	good(t, m.Podman("restart", "-t", "0", "c"))
	eventually(t, settle, func() error {
		if got := shown(t, m, "c"); got != had {
			return fmt.Errorf("%q became %q", had, got)
		}
		return nil
	})
	must(t, m.KillPodman(), m.StartPodman())
	good(t, m.Podman("restart", "-t", "0", "c"))
	eventually(t, settle, func() error {
		if got := shown(t, m, "c"); got != had {
			return fmt.Errorf("%q became %q", had, got)
		}
		return nil
	})
	if got := good(t, m.Podman("exec", "c", "ip", "-4", "-o", "addr", "show", "ethwe")); !strings.Contains(got, "10.2.1.7/24") {
		t.Errorf("inside there is %q", got)
	}
	good(t, m.Podman("rm", "-f", "-t", "0", "c"))
}

// Tests rootless Podman with rootless weave on two machines: the hook, user namespace modes, names and restarts.
func TestRootlessPodman(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needs(t, "podman", "runc", "busybox", "newuidmap", "slirp4netns")
	ms := machines(t, 2)
	image, err := lab.Image()
	must(t, err)
	for i, m := range ms {
		good(t, m.AsUserWith(string(image), "podman", "import", "-q", "--change", idles, "-", lab.ImageName))
		var to []string
		if i > 0 {
			to = []string{ms[0].Host.IP}
		}
		good(t, m.WeaveAsUser(append([]string{"launch", "--http-addr", "", "--status-addr", ""}, to...)...))
		good(t, m.WeaveAsUser("setup-podman"))
	}
	one, two := ms[0], ms[1]
	podman := func(m *lab.Machine, args ...string) lab.Result {
		return m.AsUser(append([]string{"podman"}, args...)...)
	}
	good(t, podman(one, "run", "-d", "--name", "web", "--network", "none", "--label", "weave=true", lab.ImageName))
	had := good(t, one.WeaveAsUser("ps"))
	f := strings.Fields(had)
	if len(f) < 3 {
		t.Fatalf("ps shows %q", had)
	}
	addr, _, _ := strings.Cut(f[2], "/")
	eventually(t, settle, func() error {
		if got := strings.TrimSpace(two.WeaveAsUser("dns-lookup", "web").Stdout); got != addr {
			return fmt.Errorf("web is %q", got)
		}
		return nil
	})
	for name, mode := range map[string][]string{
		"none": {"--network", "none"}, "slirp": nil, "keep-id": {"--network", "none", "--userns", "keep-id", "--user", "0"},
		"auto": {"--network", "none", "--userns", "auto"},
	} {
		args := append([]string{"run", "--rm", "--cap-add", "NET_RAW", "--label", "weave.cidr=net:default"}, mode...)
		out := good(t, podman(two, append(args, lab.ImageName, "sh", "-c", "ping -c1 -W5 "+addr+"; nslookup web.weave.local")...))
		if !strings.Contains(out, "1 packets received") || !strings.Contains(out, "Address: "+addr) {
			t.Errorf("%s:\n%s", name, out)
		}
	}
	good(t, podman(two, "pod", "create", "--name", "pod", "--network", "none", "--infra-image", lab.ImageName, "--infra-command", "sleep 1000000"))
	for _, name := range []string{"first", "second"} {
		good(t, podman(two, "run", "-d", "--pod", "pod", "--name", name, "--cap-add", "NET_RAW", "--label", "weave=true", lab.ImageName))
	}
	if got := good(t, two.WeaveAsUser("ps")); strings.Contains(got, "\n") || !strings.Contains(got, "/") {
		t.Errorf("a pod of two is attached as\n%s", got)
	}
	good(t, podman(two, "rm", "-f", "-t", "0", "first"))
	if out := good(t, podman(two, "exec", "second", "ping", "-c1", "-W5", addr)); !strings.Contains(out, "1 packets received") {
		t.Errorf("the second of a pod lost its network with the first:\n%s", out)
	}
	traces(t, one.WeaveAsUser, "web nosuch", "unknown-name", "does not answer: podman on")
	must(t, two.StartUserEngine("podman"))
	prints(t, `Podman: \d`, two.WeaveAsUser, "status") // a command waits only two seconds for the connection
	traces(t, one.WeaveAsUser, "second web", "none", "a query from second")
	good(t, podman(two, "run", "-d", "--name", "lone", "--network", "none", "--userns", "auto", "--add-host", "web:10.47.255.9", lab.ImageName))
	traces(t, one.WeaveAsUser, "web lone", "not-attached", "'weave attach lone'")
	good(t, two.WeaveAsUser("attach", "lone"))
	traces(t, one.WeaveAsUser, "lone web", "wrong-address")
	good(t, podman(two, "pod", "rm", "-f", "-t", "0", "pod"))
	good(t, podman(one, "restart", "-t", "0", "web"))
	if got := good(t, one.WeaveAsUser("ps")); got != had {
		t.Errorf("a restart made %q of %q", got, had)
	}
	good(t, one.WeaveAsUser("stop"))
	good(t, one.WeaveAsUser("launch", "--http-addr", "", "--status-addr", ""))
	if got := good(t, one.WeaveAsUser("ps")); got != had {
		t.Errorf("a relaunch made %q of %q", got, had)
	}
	good(t, podman(one, "rm", "-f", "-t", "0", "web"))
	if got := good(t, one.WeaveAsUser("ps")); got != "" {
		t.Errorf("what was removed is still attached: %q", got)
	}
}
