package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// converted returns records after upgradeRecords.
func converted(t *testing.T, old map[string]string) map[string]string {
	t.Helper()
	values := map[string][]byte{}
	for key, text := range old {
		values[key] = []byte(text)
	}
	if err := upgradeRecords(values); err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for key, value := range values {
		out[key] = string(value)
	}
	return out
}

// decoded returns the value of a record.
func decoded[T any](t *testing.T, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return v
}

// Records about other things stay as they are, and nothing is added.
func TestOtherRecordsStay(t *testing.T) {
	old := map[string]string{"engine/network/a": "{}", "swarm/network/a": "{}", "container/a": `{"Name":"web"}`, "container/b": "{"}
	if diff := cmp.Diff(old, converted(t, old)); diff != "" {
		t.Error(diff)
	}
}

// The cases are those that no recorded state file has.
func TestJoinPorts(t *testing.T) {
	const (
		space    = `"Target":{"ID":{"Dev":4,"Inode":37}}`
		attached = `{"Boot":"b","ID":"web",` + space + `}`
		plugin   = `{"Boot":"b","Port":{"Ident":"web",` + space + `}}`
		plain    = "port/b/0/vethwepl0000011 owner=web endpoint=/ [] mtu=0"
	)
	onDefault := "port/b/0/" + leasedPort("e", 0)
	for name, c := range map[string]struct {
		old  map[string]string
		want []string
	}{
		"a lease before Join": {
			map[string]string{
				"engine/endpoint/e": `{"Boot":"b","Addresses":["10.0.0.1/8"],"Lease":{"Addresses":["10.0.0.1/8","fd00::1/64"],"MTU":1300}}`,
			},
			[]string{onDefault + " owner=e endpoint=engine/e [10.0.0.1/8 fd00::1/64] mtu=1300 multicast"},
		},
		"a lease after Join": {
			map[string]string{"engine/endpoint/e": `{"Boot":"b","Sandbox":"/s","Addresses":["10.0.0.1/8"],"NoMulticastRoute":true}`},
			[]string{onDefault + " owner=e endpoint=engine/e [10.0.0.1/8] mtu=0"},
		},
		"an endpoint after Leave": {
			map[string]string{"swarm/endpoint/e": `{"Boot":"b","Addresses":["10.0.0.1/8"]}`},
			[]string{"port/b/0/e owner=e endpoint=swarm/e [10.0.0.1/8] mtu=0 multicast unwired"},
		},
		"a leased interface without its endpoint": {
			map[string]string{"segment/lent/e": `{"Boot":"b","ID":"e","Segment":7,"Container":"web"}`},
			[]string{"port/b/7/" + leasedPort("e", 7) + " owner=web endpoint=engine/e [] mtu=0"},
		},
		"an endpoint's record among the containers": {
			map[string]string{
				"segment/lent/e": `{"Boot":"b","Segment":7}`,
				"container/e":    `{"Container":"web"}`, "container/f": `{"Container":"db"}`,
			},
			[]string{"port/b/7/" + leasedPort("e", 7) + " owner=web endpoint=engine/e [] mtu=0"},
		},
		"a plugin's endpoint": {
			map[string]string{"attachment/4-37": attached, "plugin/endpoint/web/eth0": plugin},
			[]string{"port/b/0/vethwepl0000011 owner=web endpoint=plugin/web/eth0 [] mtu=0"},
		},
		"a plugin's endpoint of another boot": {
			map[string]string{"attachment/4-37": attached, "plugin/endpoint/web/eth0": strings.Replace(plugin, `"b"`, `"a"`, 1)},
			[]string{plain},
		},
		"a plugin's endpoint whose inode is reused": {
			map[string]string{"attachment/4-37": attached, "plugin/endpoint/db/eth0": strings.Replace(plugin, "web", "db", 1)},
			[]string{plain},
		},
		"an unreadable endpoint": {
			map[string]string{"attachment/4-37": attached, "plugin/endpoint/web/eth0": "{", "engine/endpoint/e": `{"Addresses":["x"]}`},
			[]string{plain},
		},
		"an unreadable interface": {map[string]string{"attachment/4-37": "{", "plugin/endpoint/web/eth0": plugin}, nil},
	} {
		var got []string
		values := converted(t, c.old)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			p := decoded[port](t, values[key])
			text := fmt.Sprintf("%s owner=%s endpoint=%s/%s %v mtu=%d", key, p.ID, p.Endpoint.Driver, p.Endpoint.ID, p.Addresses, p.MTU)
			if p.MulticastRoute {
				text += " multicast"
			}
			if p.Unwired {
				text += " unwired"
			}
			got = append(got, text)
		}
		if diff := cmp.Diff(c.want, got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestSplitMemberships(t *testing.T) {
	got := converted(t, map[string]string{
		"expose": `{"Places":[{"Allocate":true,"Prefix":"","Got":"10.32.0.1/12"}],"Plain":["10.32.0.1/12"],"Shown":["10.32.0.1/12"],` +
			`"Named":[{"Name":"a","At":"10.32.0.1/12"}],"Proxy":"127.0.0.1:1080","ProxyNetwork":"shop","ProxyOutside":true,` +
			`"Withdrawn":{"Reason":"why","Requests":[{"Names":["c"]}]}}`,
		"hostnetworks": `{"":{"Exposed":true},"none":null,` +
			`"blog":{"Exposed":true,"Names":["b"],"Segment":0,"NetworkID":"1f","Withdrawn":{"Reason":"why","Segment":3}}}`,
	})
	want := map[string]string{
		"membership/": `{"NetworkID":"","Segment":0,"Exposed":false,"Places":[{"Allocate":true,"Prefix":"","Got":"10.32.0.1/12"}],` +
			`"Plain":["10.32.0.1/12"],"Named":[{"Name":"a","At":"10.32.0.1/12"}],"Withdrawn":{"Reason":"why","Requests":[{"Names":["c"]}]},` +
			`"Shown":["10.32.0.1/12"]}`,
		"membership/blog": `{"NetworkID":"1f","Segment":0,"Exposed":true,"Places":null,"Plain":null,"Named":[{"Name":"b","At":""}],` +
			`"Withdrawn":{"Reason":"why","Segment":3},"Shown":null}`,
		"host-proxy": `{"At":"127.0.0.1:1080","Network":"shop","Outside":true,"Public":false}`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

// An unreadable record of memberships becomes one that the daemon reports, and does not take the other with it.
func TestUnreadableMemberships(t *testing.T) {
	for damaged, want := range map[string][]string{
		"expose":       {"membership/ is unreadable", "membership/shop"},
		"hostnetworks": {"membership/", "membership/hostnetworks is unreadable"},
	} {
		old := map[string]string{"expose": `{"Shown":["10.32.0.1/12"]}`, "hostnetworks": `{"shop":{"Exposed":true}}`}
		old[damaged] = `{"Proxy":1}`
		var got []string
		for key, text := range converted(t, old) {
			if json.Unmarshal([]byte(text), new(membership)) != nil {
				key += " is unreadable"
			}
			got = append(got, key)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("%s is damaged: got %q, want %q", damaged, got, want)
		}
	}
}

func TestJoinServices(t *testing.T) {
	const (
		plain     = `{"List":[{"Proto":"tcp","Port":80,"Targets":["web:80"],"Network":"shop"}]}`
		plainText = "{tcp  invalid IP 80 false} [web:80] shop"
		proxied   = `[{"Proto":"tcp","Addr":"192.0.2.1","Port":80,"Targets":["a:1"],"ProxyProtocol":true},` +
			`{"Proto":"tcp","Port":81,"Targets":["b:1"],"ProxyProtocol":true}]`
		firstText  = "{tcp  192.0.2.1 80 false} [a:1]  proxied"
		secondText = "{tcp  invalid IP 81 false} [b:1]  proxied"
	)
	at := func(address string) string { return `{"List":[{"Proto":"tcp","Addr":"` + address + `","Port":80}]}` }
	for name, c := range map[string]struct {
		old  map[string]string
		want []string
	}{
		"a newer export on all addresses": {map[string]string{"services": plain, "proxied-services": proxied}, []string{plainText, secondText}},
		"a newer export on the wildcard": {
			map[string]string{"services": at("0.0.0.0"), "proxied-services": proxied},
			[]string{"{tcp  0.0.0.0 80 false} [] ", secondText},
		},
		"an export of the other family": {
			map[string]string{"services": at("::"), "proxied-services": proxied},
			[]string{"{tcp  :: 80 false} [] ", firstText, secondText},
		},
		"unreadable plain services":   {map[string]string{"services": "{", "proxied-services": proxied}, []string{firstText, secondText, "loss"}},
		"unreadable proxied services": {map[string]string{"services": plain, "proxied-services": "{"}, []string{plainText, "loss"}},
		"published ports": {
			map[string]string{
				"services": plain,
				"expose": `{"Publish":[{"Network":"tcp","At":"127.0.0.1:8080","Host":"web","Port":80},` +
					`{"Network":"udp","Import":true,"At":"0.0.0.0:53","Host":"::1","Port":5353}]}`,
			},
			[]string{plainText, "{tcp  127.0.0.1 8080 false} [web:80]  published", "{udp  invalid IP 53 true} [[::1]:5353]  published"},
		},
		"a published port that is a service already": {
			map[string]string{
				"services": at("127.0.0.1"),
				"expose":   `{"Publish":[{"Network":"tcp","At":"127.0.0.1:80","Host":"web","Port":80}]}`,
			},
			[]string{"{tcp  127.0.0.1 80 false} [] "},
		},
	} {
		values := converted(t, c.old)
		all := decoded[services](t, values["services"])
		var got []string
		for _, s := range all.List {
			text := fmt.Sprintf("%v %v %s", s.serviceID, s.Targets, s.Network)
			if s.ProxyProtocol {
				text += " proxied"
			}
			if s.Published {
				text += " published"
			}
			got = append(got, text)
		}
		if all.Loss != "" {
			got = append(got, "loss")
		}
		if diff := cmp.Diff(c.want, got); diff != "" || len(values) != 1 {
			t.Errorf("%s: %d records\n%s", name, len(values), diff)
		}
	}
}
