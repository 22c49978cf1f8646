package suggest

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/observe/flows"
	"weave.example/weave/stack/filter"
)

// network holds endpoints with one address each.
type network struct {
	owners []filter.Endpoint
	label  string
}

// add adds an endpoint, by default on host1, and returns it as the end of a flow.
func (n *network) add(e filter.Endpoint) api.FlowEnd {
	i := len(n.owners) + 1
	if e.Peer == "" && e.Client == "" {
		e.Peer, e.Nickname = "00:01", "host1"
	}
	e.ID, e.Addrs = fmt.Sprintf("%s/id%d", e.Peer, i), []netip.Addr{netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)})}
	n.owners = append(n.owners, e)
	return flows.KnownEnds([]filter.Endpoint{e}, n.label)[0].FlowEnd
}

// container adds a container with labels, which are pairs of a key and a value.
func (n *network) container(name string, labels ...string) api.FlowEnd {
	e := filter.Endpoint{Names: []string{name}, Labels: map[string]string{}}
	for pair := range slices.Chunk(labels, 2) {
		e.Labels[pair[0]] = pair[1]
	}
	return n.add(e)
}

// suggest returns the policy for some flows, its warnings, and its verdicts.
func (n *network) suggest(t rapid.TB, seen []api.SeenFlow) (text string, warnings []string, allows func(api.SeenFlow) bool) {
	t.Helper()
	text, warnings = Policy(seen, flows.KnownEnds(n.owners, n.label), []string{"one\nline"})
	doc, doubts, err := filter.ParseNew(text)
	if err != nil || len(doubts) > 0 || len(filter.Audited(text)) > filter.MaxText {
		t.Fatalf("%v, %v in\n%.4000s", err, doubts, text)
	}
	members := filter.NewMembers(doc)
	for _, e := range n.owners {
		members.Put(e)
	}
	return text, warnings, func(f api.SeenFlow) bool {
		proto := map[string]uint8{"icmp": 1, "tcp": 6, "udp": 17, "47": 47}[f.Proto]
		return members.Decide(f.From.Address, f.To.Address, proto, f.Port).Action == filter.Allow
	}
}

func flow(from, to api.FlowEnd, proto string, port uint16) api.SeenFlow {
	return api.SeenFlow{From: from, To: to, Proto: proto, Port: port, Count: 1, Verdict: api.FlowAllowed}
}

func denied(f api.SeenFlow) api.SeenFlow {
	f.Verdict = api.FlowDenied
	return f
}

func address(text string) api.FlowEnd {
	return api.FlowEnd{Kind: api.EndAddress, Address: netip.MustParseAddr(text), Service: text}
}

const project, composed = "com.docker.compose.project", "com.docker.compose.service"

func TestPolicy(t *testing.T) {
	var n network
	web1, web2 := n.container("web1", project, "shop", composed, "web"), n.container("web2", project, "shop", composed, "web")
	db, namesake, job := n.container("db1", project, "shop", composed, "db", "app", "shop"), n.container("shop-db"), n.add(filter.Endpoint{})
	host, outside := n.add(filter.Endpoint{Peer: "00:02", Nickname: "1st host", Host: true}), address("192.0.2.1")
	tool := n.container("tool1", "app", "shop")
	n.container("tool2", "app", "shop")
	got, warnings, _ := n.suggest(t, []api.SeenFlow{
		flow(web1, db, "tcp", 5432),
		{From: web2, To: db, Proto: "tcp", Port: 5433, Verdict: api.FlowAudited},
		denied(flow(web2, db, "tcp", 5432)),
		flow(host, web1, "tcp", 80),
		flow(namesake, web2, "tcp", 80),
		flow(web1, outside, "udp", 53),
		flow(web1, outside, "tcp", 53),
		flow(tool, db, "tcp", 22),
		denied(flow(host, db, "icmp", 0)),
		flow(job, db, "tcp", 5432),
		flow(address("10.0.0.1"), db, "tcp", 1),
	})
	if want := `# one\nline

group g1st-host  subnet 10.0.0.6
# shop may need a line for each new replica, because 'label app=shop' also matches db1@host1.
group shop       label app=shop name tool1
group shop       label app=shop name tool2
group shop-db    name shop-db
group shop-db-2  label com.docker.compose.project=shop,com.docker.compose.service=db
group shop-web   label com.docker.compose.project=shop,com.docker.compose.service=web

allow g1st-host,shop-db -> shop-web   tcp 80
allow shop              -> shop-db-2  tcp 22
allow shop-web          -> 192.0.2.1  tcp,udp 53
allow shop-web          -> shop-db-2  tcp 5432-5433
default deny

# The policy in force denied these, and so does this one:
# allow g1st-host -> shop-db-2  icmp

# These are left out, because only its address tells a container from others, and the next one there would get its rights:
# allow 10.0.0.1 -> shop-db-2  tcp 1
# allow 10.0.0.5 -> shop-db-2  tcp 5432
`; got != want || len(warnings) != 1 {
		t.Errorf("%q\n%s\nwant\n%s", warnings, got, want)
	}
}

