package suggest

import (
	"fmt"
	"net/netip"
	"testing"

	"pgregory.net/rapid"

	"weave.example/weave/internal/api"
	"weave.example/weave/stack/filter"
)

func container(n int, name string, labels map[string]string) (filter.Endpoint, api.FlowEnd) {
	a := netip.AddrFrom4([4]byte{10, 0, 0, byte(n)})
	owner, end := filter.Endpoint{ID: fmt.Sprint(n), Names: []string{name}, Labels: labels, Addrs: []netip.Addr{a}}, api.FlowEnd{Kind: api.EndContainer, Address: a}
	end.Service, end.Match = owner.Service("")
	return owner, end
}

func TestPolicy(t *testing.T) {
	replica := func(n int, service string) api.FlowEnd {
		_, end := container(n, fmt.Sprint(service, n), map[string]string{"com.docker.compose.project": "shop", "com.docker.compose.service": service})
		return end
	}
	web1, web2, db := replica(1, "web"), replica(2, "web"), replica(3, "db")
	_, namesake := container(4, "shop-db", nil)
	_, job := container(5, "", nil)
	host := api.FlowEnd{Kind: api.EndHost, Service: "1st host", Address: netip.MustParseAddr("10.0.0.9")}
	outside := api.FlowEnd{Kind: api.EndAddress, Address: netip.MustParseAddr("192.0.2.1")}
	got, err := Policy([]api.SeenFlow{
		{From: web1, To: db, Proto: "tcp", Port: 5432},
		{From: web2, To: db, Proto: "tcp", Port: 5433, Verdict: api.FlowAudited},
		{From: web2, To: db, Proto: "tcp", Port: 5432, Verdict: api.FlowDenied},
		{From: host, To: web1, Proto: "tcp", Port: 80},
		{From: namesake, To: web2, Proto: "tcp", Port: 80},
		{From: web1, To: outside, Proto: "udp", Port: 53},
		{From: web1, To: outside, Proto: "tcp", Port: 53},
		{From: host, To: db, Proto: "icmp", Verdict: api.FlowDenied},
		{From: job, To: db, Proto: "tcp", Port: 5432},
	}, []string{"one\nline"})
	if want := `# one\nline

group g1st-host  subnet 10.0.0.9
group shop-db    name shop-db
group shop-db-2  label com.docker.compose.project=shop,com.docker.compose.service=db
group shop-web   label com.docker.compose.project=shop,com.docker.compose.service=web

allow g1st-host,shop-db -> shop-web   tcp 80
allow shop-web          -> 192.0.2.1  tcp,udp 53
allow shop-web          -> shop-db-2  tcp 5432-5433
default deny

# The policy in force denied these, and so does this one:
# allow g1st-host -> shop-db-2  icmp

# These are left out, because a container had no name, and the next one with its address would get its rights:
# allow 10.0.0.5 -> shop-db-2  tcp 5432
`; got != want || err != nil {
		t.Errorf("%v\n%s\nwant\n%s", err, got, want)
	}
}

// Whatever containers are called, the policy allows what has passed and nothing else.
func TestPolicyIsExact(t *testing.T) {
	hostile := rapid.OneOf(rapid.StringN(0, 80, 80), rapid.SampledFrom([]string{"*", "a,b", "x\nallow * -> *", "#", `"`, "ü ", "="}))
	rapid.Check(t, func(t *rapid.T) {
		var owners [4]filter.Endpoint
		var ends [4]api.FlowEnd
		for i := range ends {
			name := fmt.Sprint(i) + hostile.Draw(t, "name")
			owners[i], ends[i] = container(i, name, map[string]string{rapid.SampledFrom([]string{"app", "other"}).Draw(t, "key"): name})
		}
		type try struct {
			from, to netip.Addr
			proto    uint8
			port     uint16
		}
		var flows []api.SeenFlow
		want := map[try]bool{}
		for i := range 16 {
			for _, s := range [][2]int{{6, 0}, {6, 80}, {6, 81}, {6, 83}, {17, 80}, {1, 0}, {47, 0}} {
				f := api.SeenFlow{From: ends[i/4], To: ends[i%4], Proto: filter.ProtoName(uint8(s[0])), Port: uint16(s[1])}
				if f.Verdict = rapid.SampledFrom([]api.FlowVerdict{"", api.FlowAllowed, api.FlowDenied}).Draw(t, "verdict"); f.Verdict != "" {
					flows = append(flows, f)
				}
				want[try{f.From.Address, f.To.Address, uint8(s[0]), f.Port}] = f.Verdict == api.FlowAllowed && f.Service() != "tcp"
			}
		}
		text, _ := Policy(flows, nil)
		doc, warnings, err := filter.ParseNew(text)
		if err != nil || len(warnings) > 0 {
			t.Fatalf("%v, %v in\n%s", err, warnings, text)
		}
		members := filter.NewMembers(doc)
		for _, e := range owners {
			members.Put(e)
		}
		for k, allowed := range want {
			if v := members.Decide(k.from, k.to, k.proto, k.port); (v.Action == filter.Allow) != allowed {
				t.Fatalf("%v: %v, in\n%s", k, v.Action, text)
			}
		}
	})
}
