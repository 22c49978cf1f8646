package render

import (
	"encoding/json"
	"flag"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/internal/api"
)

var update = flag.Bool("update", false, "write the golden files instead of comparing with them")

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", name, diff)
	}
}

// busyReport has a connection in every state and two peers.
func busyReport() api.Report {
	const host1, host2 = "8a:3e:3e:3e:3e:3e", "7a:42:00:00:00:02"
	return api.Report{
		Ready:   true,
		Version: "1.2.3",
		Router: api.Router{
			Mesh: api.Mesh{
				Protocol: "weave", ProtocolMinVersion: 1, ProtocolMaxVersion: 2,
				Encryption: true, PeerDiscovery: true, Name: host1, NickName: "host1", Port: 6783,
				Peers: []api.Peer{
					{Name: host1, NickName: "host1", UID: 1, Version: 7, Connections: []api.PeerConnection{
						{Name: host2, NickName: "host2", Address: "10.48.12.102:6783", Outbound: true, Established: true},
					}},
					{Name: host2, NickName: "host2", UID: 2, Version: 3, Connections: []api.PeerConnection{
						{Name: host1, NickName: "host1", Address: "10.48.12.101:40422", Established: true},
						{Name: "5e:11:00:00:00:03", NickName: "a-host-with-a-long-nickname", Address: "[fd00:1234:5678::103]:6783"},
					}},
				},
				UnicastRoutes:   []api.UnicastRoute{{Dest: host1, Via: "00:00:00:00:00:00"}, {Dest: host2, Via: host2}},
				BroadcastRoutes: []api.BroadcastRoute{{Source: host1, Via: []string{host2}}},
				Connections: []api.Connection{
					{
						Address: "10.48.12.102:6783", Outbound: true, State: api.StateEstablished,
						Info:  ConnectionInfo(true, true, "fastdp", host2+"(host2)"),
						Attrs: map[string]any{"name": "fastdp", "mtu": 1376, "encrypted": true},
					},
					{
						Address: "10.48.12.103:40422", State: api.StatePending, Peer: "5e:11:00:00:00:03", NickName: "host3",
						Info:  ConnectionInfo(true, false, "sleeve", "5e:11:00:00:00:03(host3)"),
						Attrs: map[string]any{"name": "sleeve", "mtu": 1376},
					},
					{
						Address: "10.2.2.1:6783", Outbound: true, State: api.StateFailed,
						Info:  "dial tcp4 :0->10.2.2.1:6783: connect: no route to host, retry: 2022-02-02 02:02:02 +0000 UTC",
						Error: "dial tcp4 :0->10.2.2.1:6783: connect: no route to host", Retry: time.Date(2022, 2, 2, 2, 2, 2, 0, time.UTC),
					},
					{Address: "10.48.12.101:6783", Outbound: true, State: api.StateFailed, Info: "cannot connect to ourself, retry: never", Error: "cannot connect to ourself"},
					{Address: "10.9.9.9:6783", Outbound: true, State: api.StateRetrying, Info: "dial tcp4 :0->10.9.9.9:6783: i/o timeout"},
					{Address: "10.9.9.8:6783", Outbound: true, State: api.StateConnecting},
				},
				Targets: []string{"host2", "10.2.2.1", "10.9.9.9:6783"},
			},
			TrustedSubnets: []string{"10.48.0.0/16", "10.49.0.0/16"},
		},
	}
}

func quietReport() api.Report {
	return api.Report{Version: "1.2.3", Router: api.Router{Mesh: api.Mesh{
		Protocol: "weave", ProtocolMinVersion: 3, ProtocolMaxVersion: 3,
		Name: "8a:3e:3e:3e:3e:3e", NickName: "host1",
		Peers: []api.Peer{{Name: "8a:3e:3e:3e:3e:3e", NickName: "host1"}},
	}}}
}