// drawEndpoint returns an endpoint whose texts are likely to match those of others, and the service that docs/reference/flows.md gives it.
func drawEndpoint(t *rapid.T, label string) (e filter.Endpoint, service string) {
	text := rapid.OneOf(
		rapid.SampledFrom([]string{"a", "a", "b", "?", "*", "#", "a-b", "a b", "a,b", "a?b", "a*", "a/b", "a-2", "ü", "ab", "00:01", "x\nallow * -> *", `"`, "="}),
		rapid.SampledFrom([]string{"a", "?"}), rapid.StringN(1, 80, 80))
	host := rapid.IntRange(1, 3).Draw(t, "host")
	e.Peer, e.Nickname = fmt.Sprint("00:0", host), []string{1: "a", 2: "a", 3: "?"}[host]
	e.Names = rapid.SliceOfN(text, 1, 3).Draw(t, "names")
	switch rapid.IntRange(0, 7).Draw(t, "kind") {
	case 0:
		e.Host, e.Labels = true, map[string]string{filter.HostLabel: "true"}
		return e, "host " + e.Peer
	case 1:
		name := rapid.SampledFrom([]string{"a", "b", "a-b"}).Draw(t, "client")
		return filter.Endpoint{Client: name, Names: []string{name}}, "client " + name
	}
	keys := rapid.SampledFrom([]string{"app", "service", project, composed, "app.kubernetes.io/name", "tier", filter.HostLabel})
	e.Labels = rapid.MapOfN(keys, text, 0, 4).Draw(t, "labels")
	for _, keys := range [][]string{{label}, {project, composed}, {"app.kubernetes.io/name"}, {"app", "service"}, {"app"}, {"service"}} {
		if first, last := e.Labels[keys[0]], e.Labels[keys[len(keys)-1]]; first != "" && last != "" {
			return e, fmt.Sprintf("%q %q %q", keys, first, last)
		}
	}
	return e, "name " + e.Names[0]
}

// Whatever the ends are called, the policy allows what has passed, also between replicas, and nothing else.
func TestPolicyIsExact(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := network{label: rapid.SampledFrom([]string{"", "tier"}).Draw(t, "label")}
		ends, services := []api.FlowEnd{address("192.0.2.1")}, map[api.FlowEnd]string{}
		for range rapid.IntRange(2, 12).Draw(t, "ends") {
			e, service := drawEndpoint(t, n.label)
			ends = append(ends, n.add(e))
			services[ends[len(ends)-1]] = service
		}
		kinds := []api.SeenFlow{{Proto: "tcp"}, {Proto: "tcp", Port: 80}, {Proto: "tcp", Port: 81}, {Proto: "tcp", Port: 83}, {Proto: "udp", Port: 80}, {Proto: "icmp"}, {Proto: "47"}}
		key := func(f api.SeenFlow) [3]string { return [3]string{services[f.From], services[f.To], f.Service()} }
		var seen []api.SeenFlow
		want := map[[3]string]bool{}
		for range rapid.IntRange(1, 40).Draw(t, "flows") {
			f := rapid.SampledFrom(kinds).Draw(t, "service")
			f.From, f.To = rapid.SampledFrom(ends).Draw(t, "from"), rapid.SampledFrom(ends).Draw(t, "to")
			f.Verdict = rapid.SampledFrom([]api.FlowVerdict{api.FlowAllowed, api.FlowAudited, api.FlowDenied}).Draw(t, "verdict")
			if seen = append(seen, f); f.Verdict != api.FlowDenied && f.Service() != "tcp" {
				want[key(f)] = true
			}
		}
		text, warnings, allows := n.suggest(t, seen)
		for _, f := range kinds {
			for _, f.From = range ends {
				for _, f.To = range ends {
					if allows(f) != want[key(f)] || len(warnings) > 0 {
						t.Fatalf("%v -> %v %s: allowed is %v, with %q, in\n%s", f.From.Address, f.To.Address, f.Service(), allows(f), warnings, text)
					}
				}
			}
		}
	})
}

