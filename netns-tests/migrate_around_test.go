package netnstests

import (
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// says runs weave migrate, which must succeed and print each of the texts.
func (h *oldHost) says(t *testing.T, args string, texts ...string) {
	t.Helper()
	out := h.migrate(t, strings.Fields(args)...)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("on host%d, weave migrate %s does not say %q:\n%s", h.Host.Index, args, text, out)
		}
	}
}

// TestDockerMigrateBrokenRouter moves a host whose Docker has become too new for Weave Net.
func TestDockerMigrateBrokenRouter(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := newMigration(t, 2)
	gateway, h := m.hosts[0], m.hosts[1]
	m.byOldProxy(gateway, "proxy1", "")
	m.byOldProxy(h, "stopped2", "--stop-timeout 0")
	m.byOldProxy(h, "proxy2", "--stop-timeout 0 --restart always")
	m.byPlugin(h, "plugin2", "weave")
	gateway.migrate(t, "--gateway")
	m.stop("plugin2")
	had := map[string]netip.Prefix{}
	for _, name := range []string{"stopped2", "proxy2"} {
		had[name] = m.tenants[name].prefix
		must(t, m.tenants[name].Close())
	}

	must(t, h.StopDocker())
	h.DockerEnv = "DOCKER_MIN_API_VERSION=1.44"
	must(t, h.startDocker())
	prints(t, "restarting", h.Docker, "container", "inspect", "-f", "{{.State.Status}}", "weave")
	delete(m.names, "exposed2.weave.local") // Weave Net saves no names
	delete(m.names, "printer2.weave.local")
	bad(t, h.Weave("launch"), "weave migrate")
	bad(t, h.Weave("migrate", "--gateway"), "cannot be the gateway")
	h.says(t, "--dry-run", "serves only 1.44", "proxy2 "+had["proxy2"].String(), "dns-add")

	file := h.Path(good(t, h.Docker("inspect", "-f", "{{(index .Mounts 0).Source}}", "weavedb")) + "/weavedata.db")
	whole, err := os.ReadFile(file)
	must(t, err)
	for _, size := range []int{0, 100, 2 * os.Getpagesize()} {
		must(t, os.WriteFile(file, whole[:size], 0o600))
		bad(t, h.Weave("migrate"), "cannot read the state of Weave Net")
	}
	must(t, os.WriteFile(file, whole, 0o600))

	h.migrate(t)
	h.hasMoved(t)
	for name, want := range had {
		if got := m.start(h, name).prefix; got != want {
			t.Errorf("%s has %s, want %s", name, got, want)
		}
	}
	m.start(h, "plugin2")
	m.byNewProxy(h, "late2")
	m.holds("after a host moved from its saved state")
	unchangedBy(t, h, func() { bad(t, h.Weave("migrate", "--back"), "DOCKER_MIN_API_VERSION") })
	gateway.migrate(t)
	prints(t, `^[^:]*$`, h.Weave, "status", "targets") // without the gateway's port
	h.migrate(t, "--finish")
	m.holds("after all moved")
	succeeds(t, h.Weave, "ipam", "check")
}

// TestDockerMigrateByRing moves a host that owns no addresses, lends it some, and leaves an owner behind that is down.
func TestDockerMigrateByRing(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	m := newMigrationWith(t, 3, 1, oldPassword)
	gateway, lender, down, spare := m.hosts[0], m.hosts[1], m.hosts[2], m.hosts[3]
	good(t, down.Docker("kill", "weave"))
	m.exposed = m.exposed[:2]
	m.names["exposed3.weave.local"], m.names["printer3.weave.local"] = noSuchName, noSuchName
	m.byOldProxy(gateway, "subnet1", "-e WEAVE_CIDR=net:10.33.1.0/24")
	good(t, spare.Docker(words("create --name subnet4 -e WEAVE_CIDR=net:10.33.1.0/24 %s", lab.ImageName)...))
	gateway.migrate(t, "--gateway")

	spare.says(t, "", "for addresses in 10.32.0.0/12", "for addresses in 10.33.1.0/24")
	good(t, spare.Docker("rm", "subnet4"))
	inSubnet := func(name, subnet string) lab.Result {
		return spare.Proxied(words("run -d --name %s -e WEAVE_CIDR=net:%s %s", name, subnet, lab.ImageName)...)
	}
	m.byNewProxy(spare, "proxy4")
	m.byPlugin(spare, "plugin4", "weave")
	good(t, inSubnet("subnet4", "10.33.1.0/24"))
	m.started(spare, "subnet4")
	bad(t, inSubnet("early4", "10.41.0.0/16"), "(old-host2). Run 'weave migrate' on one of them")
	bad(t, inSubnet("other4", "10.34.0.0/16"), "(old-host1). Run 'weave migrate' on one of them")
	m.holds("with containers on a spare host")

	lender.migrate(t)
	good(t, inSubnet("borrower4", "10.41.0.0/16"))
	borrowed := m.started(spare, "borrower4").addr()
	unchangedBy(t, spare, func() { bad(t, spare.Weave("migrate", "--back"), ":\ndocker stop borrower4") })
	lender.migrate(t, "--back")
	lender.isBack(t)
	if _, err := lender.request("PUT", fmt.Sprintf("/ip/other/%s/16", borrowed)); err == nil {
		t.Errorf("Weave Net gives out %s, which its host has lent", borrowed)
	}
	m.holds("after the lender went back")
	good(t, spare.Weave("stop"))
	bad(t, spare.Weave("migrate", "--back"), "docker stop borrower4")
	spare.migrate(t)
	m.stop("borrower4")
	if out := spare.migrate(t, "--back"); strings.Contains(out, "WARNING") {
		t.Errorf("the borrower went back with:\n%s", out)
	}
	m.holds("after the borrower went back")

	spare.migrate(t)
	lender.says(t, "", "other owners")
	const owner = "old-host3 (12.5% of the addresses)"
	lender.says(t, "--finish --dry-run", owner, "the gateway old-host1")
	gateway.says(t, "", "until they move too: "+owner+"\n")
	prints(t, `(?s)(established.*){2}`, lender.Weave, "status", "connections")
	lender.says(t, "--finish", "out of reach: "+owner+"\n")
	m.holds("after all moved that are up")
	subnet := 0
	eventually(t, soon, func() error { // the lender grants blocks again, whose first address the borrower takes
		subnet++
		got := good(t, spare.Weave("expose", fmt.Sprintf("net:10.42.%d.0/24", subnet)))
		if strings.HasSuffix(got, ".254") {
			return fmt.Errorf("got only %s", got)
		}
		return nil
	})
}