func TestRender(t *testing.T) {
	golden(t, "status-busy.txt", Status(busyReport()))
	golden(t, "status-quiet.txt", Status(quietReport()))
	golden(t, "targets.txt", Targets(busyReport()))
	golden(t, "connections.txt", Connections(busyReport()))
	golden(t, "peers.txt", Peers(busyReport()))
	for name, text := range map[string]string{
		"targets": Targets(quietReport()), "connections": Connections(quietReport()),
	} {
		if text != "" {
			t.Errorf("%s of a lonely peer: %q, want nothing", name, text)
		}
	}
}

// Every label's colon is in column 16, because scripts cut the text there.
func TestStatusColumn(t *testing.T) {
	for line := range strings.Lines(Status(busyReport())) {
		if line != "\n" && strings.Index(line, ": ") != 15 {
			t.Errorf("colon not in column 16: %q", line)
		}
	}
}

func TestConnectionInfo(t *testing.T) {
	for _, c := range []struct {
		password, encrypted bool
		want                string
	}{
		{false, false, "sleeve p(h)"},
		{true, true, "encrypted   sleeve p(h)"},
		{true, false, "unencrypted sleeve p(h)"},
	} {
		if got := ConnectionInfo(c.password, c.encrypted, "sleeve", "p(h)"); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
	if got, want := ConnectionInfo(false, false, "none", "p(h)"), "none   p(h)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPathText(t *testing.T) {
	direct := api.Path{Kind: "direct", Address: "10.0.0.2:6783", RTT: 0.41, MTU: 1376}
	sealed, refused := direct, direct
	sealed.Shield = "wireguard"
	refused.Reason = "no fastdp: not offered by the other end"
	for _, c := range []struct {
		path api.Path
		want string
	}{
		{direct, "direct 10.0.0.2:6783 rtt=0.41ms loss=0% mtu=1376"},
		{sealed, "direct 10.0.0.2:6783 rtt=0.41ms loss=0% mtu=1376 shield=wireguard"},
		{refused, "direct 10.0.0.2:6783 rtt=0.41ms loss=0% mtu=1376 (no fastdp: not offered by the other end)"},
		{api.Path{Kind: "relayed", Via: "0a:30(host3)"}, "relayed via 0a:30(host3)"},
	} {
		if got := pathText(c.path); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestRenderContainers(t *testing.T) {
	mac := net.HardwareAddr{0x02, 0, 0, 0, 0, 1}
	id := strings.Repeat("0123456789abcdef", 4)
	all := []api.Container{
		{ID: "weave:expose", MAC: mac, Addresses: []netip.Prefix{netip.MustParsePrefix("10.2.1.9/24")}},
		{ID: id, MAC: mac, Addresses: []netip.Prefix{netip.MustParsePrefix("10.2.1.1/24"), netip.MustParsePrefix("fd00::1/64")}},
		{ID: "a-namespace-with-a-long-name", MAC: mac},
	}
	golden(t, "ps.txt", Containers(all, api.ContainersRequest{}))
	if got, want := Containers(all[1:2], api.ContainersRequest{Names: []string{id}}), id+" 02:00:00:00:00:01 10.2.1.1/24 fd00::1/64\n"; got != want {
		t.Errorf("asked for by name: got %q, want %q", got, want)
	}
	if got := Containers(nil, api.ContainersRequest{}); got != "" {
		t.Errorf("nothing attached: got %q", got)
	}
}

func spaceReport() api.Report {
	r := busyReport()
	const host1, host2, host3 = "8a:3e:3e:3e:3e:3e", "7a:42:00:00:00:02", "5e:11:00:00:00:03"
	r.IPAM = &api.IPAM{
		Status: "ready", Range: "10.32.0.0/16", RangeNumIPs: 65536, DefaultSubnet: "10.32.0.0/16", ActiveIPs: 4, RangeIPv6: "fd12:3456:789a::/64",
		Entries: []api.IPAMEntry{
			{Token: "10.32.0.0", Size: 32768, Peer: host2, Nickname: "host2", IsKnownPeer: true, Version: 1},
			{Token: "10.32.128.0", Size: 28672, Peer: host1, Nickname: "host1", IsKnownPeer: true, Version: 1},
			{Token: "10.32.240.0", Size: 4096, Peer: host3, Nickname: "host3", Version: 2},
		},
		Strays: []api.Stray{{Ident: "c1", CIDR: "10.32.240.1/16", Owner: host3 + "(host3)"}},
		Shared: []api.Shared{{
			Ident: "c3", Name: "web", CIDR: "10.32.128.1/16", Other: "db on host2",
			Text: "10.32.128.1 is used by web and by db on host2: web gets another when it next starts, or at once by 'weave ipam check --repair'",
		}},
		Disagreements: []string{host2 + "(host2): Incompatible IP allocation ranges (received: 10.40.0.0/16, ours: 10.32.0.0/16)"},
		Waiting:       []string{"c2 no peer has a free address in 10.32.0.0/30"},
	}
	var d api.Description
	d.AddSpace(r.IPAM)
	r.Problems = d.Problems
	return r
}

func TestRenderSpace(t *testing.T) {
	golden(t, "status-space.txt", Status(spaceReport()))
	golden(t, "ipam.txt", Space(spaceReport()))
	check, _ := SpaceCheck(spaceReport())
	golden(t, "ipam-check.txt", check)
	shared := spaceReport().IPAM.Shared[0].Text
	for address, want := range map[string]string{"": shared, "10.32.128.1/16": shared, "10.32.128.2/16": ""} {
		var only []api.Container
		if address != "" {
			only = []api.Container{{Addresses: []netip.Prefix{netip.MustParsePrefix(address)}}}
		}
		if got := strings.Join(spaceReport().IPAM.Duplicates(only), "\n"); got != want {
			t.Errorf("ps %s warns %q, want %q", address, got, want)
		}
	}
	if text := Space(busyReport()); text != "" {
		t.Errorf("without a ring: %q", text)
	}
}

func TestRenderNames(t *testing.T) {
	r := api.Report{DNS: &api.DNS{Domain: "weave.local.", Entries: []api.DNSEntry{
		{Hostname: "db.weave.local.", Origin: "8a:3e:3e:3e:3e:3e", ContainerID: "0123456789abcdef", Address: "10.2.1.3"},
		{Hostname: "gone.weave.local.", Tombstone: 1},
		{Hostname: "foo.SUB.Weave.Local.", Origin: "8a:3e:3e:3e:3e:3e", ContainerID: api.Extern, Address: "fd00::1"},
		{Hostname: "web.weave.local.", Origin: "8a:3e:3e:3e:3e:3e", ContainerID: "0123456789abcdef", Address: "10.2.1.3", Health: "paused"},
	}}}
	const want = "db           10.2.1.3        0123456789ab 8a:3e:3e:3e:3e:3e\n" +
		"foo.SUB      fd00::1         weave:extern 8a:3e:3e:3e:3e:3e\n" +
		"web          10.2.1.3        0123456789ab 8a:3e:3e:3e:3e:3e\n"
	if got := Names(r, api.FormText); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	const table = "NAME     ADDRESS   CONTAINER     PEER\n" +
		"db       10.2.1.3  0123456789ab  8a:3e:3e:3e:3e:3e\n" +
		"foo.SUB  fd00::1   weave:extern  8a:3e:3e:3e:3e:3e\n" +
		"web      10.2.1.3  0123456789ab  8a:3e:3e:3e:3e:3e (paused)\n"
	if got := Names(r, api.FormTable); got != table {
		t.Errorf("got\n%s\nwant\n%s", got, table)
	}
}

// Health and a network's warning end a line on a terminal, and are absent from the text for scripts.
func TestLastFields(t *testing.T) {
	addresses := []netip.Prefix{netip.MustParsePrefix("10.2.1.3/24")}
	containers := []api.Container{{ID: "web", Addresses: addresses, Health: "starting"}}
	hosts := []api.HostContainers{{Containers: []api.ListedInterface{{ID: "web", Addresses: addresses, Health: "starting"}}}}
	r := api.Report{
		DNS:      &api.DNS{Domain: "weave.local.", Entries: []api.DNSEntry{{Hostname: "web.weave.local.", Origin: "01", Health: "away"}}},
		Networks: []api.NetworkStatus{{Name: "shop", Warning: "it overlaps"}},
	}
	faulty := api.Report{Networks: []api.NetworkStatus{{Name: "shop", Fault: "it conflicts", Warning: "it overlaps"}}}
	part := func(r api.Report, name string, form api.Form) string {
		text, err := Part(r, api.PartRequest{Part: name, Form: form})
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	for _, c := range []struct{ text, end string }{
		{Containers(containers, api.ContainersRequest{}), " 10.2.1.3/24"},
		{Containers(containers, api.ContainersRequest{Show: "names"}), " 10.2.1.3/24 (starting)"},
		{HostContainers(hosts, api.FormText), " 10.2.1.3/24"},
		{HostContainers(hosts, api.FormTable), " 10.2.1.3/24 (starting)"},
		{part(r, "dns", ""), " 01"},
		{part(r, "dns", api.FormText), " 01"},
		{part(r, "dns", api.FormTable), " 01 (away)"},
		{part(r, "networks", ""), " none"},
		{part(r, "networks", api.FormTable), " none - it overlaps"},
		{part(faulty, "networks", ""), " none - it conflicts"},
	} {
		if !strings.HasSuffix(c.text, c.end+"\n") {
			t.Errorf("%q does not end with %q", c.text, c.end)
		}
	}
}

func TestRenderProxy(t *testing.T) {
	text := Status(api.Report{Proxy: &api.Proxy{Addresses: []string{"tcp://0.0.0.0:12375", "unix:///run/weave/weave.sock"}}})
	const want = "\n        Service: proxy\n        Address: tcp://0.0.0.0:12375, unix:///run/weave/weave.sock\n"
	if !strings.Contains(text, want) {
		t.Errorf("got\n%s", text)
	}
	if text := Status(api.Report{}); strings.Contains(text, "proxy") {
		t.Errorf("without a proxy\n%s", text)
	}
}

// The status, its JSON, the survey and Weave Net's report show the same problems.
func TestProblemsAgree(t *testing.T) {
	for _, kind := range api.ProblemKinds {
		const text = "something is wrong"
		d := api.Description{Version: "1.2.3", IPAM: &api.IPAM{}}
		switch kind {
		case api.ProblemLink:
			d.Links = []api.Link{{NickName: "birch", Problem: text}}
		case api.ProblemService:
			d.Services = []api.ServiceTarget{{Target: text, State: "down"}}
		default:
			d.AddProblems(kind, "", text)
		}
		report := d.Report()
		asJSON, _ := Part(report, api.PartRequest{Form: api.FormJSON})
		var got summary
		if err := json.Unmarshal([]byte(asJSON), &got); err != nil || len(got.Problems) != 1 || got.Problems[0].Kind != kind {
			t.Errorf("%s: the JSON has the problems %v, %v", kind, got.Problems, err)
		}
		for where, shown := range map[string]string{
			"status": Status(report), "status --json": strings.Join(got.Warnings, "\n"), "the survey": Hosts([]api.HostSummary{d.Host().Summary()}),
		} {
			if n := strings.Count(shown, text); n != 1 {
				t.Errorf("%s: %s shows the problem %d times, want once:\n%s", kind, where, n, shown)
			}
		}
	}
}

// Scripts find some problems in fields and lines of their own, and other problems at the end.
func TestReleasedProblems(t *testing.T) {
	var d api.Description
	d.AddProblems(api.ProblemPolicy, "the policy is not enforced")
	d.AddProblems(api.ProblemDisk, "full")
	d.AddProblems(api.ProblemInterference, "a program")
	d.AddProblems(api.ProblemClone, "a copy")
	d.AddProblems(api.ProblemPassword, "short")
	r := d.Report()
	const released = "        Warning: a copy\n        Warning: short\n   Interference: a program\n      DiskFault: full\n"
	if got, want := Status(r), released+"\n        Warning: the policy is not enforced\n"; !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant it to end in\n%s", got, want)
	}
	d.Links = slices.Repeat([]api.Link{{Problem: "down"}}, 300)
	if got := Status(d.Report()); !strings.HasSuffix(got, "Warning: 291 more; 'weave status --json' lists all\n") {
		t.Errorf("with 300 failing links:\n%s", got)
	}
}