// A container that has had the name, the host and the address of another service's cannot be told from it.
func TestIndistinguishable(t *testing.T) {
	var n network
	job, db := n.container("job"), n.container("db")
	n.container("job", "app", "next")
	n.owners[2].Addrs = n.owners[0].Addrs
	f := flow(job, db, "tcp", 80)
	if text, warnings, allows := n.suggest(t, []api.SeenFlow{f}); allows(f) || len(warnings) != 1 || !strings.Contains(text, "# allow 10.0.0.1 -> db") {
		t.Errorf("%q\n%s", warnings, text)
	}
}

// A container that is renamed keeps its first name in DNS.
func TestRenamed(t *testing.T) {
	var n network
	f := flow(n.container("web"), n.container("db"), "tcp", 80)
	n.owners = append(n.owners, n.owners[0])
	n.owners[2].Names = []string{"www", "web"}
	if text, _, allows := n.suggest(t, []api.SeenFlow{f}); !allows(f) {
		t.Error(text)
	}
}

func TestTransfers(t *testing.T) {
	var n network
	c, s := n.container("c"), n.container("s")
	often := flow(c, s, "tcp", 8080)
	often.Count = 2
	ftp, tftp := flow(c, s, "tcp", 21), flow(c, s, "udp", 69)
	for _, test := range []struct {
		name       string
		seen       []api.SeenFlow
		want, says string
	}{
		{"passive", []api.SeenFlow{ftp, flow(c, s, "tcp", 40001), flow(c, s, "tcp", 51234)}, "c -> s tcp 21,1024-65535", "FTP takes"},
		{"low ports", []api.SeenFlow{ftp, flow(c, s, "tcp", 21100)}, "c -> s tcp 21,1024-65535", "FTP takes"},
		{"active", []api.SeenFlow{ftp, flow(s, c, "tcp", 40001)}, "c -> s tcp 21|s -> c tcp 1024-65535", "FTP takes"},
		{
			"denied ports stay so",
			[]api.SeenFlow{ftp, flow(c, s, "tcp", 2000), denied(flow(c, s, "tcp", 22)), denied(flow(c, s, "tcp", 5432)), denied(flow(c, s, "tcp", 65535))},
			"c -> s tcp 21,1024-5431,5433-65534", "FTP takes",
		},
		{"denied transfers", []api.SeenFlow{ftp, denied(flow(c, s, "tcp", 40001))}, "c -> s tcp 21", "# allow c -> s  tcp 1024-65535"},
		{"denied FTP", []api.SeenFlow{denied(ftp), flow(c, s, "tcp", 40001)}, "c -> s tcp 40001", ""},
		{"no transfer", []api.SeenFlow{ftp, often, tftp}, "c -> s tcp 21,8080|c -> s udp 69", ""},
		{"TFTP", []api.SeenFlow{tftp, flow(s, c, "udp", 40001)}, "c -> s udp 69|s -> c udp 1024-65535", "a TFTP server"},
		{"TFTP from a low port", []api.SeenFlow{tftp, flow(c, s, "udp", 4000)}, "c -> s udp 69,4000|s -> c udp 1024-65535", "a TFTP server"},
	} {
		text, _, _ := n.suggest(t, test.seen)
		_, got, _ := strings.Cut(strings.TrimSuffix(bare(text), "\ndefault deny\n"), "allow ")
		if got = strings.ReplaceAll(got, "\nallow ", "|"); got != test.want || !strings.Contains(text, test.says) {
			t.Errorf("%s: want %s and %q in\n%s", test.name, test.want, test.says, text)
		}
	}
}

// Too many flows cost the comments first, and then flows of the client that has the most.
func TestPolicyFits(t *testing.T) {
	for _, test := range []struct {
		name     string
		verdict  api.FlowVerdict
		to       string
		warnings int
	}{
		{"denials", api.FlowDenied, "2001:db8:1111:2222:3333:4444:5555:%x", 1},
		{"bytes", api.FlowAllowed, "2001:db8:1111:2222:3333:4444:5555:%x", 2},
		{"rules", api.FlowAllowed, "1::%x", 2},
	} {
		var n network
		scanner, web, db := n.container("s"), n.container("web"), n.container("db")
		var seen []api.SeenFlow
		for i := range 4200 {
			seen = append(seen, api.SeenFlow{From: scanner, To: address(fmt.Sprintf(test.to, i)), Proto: "tcp", Port: uint16(100 + i), Verdict: test.verdict})
		}
		wanted := flow(web, db, "tcp", 5432)
		_, warnings, allows := n.suggest(t, append(seen, wanted))
		if len(warnings) != test.warnings || !allows(wanted) || allows(seen[3000]) != (test.verdict == api.FlowAllowed) || allows(seen[4199]) {
			t.Errorf("too many %s: wrong verdicts, or the warnings %q", test.name, warnings)
		}
	}
}
