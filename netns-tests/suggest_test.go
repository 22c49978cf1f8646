package netnstests

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
)

// passiveTransfer connects to FTP's port of server, and then to a new one.
func passiveTransfer(t *testing.T, client, server party) error {
	data := listens(t, server.ns, ":0")
	defer data.Close()
	for _, port := range []int{21, data.Addr().(*net.TCPAddr).Port} {
		c, err := client.ns.Dial(fmt.Sprint(server.ip, ":", port), soon)
		if err != nil {
			return err
		}
		c.Close()
	}
	return nil
}

// trivialTransfer sends a request to TFTP's port of server, which answers from a new one and gets an acknowledgement there.
func trivialTransfer(client, server party) error {
	var ends [3]*net.UDPConn
	for i, at := range []struct {
		party
		port int
	}{{client, 0}, {server, 69}, {server, 0}} {
		if err := at.ns.Do(func() (err error) {
			ends[i], err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(at.ip), Port: at.port})
			return err
		}); err != nil {
			return err
		}
		defer ends[i].Close()
		_ = ends[i].SetDeadline(time.Now().Add(soon))
	}
	for _, step := range [][2]*net.UDPConn{{ends[0], ends[1]}, {ends[2], ends[0]}, {ends[0], ends[2]}} {
		if _, err := step[0].WriteTo([]byte{0}, step[1].LocalAddr()); err != nil {
			return err
		}
		if _, err := step[1].Read(make([]byte, 1)); err != nil {
			return err
		}
	}
	return nil
}

// A suggested policy allows later transfers of FTP and TFTP, and gives nothing to an idle container with the client's name as its alias.
// ping names what denies it. A user runs host2.
func TestSuggestionIsExact(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	n := newFlowNet(t, "root user")
	client, server := n.parties["web1"], n.parties["web2"]
	ns, ip := n.gates[0].attach(t, "--name", client.ns.Name)
	n.enter(t, "alias", ns, ip)
	greets(t, server.ns, ":21", "220.")
	transfers := func() { must(t, passiveTransfer(t, client, server), trivialTransfer(client, server)) }
	n.pass(t, "web1 web2 80")

	suggested := during(n.gates[0].weave, func() { transfers(); n.pass(t, "web1 web2 80") }, "policy", "suggest", "--for", "1s")
	if suggested.Stderr != "" || strings.Count(suggested.Stdout, "1024-65535") != 4 {
		t.Fatalf("want two ranges with their comments: %v", suggested)
	}
	n.rule(t, suggested.Stdout)
	for range 15 {
		transfers()
	}
	n.pass(t, "web1 web2 80")
	n.fail(t, "alias web2 80")

	n.gates[0].does(t, "expose")
	for _, g := range n.gates {
		if r := g.weave("ping", "-c", "1", "-W", "0.2", "web2"); r.RC != 1 || !strings.Contains(r.Stderr, "no answer within 200ms\nthe policy denies icmp from this host") {
			t.Errorf("host%d: %v", g.Index, r)
		}
	}
}

// A client that keeps being denied is a problem of its host until a rule allows it. trace and dial explain it meanwhile.
func TestLastingDenial(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	n := newFlowNet(t, "root user")
	n.gates[0].does(t, "expose")
	n.rule(t, "deny * -> * tcp 80\ndefault deny\n")
	traces(t, n.on(2), "web2 web1 82", "not-listening", "besides, the policy on host2 denies", "group web1 name web1", "allow web2 -> web1 tcp 82")
	for _, g := range n.gates {
		if r := g.weave("dial", "web2", "80"); r.RC != 1 || !strings.Contains(r.Stderr, "by line 1: deny * -> * tcp 80") {
			t.Errorf("host%d: %v", g.Index, r)
		}
	}
	shown := func(want int) func() error {
		return func() error {
			for i, flow := range []string{"web1 -> web2", "web2 -> web1"} {
				for _, args := range []string{"status", "status --all-hosts", "top problems"} {
					if r := n.weave(i+1, strings.Fields(args)...); strings.Count(r.Stdout, "denying "+flow+" tcp/80") != want {
						return fmt.Errorf("host%d: want %d denials of %s: %v", i+1, want, flow, r)
					}
				}
			}
			if got, _ := metric(t, n.Hosts[0], `weave_problems{kind="denial"}`); got != want {
				return fmt.Errorf("the metric is %d, want %d", got, want)
			}
			return nil
		}
	}
	must(t, shown(0)())
	eventually(t, 2*time.Minute, func() error {
		for name, other := range map[string]string{"web1": "web2", "web2": "web1"} {
			if _, err := n.parties[name].ns.Dial(n.parties[other].ip+":80", 2*time.Second); err == nil {
				t.Fatalf("%s reaches %s", name, other)
			}
		}
		return shown(1)()
	})
	n.rule(t, "default allow\n")
	eventually(t, soon, shown(0))
}
