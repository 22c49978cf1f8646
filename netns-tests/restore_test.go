package netnstests

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// weave repairs its interfaces after other programs change them. Containers then reach each other and the name server again, and the host
// reaches them:
//
//	c1 ── host1 (another program interferes) ═══ host2 ── c2
func TestInterfacesAreRestored(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	h := l.Hosts[0]
	c1 := named(t, h, "10.2.1.1/24")
	named(t, l.Hosts[1], "10.2.1.2/24", "--name", "web")
	run(t, h, "expose", "10.2.1.10/24")
	at := nameServer(t, h)
	works := func() error {
		_, err := c1.Ping("10.2.1.2", 56, 500*time.Millisecond)
		_, fromHost := h.Ping("10.2.1.2", 56, 500*time.Millisecond)
		m, unnamed := query(c1.NS, "udp", at, "web.weave.local.", mdns.TypeA)
		if err := errors.Join(err, fromHost, unnamed); err != nil {
			return err
		}
		if !slices.Equal(addresses(m), []string{"10.2.1.2"}) {
			return fmt.Errorf("web is %v", m)
		}
		return nil
	}
	eventually(t, settle, works)
	port := regexp.MustCompile(`vethwepl\w+`).FindString(system(t, h.NS, "ip", "link", "show"))
	for _, what := range []string{
		"link set weave down", "link set weave address 02:00:00:00:00:99", "address flush dev weave", "route flush dev weave",
		"link set vethwe-tap nomaster", "link set PORT nomaster", "link set PORT type bridge_slave isolated on learning off", "link delete PORT", "link delete weave",
	} {
		system(t, h.NS, append([]string{"ip"}, strings.Fields(strings.ReplaceAll(what, "PORT", port))...)...)
		began := time.Now()
		eventually(t, settle, works)
		t.Logf("%v after %s", time.Since(began).Round(time.Millisecond), what)
	}
	for _, log := range []string{"restored", "is started again"} { // a deleted bridge needs a restart of the daemon
		if !strings.Contains(h.Log(), log) {
			t.Errorf("the log does not say %q", log)
		}
	}
}

// If another program keeps changing the interfaces, weave reports that instead of repairing them forever.
func TestInterfacesAreFoughtFor(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	launch(t, h)
	eventually(t, settle, func() error {
		system(t, h.NS, "ip", "link", "set", "weave", "down")
		if !strings.Contains(h.Log(), "another program keeps changing weave's interfaces") {
			return errors.New("the log does not say that somebody keeps interfering")
		}
		return nil
	})
	matches(t, h, nil, `Interference: another program on this host keeps changing weave's interfaces`)
}
