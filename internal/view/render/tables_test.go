package render

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"weave.example/weave/internal/api"
)

func TestConnectionTable(t *testing.T) {
	r := busyReport()
	r.Router.Connections[0].Path = &api.Path{
		Name: "7a:42:00:00:00:02", NickName: "host2", Kind: "direct", Address: "10.48.12.102:6783", RTT: 0.4123, MTU: 1376, Shield: "ipsec",
	}
	r.Router.Connections = append(r.Router.Connections, api.Connection{
		Address: "[fd00:1234:5678:9abc:def0:1234:5678:9abc]:40422", State: api.StateEstablished, Info: ConnectionInfo(false, false, "sleeve", "x(y)"),
		Attrs: map[string]any{"name": "sleeve"},
		Path: &api.Path{
			Name: "5e:11:00:00:00:03", NickName: strings.Repeat("long-", 50), Shield: "wireguard", Kind: "relayed", Via: "7a:42:00:00:00:02(host2)", RTT: 1234.5, Loss: 12, MTU: 1372,
			Reason: "no answer by UDP at 3 addresses, " + strings.Repeat("and so on ", 20),
		},
	})
	r.Router.Paths = []api.Path{{Name: "0a:30:00:00:00:04", NickName: "host1", Kind: "tcp", RTT: 12, MTU: 1418, Cipher: "aes-256-gcm"}} // a duplicate nickname
	r.Router.Peers = append(r.Router.Peers, api.Peer{Name: "0a:30:00:00:00:04", NickName: "host1"})
	text := connectionTable(r)
	golden(t, "connection-table.txt", text)
	for line := range strings.Lines(text) {
		if utf8.RuneCountInString(line) > tableWidth+1 {
			t.Errorf("too long: %q", line)
		}
	}
	if text := connectionTable(quietReport()); text != "" {
		t.Errorf("of a lonely peer: %q", text)
	}
}

