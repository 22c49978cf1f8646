package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

func failedAt(address, reason string) peer.ConnView {
	return peer.ConnView{Address: address, Outbound: true, State: peer.StateFailed, Reason: reason, Retry: time.Unix(1, 0)}
}

func TestUnreached(t *testing.T) {
	const ip = "192.0.2.1"
	dialling := peer.ConnView{Address: ip + ":6783", Outbound: true, State: peer.StateConnecting}
	refusing := failedAt(ip+":6783", "password mismatch")
	refusing.Cause = peer.CauseWrongPassword
	unnamed := failedAt("seed:6783", `cannot resolve peer name "seed": no such host`)
	unnamed.Cause = peer.CauseUnresolved
	type conns = []peer.ConnView
	for _, c := range []struct {
		name, target string
		port         uint16
		resumed      bool
		conns        conns
		want         string
	}{
		{"refused", ip, 6783, false, conns{failedAt(ip+":6783", "connection refused")}, ip + " cannot be reached: connection refused. This"},
		{"silent", ip, 6783, false, conns{dialling}, "no answer yet"},
		{"silent at the default port", ip, 6793, false, conns{dialling}, "no answer yet"},
		{"connected", ip, 6783, false, conns{{Conn: 1, Address: ip + ":6783", Outbound: true}}, ""},
		{"connected at the second port", ip, 7783, false, conns{{Conn: 1, Address: ip + ":6783", Outbound: true}, failedAt(ip+":7783", "x")}, ""},
		{"it dialled us", ip, 6783, false, conns{{Conn: 1, Address: ip + ":40000"}, dialling}, ""},
		{"ourselves", ip, 6783, false, conns{{Address: ip + ":6783", State: peer.StateFailed, Reason: "cannot connect to ourself"}}, ""},
		{"wrong password", ip, 6783, false, conns{refusing}, ""},
		{"wrong password at the second port", ip, 7783, false, conns{refusing, failedAt(ip+":7783", "x")}, ""},
		{"name that launch looked up", "seed", 6783, false, conns{unnamed}, ""},
		{"name of the last run", "seed", 6783, true, conns{unnamed}, "no such host"},
	} {
		got := strings.Join(unreachedIn(&peer.View{Targets: []string{c.target}, Connections: c.conns}, c.port, c.resumed), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestManyUnreached(t *testing.T) {
	var v peer.View
	for i := range 100 {
		target := fmt.Sprint("192.0.2.", i)
		v.Targets, v.Connections = append(v.Targets, target), append(v.Connections, failedAt(target+":6783", "connection refused"))
	}
	if got := unreachedIn(&v, 6783, false); len(got) != maxUnreached+1 || !strings.Contains(got[maxUnreached], "and 90 more") {
		t.Errorf("got %q", got)
	}
}

// A daemon that picked its own port dials targets at the default port.
func TestRefusalAtTheDefaultPort(t *testing.T) {
	c := failedAt("192.0.2.1:6783", "password mismatch")
	c.Cause = peer.CauseWrongPassword
	if got := attemptsAt(&peer.View{Connections: []peer.ConnView{c}}, "192.0.2.1", 6793); len(got) != 1 || !isRefused(got[0]) {
		t.Errorf("got %v, want one refusal", got)
	}
}
