package filter

import (
	"net/netip"
	"testing"
)

// Of a container that is not known yet, only what its names and labels cannot change passes.
func TestUnknownEndpoint(t *testing.T) {
	const text = `group guests label trust=no
group aliased name intruder
group far peer host2 label trust=no
group machines label weave.host
group db name db
deny guests -> db tcp 1
deny aliased -> db tcp 2
deny far,machines,10.9.0.0/16 -> db tcp 3
allow guests,aliased -> db tcp 4
deny * -> db tcp 4
allow guests -> db tcp 5
deny * -> db tcp 5
default allow
`
	from, to := netip.MustParseAddr("10.0.0.9"), netip.MustParseAddr("10.0.1.1")
	for _, c := range []struct {
		labels map[string]string
		want   string // the verdicts on ports 1 to 5
	}{
		{nil, "+++--"},
		{Doubted(nil, UnknownNames), "+-+--"},
		{Doubted(nil, UnknownLabels), "-++--"},
		{Doubted(Doubted(nil, UnknownLabels), UnknownNames), "--+--"},
		{Doubted(map[string]string{"trust": "yes"}, UnknownLabels), "+++--"},
		{Doubted(map[string]string{"trust": "no"}, UnknownNames), "--+++"},
	} {
		r := newRig(t, text)
		r.members.Put(Endpoint{ID: "new", Nickname: "host1", Labels: c.labels, Addrs: []netip.Addr{from}})
		got := ""
		for port := range uint16(5) {
			got += map[Action]string{Allow: "+", Deny: "-"}[r.members.Decide(from, to, protoTCP, port+1).Action]
		}
		if got != c.want {
			t.Errorf("labels %v: %s, want %s", c.labels, got, c.want)
		}
	}
}
