package netnstests

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// TestDockerMigrateOneByOne moves three hosts through a gateway, under traffic. One of them goes back and moves again.
func TestDockerMigrateOneByOne(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := newMigration(t, 3)
	gateway, two, three := m.hosts[0], m.hosts[1], m.hosts[2]
	good(t, two.Docker(words("network create -d weavemesh --ipam-driver weavemesh --subnet 10.40.7.0/24 "+
		"--label com.docker.compose.project=shop --label com.docker.compose.network=default shop_default")...))
	m.byOldProxy(gateway, "proxy1", "")
	m.byOldProxy(two, "proxy2", "--restart always")
	m.byOldProxy(two, "fixed2", "-e WEAVE_CIDR=10.40.7.7/24")
	m.byOldAttach(two, "attach2")
	m.byPlugin(two, "plugin2", "weave")
	m.byPlugin(two, "shop2", "shop_default")
	for i, network := range []string{"shop_default", "weave"} { // two projects with the same service
		good(t, two.Docker("run", "-d", "--network", network, "--network-alias", "db", "--ip", fmt.Sprintf("10.40.%d.99", 7+i), lab.ImageName))
	}
	m.byPlugin(three, "plugin3", "weave")
	m.byOldProxy(two, "stopped-proxy2", "")
	m.byPlugin(two, "stopped-plugin2", "weave")
	m.stop("stopped-proxy2")
	m.stop("stopped-plugin2")
	m.stream("proxy1", "attach2")
	m.stream("attach2", "plugin3")
	m.stream("plugin3", "proxy1")
	m.holds("on Weave Net")

	// With this name the uplink looks like that of fastdp, which a gateway must give up.
	good(t, gateway.Run("sh", "-ec", "ip link set vethwe-pcap down; ip link set vethwe-pcap name vethwe-datapath; ip link set vethwe-datapath up"))
	m.pauses("host1 became the gateway", "proxy1", "plugin3", func() { gateway.migrate(t, "--gateway") })
	prints(t, "^--no-fastdp", gateway.Docker, "container", "inspect", "-f", "{{index .Args 0}}", "weave")
	good(t, gateway.Run("ip", "link", "show", "vethwe-pcap"))
	gateway.migrate(t, "--gateway")
	gateway.oldContainerIs(t, "running always")
	for _, command := range []string{"ps", "env", "expose", "attach proxy1", "dns-add proxy1 -h other.weave.local"} {
		bad(t, gateway.Weave(strings.Fields(command)...), "use Weave Net's script")
	}
	unchangedBy(t, three, func() { bad(t, three.Weave("migrate", "--gateway"), "gateway") })

	m.pauses("host2 moved", "proxy2", "plugin3", func() {
		if out := two.migrate(t); !strings.Contains(out, "renew their routes") || strings.Contains(out, "WARNING") {
			t.Errorf("host2 moved with:\n%s", out)
		}
	})
	two.hasMoved(t)
	bad(t, two.Weave("rmpeer", "old-host3"), "--finish")
	m.start(two, "stopped-proxy2")
	m.start(two, "stopped-plugin2")
	m.byNewProxy(two, "late2")
	m.byOldProxy(three, "late3", "")
	m.byPlugin(gateway, "late1", "weave")
	m.stream("late3", "late2")
	m.holds("with new containers on both sides")
	if got := m.tenants["shop2"].ask(forA("db")); got != "10.40.7.99" {
		t.Errorf("the shop's db is %q", got)
	}
	if got := m.tenants["plugin3"].ask(forA("db.weave.local")); got != "10.40.8.99" {
		t.Errorf("outside the shop, db is %q", got)
	}
	for _, name := range []string{"stopped-proxy2", "stopped-plugin2", "late2"} {
		if addr := m.tenants[name].addr(); addr < "10.40." || addr >= "10.46." {
			t.Errorf("%s got %s, which a host on Weave Net may give out", name, addr)
		}
	}

	m.pauses("host2 went back", "proxy2", "plugin3", func() { two.migrate(t, "--back") })
	two.isBack(t)
	m.stop("stopped-plugin2")
	if err := lab.Eventually(soon, func() error { return m.resolves(m.tenants["plugin3"]) }); err != nil {
		t.Errorf("after a container stopped on the host that went back: %v", err)
	}
	m.byPlugin(two, "back2", "weave")
	m.pauses("host2 moved again", "plugin2", "plugin3", func() { two.migrate(t) })
	m.stop("back2")
	m.stop("late1")
	m.holds("with containers stopped on both sides")
	// The proxy registers a name last, so a container that starts during the move has an address but no name.
	three.call(t, "DELETE", "/name/"+good(t, three.Docker("inspect", "-f", "{{.Id}}", "late3"))+"/"+m.tenants["late3"].addr())
	m.pauses("host3 moved", "plugin3", "proxy2", func() { three.migrate(t) })
	m.pauses("the gateway moved", "proxy1", "proxy2", func() { gateway.migrate(t) })
	for _, h := range m.hosts {
		h.hasMoved(t)
		prints(t, `(?s)(established +encrypted.*\(old-host\d\).*){2}`, h.Weave, "status", "connections")
	}
	prints(t, `00:00:00:00:00:02\(old-host2\)`, two.Weave, "status")

	good(t, two.Weave("stop"))
	good(t, two.Weave("launch", "--resume"))
	m.holds("after weave restarted")
	for _, name := range []string{"proxy2", "fixed2"} {
		if !m.restart(name) {
			t.Errorf("%s has another address after a restart", name)
		}
	}
	m.restart("plugin2")
	m.restart("shop2")
	m.holds("after containers restarted")
	succeeds(t, two.Weave, "ipam", "check")
}

