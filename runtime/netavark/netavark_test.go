package netavark

import (
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/runtime"
)

func open(t *testing.T, name string) *os.File {
	t.Helper()
	f, err := os.Open("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// text returns JSON in a canonical form.
func text(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var any any
	if err := json.Unmarshal(b, &any); err != nil {
		t.Fatal(err)
	}
	b, _ = json.Marshal(any)
	return string(b)
}

var addresses = cmp.Comparer(func(a, b netip.Addr) bool { return a == b })

var prefixes = cmp.Comparer(func(a, b netip.Prefix) bool { return a == b })

func TestCreate(t *testing.T) {
	n, err := ReadNetwork(open(t, "create.json"))
	if err != nil {
		t.Fatal(err)
	}
	want := runtime.EngineNetwork{
		ID: "d4850f4bae1e52ab96fb55380f1b1595d1571b482c7b995878a3247c878a6728", Name: "n2", Driver: "weave",
		Subnets: []runtime.NetworkSubnet{{
			Prefix: netip.MustParsePrefix("10.79.0.0/24"), Range: netip.MustParsePrefix("10.79.0.128/25"), Gateway: netip.MustParseAddr("10.79.0.200"),
		}},
		Options: map[string]string{"a": "b"}, Labels: map[string]string{"x": "y"},
	}
	if diff := cmp.Diff(want, n.EngineNetwork, addresses, prefixes); diff != "" || !n.IPv6 || n.NoDNS {
		t.Errorf("read %+v: %s", n, diff)
	}
	made := append(n.Subnets, runtime.NetworkSubnet{Prefix: netip.MustParsePrefix("fd01::/64")})
	got, err := n.Created(made)
	if err != nil {
		t.Fatal(err)
	}
	const kept = `{"created":"0001-01-01T00:00:00Z","dns_enabled":true,"driver":"weave","id":"d4850f4bae1e52ab96fb55380f1b1595d1571b482c7b995878a3247c878a6728",` +
		`"internal":false,"ipam_options":{"driver":"weave"},"ipv6_enabled":true,"labels":{"x":"y"},"name":"n2","options":{"a":"b"},` +
		`"subnets":[{"gateway":"10.79.0.200","lease_range":{"end_ip":"10.79.0.255","start_ip":"10.79.0.129"},"subnet":"10.79.0.0/24"},{"gateway":"fd01::1","subnet":"fd01::/64"}]}`
	if got := text(t, json.RawMessage(got)); got != kept {
		t.Errorf("Podman keeps\n%s, not\n%s", got, kept)
	}
}

// Podman would allocate the addresses itself if a network had subnets but no IPAM driver.
func TestCreatePlain(t *testing.T) {
	n, err := ReadNetwork(open(t, "create-plain.json"))
	if err != nil {
		t.Fatal(err)
	}
	got, err := n.Created([]runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.48.0.0/20")}})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"subnets":[{"subnet":"10.48.0.0/20","gateway":"10.48.0.1"}]`, `"ipam_options":{"driver":"weave"}`, `"name":"n1"`} {
		if !strings.Contains(string(got), want) {
			t.Errorf("no %s in %s", want, got)
		}
	}
}

func TestRefusedNetworks(t *testing.T) {
	for fields, want := range map[string]string{
		`"routes":[{"destination":"10.9.0.0/16","gateway":"10.82.0.5"}]`: "--route",
		`"network_dns_servers":["1.1.1.1"]`:                              "--dns",
		`"network_interface":"foo"`:                                      "--interface-name",

		`"subnets":[{"subnet":"10.81.0.0/24","lease_range":{"start_ip":"10.81.0.7","end_ip":"10.81.0.9"}}]`: "is no subnet",
		`"subnets":[{"subnet":"10.81.0.0/24","lease_range":{"start_ip":"10.81.0.7"}}]`:                      "a first and a last",
		`"subnets":[{"subnet":"10.81.0.0"}]`:                                                                "is this run by Podman",
	} {
		_, err := ReadNetwork(strings.NewReader(`{"name":"n","id":"i","driver":"weave",` + fields + `}`))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, which does not say %q", fields, err, want)
		}
	}
}

func TestSetup(t *testing.T) {
	r, err := ReadRequest(open(t, "setup.json"))
	if err != nil {
		t.Fatal(err)
	}
	if r.Name != "c1" || r.Network.Name != "n2" || r.Interface != "eth0" || r.MAC.String() != "aa:bb:cc:dd:ee:01" ||
		len(r.Addresses) != 1 || r.Addresses[0] != netip.MustParseAddr("10.77.0.9") || strings.Join(r.Aliases, " ") != "al" || len(r.Ports) == 0 {
		t.Errorf("read %+v", r)
	}
	got := text(t, Status{
		Interface: "eth0", MAC: "aa:bb:cc:dd:ee:01", Addresses: []netip.Prefix{netip.MustParsePrefix("10.77.0.9/24")},
		NameServers: []netip.Addr{netip.MustParseAddr("169.254.0.53")}, Search: []string{"weave.local"},
	})
	const want = `{"dns_search_domains":["weave.local"],"dns_server_ips":["169.254.0.53"],` +
		`"interfaces":{"eth0":{"mac_address":"aa:bb:cc:dd:ee:01","subnets":[{"gateway":"10.77.0.1","ipnet":"10.77.0.9/24"}]}}}`
	if got != want {
		t.Errorf("the answer is\n%s, not\n%s", got, want)
	}
	plain, err := ReadRequest(open(t, "setup-plain.json"))
	if err != nil || plain.Ports != nil || !plain.MAC.IsZero() || len(plain.Aliases) != 0 || !plain.Network.NoDNS || !plain.Network.Internal {
		t.Errorf("read %+v, %v", plain, err)
	}
	if got := text(t, Status{Interface: "eth0"}); strings.Contains(got, "null") { // which netavark cannot read as a list
		t.Errorf("an empty answer is %s", got)
	}
	if got := text(t, Refusal(errors.New("no"))); got != `{"error":"no"}` {
		t.Errorf("a refusal is %s", got)
	}
}

func TestCaller(t *testing.T) {
	line := "/usr/lib/podman/netavark --config /run/containers/networks --rootless=false --aardvark-binary=/x setup /run/netns/n"
	c, err := callerOf("/usr/lib/podman/netavark", strings.Fields(line))
	if err != nil || strings.Join(c.flags, " ") != "--config /run/containers/networks --rootless=false --aardvark-binary=/x" || c.StateDir() != "/run/containers/networks" {
		t.Errorf("the caller is %+v, %v", c, err)
	}
	if _, err := callerOf("/usr/bin/bash", []string{"bash"}); err == nil {
		t.Error("a shell is taken for netavark")
	}
}

func TestOutlet(t *testing.T) {
	r, err := ReadRequest(open(t, "setup.json"))
	if err != nil {
		t.Fatal(err)
	}
	bridges := map[bool]string{
		false: `"subnets":[{"gateway":"10.63.232.1","subnet":"10.63.232.0/21"}]`,
		true:  `"subnets":[{"gateway":"10.63.224.1","subnet":"10.63.224.0/21"}]`,
	}
	for list, want := range map[bool]string{
		false: `"networks":{"weave-outlet":{"interface_name":"ethout","static_ips":["10.63.224.2"]}}`,
		true:  `"networks":[{"interface_name":"ethout","name":"weave-outlet","static_ips":["10.63.224.2"]}]`,
	} {
		b, err := outletsOf(!list).request(r, netip.MustParseAddr("10.63.224.2"), list)
		if err != nil {
			t.Fatal(err)
		}
		got := text(t, json.RawMessage(b))
		for _, want := range []string{want, `"port_mappings":[{"container_port":80,"host_ip":"","host_port":8080,"protocol":"tcp","range":1}]`, bridges[list]} {
			if !strings.Contains(got, want) {
				t.Errorf("no %s in\n%s", want, got)
			}
		}
	}
}

// Any input is either parsed or refused.
func FuzzRequest(f *testing.F) {
	for _, name := range []string{"setup.json", "setup-plain.json", "create.json", "create-plain.json"} {
		text, err := os.ReadFile("testdata/" + name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text))
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n, err := ReadNetwork(strings.NewReader(text)); err == nil {
			if _, err := n.Created(n.Subnets); err != nil {
				t.Errorf("read, but not written again: %v", err)
			}
		}
		_, _ = ReadRequest(strings.NewReader(text))
	})
}

func TestRepeatedAddress(t *testing.T) {
	r, err := ReadRequest(strings.NewReader(`{"container_id":"c","network_options":{"interface_name":"eth0","static_ips":["172.22.1.254","fd00::1","172.22.1.254"]}}`))
	if err != nil || len(r.Addresses) != 2 {
		t.Errorf("got %v, %v", r.Addresses, err)
	}
}