func TestRenderClients(t *testing.T) {
	now, addr := time.Unix(1e9, 0), netip.MustParseAddr
	got := Clients([]api.ClientStatus{
		{
			Name: "office", Addresses: []netip.Addr{addr("10.32.0.6")}, State: api.ClientUnusable, Fault: "taken\nby \x1b[2J", Exit: true,
			Routes: []netip.Prefix{netip.MustParsePrefix("192.168.7.0/24"), netip.MustParsePrefix("fd07::/64")},
		},
		{Name: "old", State: api.ClientExpired, Host: "a\tb\xff", LastHandshake: now.Add(time.Second), Expires: now.Add(-3 * time.Hour), Sent: 1<<64 - 1},
		{
			Name: "phone", Addresses: []netip.Addr{addr("10.32.0.5"), addr("fd00::5")}, State: api.ClientConnected, Host: "host1",
			Endpoint: "192.0.2.7:4000", LastHandshake: now.Add(-12 * time.Second), Received: 1536, Sent: 1<<20 - 1,
			Expires: now.Add(720*time.Hour - time.Minute),
		},
	}, now)
	const want = `NAME    ADDRESS    STATE      HOST      ENDPOINT        HANDSHAKE  RECEIVED  SENT      EXPIRES
office  10.32.0.6  unusable   -         -               -          0 B       0 B       -
    routes: 192.168.7.0/24, fd07::/64; exit: reaches the outside through its host
    taken\nby \u001b[2J
old     -          expired    a\tb\xff  -               0s ago     0 B       16.0 EiB  3h ago
phone   10.32.0.5  connected  host1     192.0.2.7:4000  12s ago    1.5 KiB   1.0 MiB   in 30d
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestPartsAsJSON(t *testing.T) {
	bare := api.Report{IPAM: &api.IPAM{}, DNS: &api.DNS{}}
	full := api.Report{
		Router: api.Router{Mesh: api.Mesh{
			Name: "01", NickName: "ash", Targets: []string{"birch"}, Peers: []api.Peer{{Name: "01", NickName: "ash", UID: 7}},
			Connections: []api.Connection{{Address: "birch:6783", State: api.StateFailed}}, Paths: []api.Path{{Name: "03", Kind: "relayed"}},
		}},
		IPAM:     &api.IPAM{RangeNumIPs: 16, ActiveIPs: 2, Entries: []api.IPAMEntry{{Peer: "02", Nickname: "birch", Size: 4}, {Peer: "01", Size: 12}}},
		DNS:      &api.DNS{Entries: []api.DNSEntry{{Hostname: "old.weave.local.", Tombstone: 1}, {Hostname: "web.weave.local.", Address: "10.32.0.1"}}},
		Networks: []api.NetworkStatus{{Name: "shop"}},
		Problems: []api.Problem{{Kind: api.ProblemDisk, Text: "the disk is full"}},
	}
	wants := map[string]string{
		"":            `"Warnings":["the disk is full"]`,
		"targets":     `["birch"]`,
		"connections": `"State":"no connection","Info":"","Attrs":{},"Path":{"Name":"03"`,
		"peers":       `[{"Name":"01","NickName":"ash","Connections":[]}]`,
		"dns":         `[{"Hostname":"web.weave.local.","Address":"10.32.0.1","ContainerID":"","Origin":""}]`,
		"ipam": `[{"Name":"01","NickName":"ash","IPs":12,"Percent":75,"Reachable":true,"ActiveIPs":2},` +
			`{"Name":"02","NickName":"birch","IPs":4,"Percent":25,"Reachable":false}]`,
		"networks": `[{"Name":"shop","Subnets":[],"Containers":0,"Hosts":[]}]`,
	}
	for part := range statusParts {
		q := api.PartRequest{Part: part, Form: api.FormJSON}
		if got, err := Part(bare, q); err != nil || strings.Contains(got, "null") || part != "" && got != "[]" {
			t.Errorf("%q of an empty report: %s, %v", part, got, err)
		}
		if got, err := Part(full, q); err != nil || strings.Contains(got, "null") || wants[part] == "" || !strings.Contains(got, wants[part]) {
			t.Errorf("%q: %s, %v, want %s", part, got, err, wants[part])
		}
	}
	for part, want := range map[string]string{"dns": "--no-dns", "ipam": "--ipalloc-range", "later": `weave 1.2 has no status "later"`} {
		if _, err := Part(api.Report{Version: "1.2"}, api.PartRequest{Part: part, Form: api.FormText}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q without the service: %v", part, err)
		}
	}
}

func TestRenderParts(t *testing.T) {
	parts := []api.HostPart{
		{Name: "01", NickName: "twin", Text: "a\n\x1b[2Jb"},
		{Name: "02", NickName: "twin"},
		{Name: "03", NickName: "c\nd", Error: "old\nforged"},
	}
	for form, want := range map[api.Form]string{
		api.FormText:  "01: a\n01: \\u001b[2Jb\n02: none\nc\\nd: error: old\\nforged\n",
		api.FormTable: "01(twin)\n    a\n    \\u001b[2Jb\n\n02(twin)\n    none\n\n03(c\\nd)\n    error: old\\nforged\n",
	} {
		if got := Parts(parts, form); got != want {
			t.Errorf("as %s:\n%s\nwant:\n%s", form, got, want)
		}
	}
}

func TestHostTables(t *testing.T) {
	id, address := strings.Repeat("ab", 32), []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}
	s := api.Survey{Hosts: []api.Host{
		{Name: "01", NickName: "cedar", Silent: "cedar is old"},
		{
			Name: "02", NickName: "ash", Version: "1.2", Problems: []string{"the disk\nis full"},
			Containers: []api.Interface{
				{ID: id, Name: "web", Network: "weave", MAC: "m1", Addresses: address},
				{ID: id, Name: "web", Network: "shop", MAC: "m2"},
				{ID: "ns", Name: "a\tb", Network: "weave", MAC: "m3"},
			},
			Links:    []api.Link{{NickName: "cedar", State: api.StateEstablished}, {Address: "192.0.2.9:6783", State: api.StateFailed, Problem: "refused"}},
			Services: []api.ServiceTarget{{At: "80", Proto: "tcp", Target: "web:80", State: "down"}, {State: "up"}},
		},
		{Name: "03", NickName: "birch"},
	}}
	all := s.ListContainers()
	for got, want := range map[string]string{
		Hosts(s.Summaries()): `
HOST   NAME  VERSION  CONTAINERS  LINKS  PROBLEMS
ash    02    1.2      2           1/2    3
    the disk\nis full
    link to 192.0.2.9:6783: refused
    service 80/tcp: the target web:80 is down
birch  03    -        -           -      0
cedar  01    -        -           -      1
    cedar is old
`,
		HostContainers(all, api.FormText): `
HOST   CONTAINER  ID            NETWORK  MAC  ADDRESSES
ash    a\tb       ns            weave    m3   -
ash    web        abababababab  weave    m1   10.32.0.1/12
ash    web        abababababab  shop     m2   -
birch  -          -             -        -    -
    birch has not answered yet
cedar  -          -             -        -    -
    cedar is old
`,
	} {
		if got != want[1:] {
			t.Errorf("got:\n%s\nwant:%s", got, want)
		}
	}
	if text, _ := json.Marshal([]any{all, s.Summaries()}); strings.Contains(string(text), "null") {
		t.Errorf("a list is null: %s", text)
	}
}

func TestFlowsOfBothVersions(t *testing.T) {
	for address, want := range map[string]string{"10.32.0.1": " tcp/80 ", "fd00::1": " tcp/80/v6 "} {
		f := api.SeenFlow{To: api.FlowEnd{Name: "db", Address: netip.MustParseAddr(address)}, Proto: "tcp", Port: 80}
		for _, text := range []string{Flow(f), Flows([]api.SeenFlow{f}, f.LastSeen)} {
			if !strings.Contains(text, want) {
				t.Errorf("want %q in %q", want, text)
			}
		}
	}
}