// TestDockerMigrateAllAtOnce types the commands of the page on two hosts at once. Weave Net has no password, and weave gets one.
func TestDockerMigrateAllAtOnce(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := newMigrationWith(t, 2, 0, "")
	one, two := m.hosts[0], m.hosts[1]
	m.byOldProxy(one, "proxy1", "")
	m.byOldAttach(one, "attach1")
	m.byPlugin(two, "plugin2", "weave")
	m.stream("attach1", "plugin2")
	m.holds("on Weave Net")

	lines := slices.Collect(strings.Lines(codeBlock(t, "../docs/migration.md", "sh")))
	if len(lines) != 4 {
		t.Fatalf("the page begins with %q, want four commands", lines)
	}
	bin, err := lab.Binary()
	must(t, err)
	typing := func(line string) func() {
		return func() {
			must(t, onAll(m.hosts, func(h *oldHost) error {
				if r := h.Run("sh", "-c", `weave() { "$0" "$@"; }; sudo() { "$@"; }; `+line, bin); r.RC != 0 || r.Held {
					return fmt.Errorf("on host%d: %v", h.Host.Index, r)
				}
				return nil
			}))
		}
	}
	dryRun, move, back, finish := typing(lines[0]), typing(lines[1]), typing(lines[2]), typing(lines[3])

	unchangedBy(t, one, func() {
		for _, command := range []string{"migrate", "migrate --gateway", "migrate --dry-run"} {
			bad(t, one.Weave(strings.Fields(command)...), "set WEAVE_PASSWORD")
		}
	})
	for _, h := range m.hosts {
		h.Host.Env = append(h.Host.Env, "WEAVE_PASSWORD="+oldPassword)
	}
	unchangedBy(t, one, dryRun)
	m.pauses("all moved", "proxy1", "plugin2", move)
	one.hasMoved(t)
	prints(t, "Encryption: enabled", one.Weave, "status")
	unchangedBy(t, one, move)
	good(t, one.Docker("rm", "weave")) // as a stray launch of Weave Net does
	m.pauses("all went back", "proxy1", "plugin2", back)
	one.isBack(t)
	prints(t, "^"+lab.ImageName, one.Docker, "container", "inspect", "-f", "{{.Config.Image}}", "weave") // or its script refuses it
	unchangedBy(t, one, back)
	m.pauses("all moved again", "proxy1", "plugin2", move)
	bad(t, one.Weave("reset"), "--finish")
	m.pauses("all finished", "proxy1", "plugin2", finish)
	finish()
	bad(t, one.Weave("migrate", "--back"), "Weave Net")

	left := strings.Fields(good(t, one.Run("sh", "-ec", "docker ps -a --format 'container:{{.Names}}'; ls /sys/class/net; iptables-save")))
	for _, word := range []string{"container:weave", "container:weave-net-spare", "container:weavedb", "container:" + oldVolumes, "vethwe-bridge", ":WEAVE-CANARY", ":WEAVE-EXPOSE"} {
		if slices.Contains(left, word) {
			t.Errorf("%s is left", word)
		}
	}
	for _, file := range []string{oldConflist, oldPlugin} {
		if _, err := os.Lstat(one.Path(file)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is left: %v", file, err)
		}
	}
	good(t, one.Weave("stop"))
	good(t, one.Weave("launch", "--resume"))
	m.restart("proxy1")
	m.byPlugin(two, "late2", "weave")
	good(t, two.Docker(words("run -d --name named2 -h host-name2.weave.local --net weave %s", lab.ImageName)...))
	m.names["host-name2.weave.local"] = m.started(two, "named2").addr() // Weave Net's plugin registers both names too
	m.holds("after restarts without Weave Net")

	good(t, one.Weave("reset"))
	good(t, one.Weave("launch", "--password", oldPassword, two.Host.IP))
	prints(t, "established +encrypted", one.Weave, "status", "connections")
}

