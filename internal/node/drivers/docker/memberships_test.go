package docker

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"weave.example/weave/runtime"
)

func TestMemberships(t *testing.T) {
	network := func(name, subnet string) runtime.EngineNetwork {
		return runtime.EngineNetwork{ID: strings.Repeat(name[:1], 64), Name: name, Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix(subnet)}}}
	}
	networks := []runtime.EngineNetwork{network("front", "10.1.0.0/24"), network("back", "10.2.0.0/24"), network("twin", "10.1.0.0/24")}
	both := []netip.Prefix{netip.MustParsePrefix("10.1.0.7/24"), netip.MustParsePrefix("10.2.0.7/24")}
	for _, c := range []struct {
		name, mode string
		had        []netip.Prefix
		before29   bool
		seen       string // the container's networks at each look; "," separates looks, and ";" runs
		want       string // the lost networks
	}{
		{name: "all there", mode: "front", had: both, seen: "front back; front back"},
		{name: "never in weave", mode: "bridge", seen: "bridge"},
		{name: "forgotten at a start", mode: "bridge", seen: "bridge back; bridge", want: "back"},
		{name: "still after a restart", mode: "front", seen: "front; ; ", want: "front"},
		{name: "disconnected", mode: "front", had: both, seen: "front back, back; back, ; "},
		{name: "repaired", mode: "front", seen: "front; , front"},
		{name: "dismissed", mode: "front", seen: "front; , front, ; "},
		{name: "forgotten after it has come back", mode: "front", seen: "front, , front; ", want: "front"},
		{name: "cut off by 0.5.0", mode: "front", had: both, want: "front back"},
		{name: "only its second network", mode: "front", had: both, seen: "front", want: "back"},
		{name: "created with the network's ID", mode: "bbbbbbbbbbbb", want: "back"},
		{name: "moved while stopped, before 29", mode: "front", before29: true, seen: "front; back"},
		{name: "without any network, before 29", mode: "front", before29: true, seen: "front; ", want: "front"},
	} {
		t.Run(c.name, func(t *testing.T) {
			saved := []byte("{}")
			var lost []string
			for number, run := range strings.Split(c.seen, ";") {
				for look := range strings.SplitSeq(run, ",") {
					web := runtime.Container{Name: "web", NetworkMode: c.mode, Started: time.Unix(int64(number+1), 0)}
					for name := range strings.FieldsSeq(look) {
						web.Endpoints = append(web.Endpoints, runtime.Endpoint{ID: name, Network: name})
					}
					var all memberships
					if err := json.Unmarshal(saved, &all); err != nil {
						t.Fatal(err)
					}
					all.update(web, networks, c.had, !c.before29)
					saved, _ = json.Marshal(all)
					lost = nil
					for _, n := range networks {
						if _, listed := endpointIn(web, n.Name); !listed && all.lost(n.Name) {
							lost = append(lost, n.Name)
						}
					}
				}
			}
			if got := strings.Join(lost, " "); got != c.want {
				t.Errorf("lost %q, want %q", got, c.want)
			}
		})
	}
}

// The command restores the name of a Compose service, which stays one word.
func TestRepairCommand(t *testing.T) {
	c := runtime.Container{Name: "shop-db-1", NetworkMode: "shop_default", Started: time.Unix(1, 0), Labels: map[string]string{
		"com.docker.compose.project": "shop", "com.docker.compose.service": "db; reboot",
	}}
	all := memberships{}
	all.update(c, []runtime.EngineNetwork{{Name: "shop_default"}}, nil, true)
	const want = "docker network connect --alias 'db; reboot' shop_default shop-db-1"
	if got := notConnected(c.Name, "shop_default", all["shop_default"].Aliases, "is lost"); !strings.Contains(got, want) {
		t.Errorf("got %q, want the command %q", got, want)
	}
}
