package netnstests

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// departs sends SIGTERM to an ephemeral daemon in the foreground, and checks that its host has left.
func (j *job) departs() {
	j.t.Helper()
	must(j.t, j.cmd.Process.Signal(syscall.SIGTERM))
	if r := j.wait(); r.RC != 0 || !strings.Contains(r.Stderr, "has left its network") || len(lab.Crashes(r.Stderr)) > 0 {
		j.t.Fatalf("after SIGTERM: %v", r)
	}
}

// An ephemeral host stays at a stop, leaves at SIGTERM, and returns with its used invitation after its addresses have gone to others.
func TestDepartureAtSignal(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	needs(t, "curl")
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		server := rootOf(t, l.Hosts[1])
		server.launch()
		server.createsNetwork("jobs", "10.9.1.0/24")
		container(t, server.host, "10.32.5.1/12")
		invitation := server.does("weave invite | awk '{ print $NF }'")
		start := func() *job {
			daemon := o.start("exec weave launch --foreground --runtime none --ephemeral --nickname runner --join " + invitation)
			o.until("weave prime --wait 30s && weave status networks | grep jobs")
			return daemon
		}
		daemon := start()
		exposed := o.does("weave expose")
		first := o.idle("weave run --name first --network weave --network jobs --")
		server.until("weave dns-lookup first.weave.local | grep '^10.[34]'")
		address := server.does("weave dns-lookup first.weave.local | grep '^10.[34]'")

		o.does("weave stop")
		good(t, daemon.wait())
		daemon = start()
		pingsFrom(t, first.NS, "10.32.5.1", settle)

		daemon.departs()
		server.until("! weave hosts | grep runner && ! weave dns-lookup first | grep .")
		heir := container(t, server.host, address+"/12", exposed+"/12")
		isUnwired(t, first.NS)

		daemon = start()
		second := o.idle("weave run --network weave --network jobs --")
		pingsFrom(t, second.NS, address, settle)
		isUnwired(t, first.NS)
		o.until("weave status | grep 'is cut off from the network'")
		o.until(fmt.Sprintf("weave ps weave:expose | grep ' 10[.]' | grep -vF ' %s/'", exposed))
		pings(t, heir, o.does("weave expose"), settle)
		server.until("weave ipam check")

		must(t, server.host.Cut(true))
		began := time.Now()
		must(t, daemon.cmd.Process.Signal(syscall.SIGTERM))
		good(t, daemon.wait())
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("leaving took %v without an answer; 'docker stop' allows 10s", took)
		}
		isUnwired(t, second.NS)
	})
}

// isUnwired checks that a namespace has no IPv4 address of a network.
func isUnwired(t *testing.T, n *lab.NS) {
	t.Helper()
	links, err := n.Links()
	must(t, err)
	defer links.Close()
	all, err := links.AddrList(nil, syscall.AF_INET)
	must(t, err)
	for _, a := range all {
		if a.IP.IsPrivate() && a.Label != "ethout" { // which leads only to the outside
			t.Errorf("the container still has %v", a)
		}
	}
}
