package api

import (
	"encoding/json"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestPartsAsJSON(t *testing.T) {
	bare := Report{IPAM: &IPAM{}, DNS: &DNS{}}
	full := Report{
		Router: Router{Mesh: Mesh{
			Name: "01", NickName: "ash", Targets: []string{"birch"}, Peers: []Peer{{Name: "01", NickName: "ash", UID: 7}},
			Connections: []Connection{{Address: "birch:6783", State: StateFailed}}, Paths: []Path{{Name: "03", Kind: "relayed"}},
		}},
		IPAM:      &IPAM{RangeNumIPs: 16, ActiveIPs: 2, Entries: []IPAMEntry{{Peer: "02", Nickname: "birch", Size: 4}, {Peer: "01", Size: 12}}},
		DNS:       &DNS{Entries: []DNSEntry{{Hostname: "old.weave.local.", Tombstone: 1}, {Hostname: "web.weave.local.", Address: "10.32.0.1"}}},
		Networks:  []NetworkStatus{{Name: "shop"}},
		DiskFault: "the disk is full",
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
		q := PartRequest{part, FormJSON}
		if got, err := RenderPart(bare, q); err != nil || strings.Contains(got, "null") || part != "" && got != "[]" {
			t.Errorf("%q of an empty report: %s, %v", part, got, err)
		}
		if got, err := RenderPart(full, q); err != nil || strings.Contains(got, "null") || wants[part] == "" || !strings.Contains(got, wants[part]) {
			t.Errorf("%q: %s, %v, want %s", part, got, err, wants[part])
		}
	}
	for part, want := range map[string]string{"dns": "--no-dns", "ipam": "--ipalloc-range", "later": `weave 1.2 has no status "later"`} {
		if _, err := RenderPart(Report{Version: "1.2"}, PartRequest{part, FormText}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q without the service: %v", part, err)
		}
	}
}

func TestRenderParts(t *testing.T) {
	parts := []HostPart{
		{Name: "01", NickName: "twin", Text: "a\n\x1b[2Jb"},
		{Name: "02", NickName: "twin"},
		{Name: "03", NickName: "c\nd", Error: "old\nforged"},
	}
	for form, want := range map[Form]string{
		FormText:  "01: a\n01: \\u001b[2Jb\n02: none\nc\\nd: error: old\\nforged\n",
		FormTable: "01(twin)\n    a\n    \\u001b[2Jb\n\n02(twin)\n    none\n\n03(c\\nd)\n    error: old\\nforged\n",
	} {
		if got := RenderParts(parts, form); got != want {
			t.Errorf("as %s:\n%s\nwant:\n%s", form, got, want)
		}
	}
}

func TestHostTables(t *testing.T) {
	id, address := strings.Repeat("ab", 32), []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}
	s := Survey{Hosts: []Host{
		{Name: "01", NickName: "cedar", Silent: "cedar is old"},
		{
			Name: "02", NickName: "ash", Version: "1.2", Problems: []string{"the disk\nis full"},
			Containers: []Interface{
				{ID: id, Name: "web", Network: "weave", MAC: "m1", Addresses: address},
				{ID: id, Name: "web", Network: "shop", MAC: "m2"},
				{ID: "ns", Name: "a\tb", Network: "weave", MAC: "m3"},
			},
			Links:    []Link{{NickName: "cedar", State: StateEstablished}, {Address: "192.0.2.9:6783", State: StateFailed, Problem: "refused"}},
			Services: []ServiceTarget{{At: "80", Proto: "tcp", Target: "web:80", State: "down"}, {State: "up"}},
		},
		{Name: "03", NickName: "birch"},
	}}
	all, _ := s.ListContainers(nil)
	for got, want := range map[string]string{
		RenderHosts(s.Summaries()): `
HOST   NAME  VERSION  CONTAINERS  LINKS  PROBLEMS
ash    02    1.2      2           1/2    3
    the disk\nis full
    link to 192.0.2.9:6783: refused
    service 80/tcp: the target web:80 is down
birch  03    -        -           -      0
cedar  01    -        -           -      1
    cedar is old
`,
		RenderHostContainers(all): `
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
	asked, unknown := s.ListContainers([]string{"10.32.0.1", "nosuch"})
	if len(asked) != 3 || len(asked[0].Containers) != 1 || asked[0].Containers[0].MAC != "m1" || !slices.Equal(unknown, []string{"nosuch"}) {
		t.Errorf("by names: %+v, unknown: %q", asked, unknown)
	}
}
