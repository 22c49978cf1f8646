package netnstests

import (
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// survivesRestarts checks that containers and pods that join by these flags keep their names however Podman restarts them.
func survivesRestarts(t *testing.T, h engineHost, flags string) {
	run := func(format string, args ...any) { good(t, h.client(words(format, args...)...)) }
	run("run -d --name guest %s %s", flags, lab.ImageName)
	run("run -d --name web --restart always %s %s", flags, lab.ImageName)
	run("restart web")
	h.reaches(t, "guest", "web")
	h.client("exec", "web", "kill", "1")
	prints(t, "^running 1$", h.client, "inspect", "-f", "{{.State.Status}} {{.RestartCount}}", "web")
	h.reaches(t, "guest", "web")
	run("pod create --name shop %s", flags)
	run("pod start shop")
	run("pod restart shop")
	h.reaches(t, "guest", "shop")
}

func TestPodmanLabelHabits(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	eachPodman(t, func(t *testing.T, h engineHost) {
		t.Run("restarts", func(t *testing.T) { survivesRestarts(t, h, "--label weave=true") })
		t.Run("lingering namespace", func(t *testing.T) { // as Podman's service holds it
			run := words("run -d --name old -l weave.cidr=10.32.9.9/12 %s", lab.ImageName)
			hold := func() {
				pid := good(t, h.client("inspect", "-f", "{{.State.Pid}}", "old"))
				good(t, h.Run("ip", "netns", "attach", "held"+pid, pid))
			}
			good(t, h.client(run...))
			h.reaches(t, "guest", "old")
			hold()
			good(t, h.client("restart", "old"))
			h.reaches(t, "guest", "old")
			hold()
			good(t, h.client("rm", "-f", "old"))
			good(t, h.client(run...))
			h.reaches(t, "guest", "old")
			prints(t, "^0$", h.Run, "sh", "-c", `for n in /run/netns/held*; do nsenter --net=$n ip -o link; done | grep -c ethwe; true`)
		})
		t.Run("own name", func(t *testing.T) {
			run := words("run --rm --network slirp4netns -l weave.cidr=10.2.1.7/24 -h node --add-host far:192.0.2.7")
			if got := good(t, h.client(append(run, lab.ImageName, "sh", "-c", "hostname -i; grep -c far /etc/hosts")...)); got != "10.2.1.7\n1" {
				t.Errorf("its own address, and lines of --add-host: %q", got)
			}
			writeOn(t, h.Machine, "/run/hosts", "192.0.2.8 node\n")
			prints(t, "^192.0.2.8 node$", h.client, words("run --rm -l weave=true -h node -v /run/hosts:/etc/hosts %s cat /etc/hosts", lab.ImageName)...)
		})
		t.Run("kube play", func(t *testing.T) {
			writeOn(t, h.Machine, "/run/pod.yaml", `{apiVersion: v1, kind: Pod, metadata: {name: kube, labels: {weave: "true"}},
				spec: {containers: [{name: a, image: "localhost/`+lab.ImageName+`", imagePullPolicy: Never, command: [/bin/sleep, "1000"]}]}}`)
			good(t, h.client("kube", "play", "/run/pod.yaml"))
			addr := prints(t, `^10\.`, h.weave, "dns-lookup", "kube-a")
			h.resolves(t, "guest", "kube", addr)
			prints(t, addr, h.client, "exec", "kube-a", "/bin/hostname", "-i")
		})
	})
}

// An attach right after the launch waits for a service that is slow to answer.
func TestPodmanAttachAfterLaunch(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	m := podmans(t, 1)[0]
	good(t, m.Weave("stop"))
	good(t, m.Podman("run", "-d", "--name", "web", "--network", "none", lab.ImageName))
	must(t, m.StartPodman(), m.PausePodman(true))
	good(t, m.Weave("launch"))
	resumed := make(chan error)
	time.AfterFunc(time.Second, func() { resumed <- m.PausePodman(false) })
	r := m.Weave("attach", "10.2.1.7/24", "web")
	if must(t, <-resumed); good(t, r) != "10.2.1.7" {
		t.Error(r)
	}
}

func TestPodmanNetworksHabits(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	eachPodman(t, func(t *testing.T, h engineHost) {
		bad(t, h.client(words("network create -d weave -o mtu=big inner")...), "an MTU is a number")
		good(t, h.client(words("network create -d weave --internal inner")...))
		t.Run("restarts", func(t *testing.T) { survivesRestarts(t, h, "--network inner") })
		t.Run("internal multicast", func(t *testing.T) { prints(t, "dev eth0", h.client, words("exec web ip route get 239.1.1.1")...) })
		t.Run("slow runtime", func(t *testing.T) {
			// A process enters and leaves the namespace. Then the runtime pauses for longer than the interval of the daemon's checks.
			writeOn(t, h.Machine, "/run/slow/runc", `#!/bin/sh
for a; do
	[ "$last" != --bundle ] || { nsenter --net="$(grep -o '/run[^"]*/netns-[^"]*' "$a/config.json")" sleep 0.5 && sleep 6; } || exit 1
	last=$a
done
PATH=/usr/sbin:/usr/bin exec runc "$@"
`)
			good(t, h.Run("chmod", "755", "/run/slow/runc"))
			if got := good(t, h.client(append(words("--runtime /run/slow/runc run --rm --network inner"), podmanAsks("http://web")...)...)); got != "hello" {
				t.Errorf("web answers %q", got)
			}
			succeeds(t, h.Run, "sh", "-c", "! pgrep -f 'netavark [h]old'")
		})
		t.Run("Docker's API", func(t *testing.T) {
			h.startEngine(t)
			good(t, h.as("sh", "-c", "docker -H unix://$(podman info -f '{{.Host.RemoteSocket.Path}}' | sed s,unix://,,) network create -d weave composed"))
			good(t, h.client(words("network create -d weave --disable-dns nameless")...))
			prints(t, "^true\nfalse$", h.client, words("network inspect -f {{.DNSEnabled}} composed nameless")...)
			good(t, h.client("run", "-d", "--name", "db", "--network", "composed", lab.ImageName))
			prints(t, "^hello$", h.client, append(words("run --rm --network composed"), podmanAsks("http://db")...)...)
		})
	})
}
