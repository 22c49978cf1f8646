package netnstests

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

const (
	ethernetGuide = "../docs/ethernet.md"
	floating      = "10.47.0.100"
)

// imageWith returns lab.Image with some programs of this machine, their libraries, and further files by their paths.
func imageWith(t *testing.T, files map[string]string, programs ...string) string {
	t.Helper()
	for _, name := range programs {
		path, err := exec.LookPath(name)
		must(t, err)
		libraries, err := exec.Command("ldd", path).Output()
		must(t, err)
		for _, from := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), path) {
			text, err := os.ReadFile(from)
			must(t, err)
			files[from] = string(text)
		}
	}
	base, err := lab.Image()
	must(t, err)
	var image bytes.Buffer
	w := tar.NewWriter(&image)
	for r := tar.NewReader(bytes.NewReader(base)); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		must(t, err)
		if _, replaced := files["/"+h.Name]; !replaced {
			must(t, w.WriteHeader(h))
			_, err = io.Copy(w, r)
			must(t, err)
		}
	}
	for path, text := range files {
		must(t, w.WriteHeader(&tar.Header{Name: path[1:], Mode: 0o755, Size: int64(len(text))}))
		_, err := io.WriteString(w, text)
		must(t, err)
	}
	must(t, w.Close())
	return image.String()
}

// importServers gives the engine the images of the guide, with the real keepalived and Avahi.
func (h engineHost) importServers(t *testing.T) {
	t.Helper()
	image := imageWith(t, map[string]string{
		"/etc/passwd": "root:x:0:0::/:/bin/sh\navahi:x:0:0::/:/bin/sh\n",
		"/etc/group":  "root:x:0:\navahi:x:0:\n",
		"/etc/bus.conf": `<busconfig><listen>unix:path=/run/bus</listen><policy context="default"><allow own="*"/>` +
			`<allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>`,
		"/etc/keepalived/keepalived.config-opts": "none\n", // Debian's build reads it
		"/etc/avahi/avahi-daemon.conf":           "[server]\n",
		"/lb":                                    "hostname >/index.html; httpd -h /; exec keepalived --dont-fork --log-console --vrrp",
		"/avahi":                                 "dbus-daemon --config-file /etc/bus.conf --fork; exec avahi-daemon --no-drop-root --no-chroot --no-rlimits",
	}, "keepalived", "avahi-daemon", "avahi-resolve", "dbus-daemon")
	writeOn(t, h.Machine, "/run/servers.tar", image)
	for _, name := range []string{"lb", "avahi"} {
		good(t, h.client("import", "--change", `CMD ["sh","/`+name+`"]`, "--change", "ENV PATH=/bin:/usr/bin:/usr/sbin",
			"--change", "ENV DBUS_SYSTEM_BUS_ADDRESS=unix:path=/run/bus", "/run/servers.tar", name))
	}
	h.importImage(t)
	good(t, h.client("tag", lab.ImageName, "busybox"))
}

// problems lists the problems of the host's status, in brackets.
func (h engineHost) problems(...string) lab.Result { return h.weave("report", "-f", "{{.Problems}}") }

// The commands in docs/ethernet.md work with the real keepalived and Avahi under "default deny", and the label opens nothing else.
func TestEthernetGuide(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needsDrivers(t)
	needs(t, "dockerd", "docker", "keepalived", "avahi-daemon", "avahi-resolve", "dbus-daemon")
	for name, kind := range map[string]engineHost{"docker": {engine: "docker"}, "podman": {engine: "podman"}, "podman as user": {engine: "podman", user: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			one, two := followEthernetGuide(t, kind)
			dropsAreReported(t, one, two)
			staysReserved(t, one, two)
			floatsBack(t, one, two)
			prints(t, `^\[\]$`, two.problems)
			if kind.engine == "podman" { // nothing reports this removal
				two.stopEngine(t)
			}
			good(t, two.client("rm", "lb2"))
			good(t, one.client("kill", "lb1"))
			good(t, one.client("rm", "lb1"))
			succeeds(t, two.weave, "expose", floating+"/12") // the reservation ends with the last holder
		})
	}
}