// unchangedBy checks that f leaves a host's shape as it is.
func unchangedBy(t *testing.T, h *oldHost, f func()) {
	t.Helper()
	before := h.shape(t)
	f()
	if diff := cmp.Diff(before, h.shape(t)); diff != "" {
		t.Errorf("host%d changed (-before +after):\n%s", h.Host.Index, diff)
	}
}

// TestDockerMigrateDoesNoHarm runs weave's other commands beside Weave Net, running and stopped. Then it moves the stopped host, which stays open.
func TestDockerMigrateDoesNoHarm(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := newMigrationWith(t, 1, 0, "")
	h := m.hosts[0]
	m.byOldProxy(h, "proxy1", "")
	harmless := func() {
		for _, command := range []string{"launch", "launch --port 7000", "reset", "reset --force", "migrate --finish"} {
			bad(t, h.Weave(strings.Fields(command)...), "weave migrate")
		}
		for _, command := range []string{"check", "env"} {
			if r := h.Weave(command); !strings.Contains(r.Stdout+r.Stderr, "weave migrate") {
				t.Errorf("weave migrate is not named: %v", r)
			}
		}
		bad(t, h.Weave("migrate"), "--open")
		h.migrate(t, "--open", "--dry-run")
	}
	unchangedBy(t, h, harmless)
	m.holds("beside Weave Net")

	good(t, h.Docker("stop", "weave"))
	unchangedBy(t, h, harmless)
	delete(m.names, "exposed1.weave.local") // Weave Net saves no names
	delete(m.names, "printer1.weave.local")
	h.migrate(t, "--open")
	h.hasMoved(t)
	good(t, h.Weave("restart"))
	prints(t, "Encryption: disabled", h.Weave, "status")
	m.holds("after a stopped host moved")
}

// killAfter is a script that runs a command and kills it when it announces step $1. It prints that line, or nothing if the command
// succeeds with fewer steps.
const killAfter = `n=$1
shift
[ -p /run/steps ] || mkfifo /run/steps
"$@" >/run/steps &
exec </run/steps
while read -r line; do
  if [ "${line%% *}" = - ] && [ $((n -= 1)) -eq 0 ]; then
    kill -9 $!
    wait $!
    echo "\"$line\""
    exit 0
  fi
done
wait $!`

// killedAt runs weave migrate and kills it at a step. It returns the step's line, or "" if there is no such step.
func (h *oldHost) killedAt(t *testing.T, step int, args ...string) string {
	t.Helper()
	bin, err := lab.Binary()
	must(t, err)
	return good(t, h.Run(append([]string{"sh", "-c", killAfter, "sh", strconv.Itoa(step), bin, "migrate"}, args...)...))
}

// steps returns the number of steps that weave migrate would take.
func (h *oldHost) steps(t *testing.T, args ...string) int {
	t.Helper()
	plan := h.migrate(t, append(args, "--dry-run")...)
	n := strings.Count(plan, "\n- ")
	if n < 2 {
		t.Fatalf("want several steps in %q", plan)
	}
	return n
}

// TestDockerMigrateKilled kills the command at each step of both directions. The next command goes on, or turns round.
func TestDockerMigrateKilled(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	begin := func(t *testing.T) (h *oldHost, move, back func(killed string)) {
		t.Parallel()
		m := newMigration(t, 2)
		h = m.hosts[0]
		m.byOldProxy(h, "proxy1", "")
		m.byOldAttach(h, "attach1")
		m.byPlugin(h, "plugin1", "weave")
		m.byOldProxy(m.hosts[1], "proxy2", "")
		m.hosts[1].migrate(t, "--gateway")
		m.holds("on Weave Net")
		holds := func(when string) {
			m.holds(when)
			// A lasting connection would wait ever longer between its retransmissions.
			to := m.tenants["proxy2"]
			_, err := lab.Transfer(m.tenants["plugin1"].NS, to.NS, to.addr()+":5001", 64<<10, settle)
			must(t, err)
		}
		move = func(killed string) {
			h.migrate(t)
			h.hasMoved(t)
			holds("on weave after a kill at " + killed)
		}
		back = func(killed string) {
			h.migrate(t, "--back")
			h.isBack(t)
			holds("on Weave Net after a kill at " + killed)
		}
		return h, move, back
	}
	t.Run("goes on", func(t *testing.T) {
		h, move, back := begin(t)
		for step, last := 1, h.steps(t); step <= last; step++ {
			move(h.killedAt(t, step))
			last = max(last, h.steps(t, "--back"))
			back(h.killedAt(t, step, "--back"))
		}
	})
	t.Run("turns round", func(t *testing.T) {
		h, move, back := begin(t)
		for i := range h.steps(t) {
			back(h.killedAt(t, i+1))
		}
		h.migrate(t)
		for i := range h.steps(t, "--back") {
			move(h.killedAt(t, i+1, "--back"))
		}
	})
}