// followEthernetGuide returns two hosts on which the guide's commands have run: lb1 on the first has stopped, and lb2 has the address.
func followEthernetGuide(t *testing.T, kind engineHost) (one, two engineHost) {
	hosts := []engineHost{kind, kind}
	conf := codeBlock(t, ethernetGuide, "conf")
	if kind.engine == "docker" {
		conf = strings.ReplaceAll(conf, "eth0", "ethwe0")
	}
	for i, m := range machines(t, 2) {
		hosts[i].Machine = m
		hosts[i].startEngine(t)
		hosts[i].importServers(t)
		usersWeave(t, m)
		writeOn(t, m, "/run/guide/keepalived.conf", conf)
		good(t, hosts[i].launch("--runtime", kind.engine, hosts[0].Host.IP))
	}
	one = hosts[0]
	two = hosts[1]
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(one.client("logs", "lb1"), two.client("logs", "lb2"), one.client("logs", "printer"), one.weave("status", "--all-hosts"))
		}
	})
	all := commandsOf(t, ethernetGuide)
	if len(all) < 10 {
		t.Errorf("the page shows only %d commands", len(all))
	}
	for _, c := range all {
		if strings.Contains(c.command, " stop ") {
			hearsMaster(t, one, two)
		}
		eventually(t, settle, func() error {
			r := hosts[c.host].as("sh", "-c", "cd /run/guide; PATH=/run/bin:$PATH; "+strings.ReplaceAll(c.command, "podman", kind.engine))
			switch {
			case c.prints != "" && r.Stdout != c.prints:
				return fmt.Errorf("%s:%d: %v\nwant %q", ethernetGuide, c.line, r, c.prints)
			case r.RC != 0 || r.Err != nil:
				t.Fatalf("%s:%d: %v", ethernetGuide, c.line, r)
			}
			return nil
		})
	}
	return one, two
}

// hearsMaster checks that lb2 stays the backup for longer than it waits for an advertisement, and that two holders are no problem.
func hearsMaster(t *testing.T, one, two engineHost) {
	t.Helper()
	log := func(args ...string) lab.Result { return two.as("sh", "-c", two.engine+" logs lb2 2>&1") }
	prints(t, "Entering BACKUP STATE", log)
	if out := good(t, two.in("lb2")("sh", "-c", "sleep 4; ip addr")); strings.Contains(out, floating) {
		t.Errorf("both have the address:\n%s", out)
	}
	prints(t, `^\[\]$`, one.problems)
	prints(t, `^\[\]$`, two.problems)
	prints(t, "arrives at lb1", two.weave, "trace", "client", floating, "80")
	if r := two.weave("trace", "client", floating); !strings.Contains(r.Stdout, "policy") || r.RC == 0 {
		t.Errorf("want the policy to deny ping to the address: %v", r)
	}
}

// dropsAreReported checks that a container can use neither an address without the label, nor another's address with it.
func dropsAreReported(t *testing.T, one, two engineHost) {
	t.Helper()
	const stray = "10.47.0.101"
	victim := addressOnly(strings.Fields(good(t, two.weave("ps", "client")))[2])
	good(t, one.client(words("run -d --name stranger --network weave --cap-add NET_ADMIN --cap-add NET_RAW -l app=lb -l weave.allow-addresses=%s,10.47.1.1 busybox", victim)...))
	device := good(t, one.in("stranger")("sh", "-c", "ip -o -4 addr | awk '/\\/12 / { print $2 }'"))
	for _, a := range []string{stray, "10.47.1.1"} {
		good(t, one.in("stranger")("ip", "addr", "add", a+"/32", "dev", device))
	}
	two.reaches(t, "client", "10.47.1.1")
	prints(t, "stranger may not use "+victim+" .*given it to client on", one.problems)
	good(t, one.in("stranger")("ip", "addr", "add", victim+"/32", "dev", device))
	if r := one.in("stranger")("arping", "-c1", "-w1", "-I", device, "-s", victim, floating); !strings.Contains(r.Stdout, "Received 0 response") {
		t.Errorf("the label covers another's address: %v", r)
	}
	good(t, one.in("stranger")("ip", "addr", "del", victim+"/32", "dev", device))
	if out := good(t, one.problems()); strings.Contains(out, "keeps dropping") {
		t.Errorf("a stray packet is a problem:\n%s", out)
	}
	r := two.weave("trace", "--json", "client", stray, "80")
	if !strings.Contains(r.Stdout, `"forbidden-address"`) || !strings.Contains(r.Stdout, "weave.allow-addresses="+stray) {
		t.Errorf("want the guard as the cause, and the label as the remedy: %v", r)
	}
	prints(t, "keeps dropping packets of the container stranger, which sends from "+stray+".* label weave.allow-addresses="+stray, one.problems)
	good(t, one.in("stranger")("ip", "addr", "del", stray+"/32", "dev", device))
	eventually(t, settle, func() error {
		if out := good(t, one.problems()); strings.Contains(out, "keeps dropping") {
			return fmt.Errorf("the problem outlasts the drops:\n%s", out)
		}
		return nil
	})
	if got := good(t, two.weave("expose", "net:10.47.1.0/30")); got != "10.47.1.2" {
		t.Errorf("the host got %s, want the address that no label has", got)
	}
	good(t, one.client("rm", "-f", "stranger"))
	const remedy = "write " + floating + " for the address"
	r = one.client(words("run -d --name typo --network weave -l weave.allow-addresses=%s/12 busybox", floating)...)
	if one.engine == "docker" { // it reveals the labels when the driver can no longer refuse
		prints(t, "container typo .*"+remedy, one.problems)
	} else {
		bad(t, r, remedy)
	}
	good(t, one.client("rm", "-f", "typo"))
}

// staysReserved checks that nobody gets the address while one holder is stopped and the other's daemon is down.
func staysReserved(t *testing.T, one, two engineHost) {
	t.Helper()
	refused := func(h engineHost, holder string) {
		t.Helper()
		bad(t, h.weave("expose", floating+"/12"), "reserved by the label weave.allow-addresses of "+holder)
	}
	bad(t, one.client("run", "--rm", "--network", "weave", "--ip", floating, "busybox", "true"), "reserved by the label")
	good(t, two.weave("stop"))
	good(t, one.weave("stop"))
	good(t, one.launch("--resume"))
	refused(one, "lb1")
	good(t, two.launch("--resume"))
	refused(two, "lb2")
	prints(t, "^lb2$", two.in("client"), "timeout", "2", "wget", "-qO-", floating)
}

// floatsBack checks that gratuitous ARP moves the address to the other host at once, while the client's cache has the old holder.
func floatsBack(t *testing.T, one, two engineHost) {
	t.Helper()
	good(t, one.client("start", "lb1"))
	prints(t, "^lb2$", two.in("client"), "timeout", "2", "wget", "-qO-", floating)
	good(t, two.client("kill", "lb2"))
	prints(t, floating, one.in("lb1"), "ip", "addr")
	mac := strings.Fields(good(t, one.weave("ps", "lb1")))[1]
	eventually(t, 2*time.Second, func() error { // the client sends nothing, so it does not ask
		if out := good(t, two.in("client")("ip", "neigh", "show", floating)); !slices.Contains(strings.Fields(out), mac) {
			return fmt.Errorf("the client has %q, want %s", out, mac)
		}
		return nil
	})
	if got := good(t, two.in("client")("timeout", "2", "wget", "-qO-", floating)); got != "lb1" {
		t.Errorf("%s answers, want lb1", got)
	}
}
