package api

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestFindContainer(t *testing.T) {
	at := func(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text)} }
	s := Survey{Hosts: []Host{
		{Name: "02:00:00:00:00:0a", NickName: "a", Names: []HostedName{{Name: "shop.weave.local", Owner: "abcdef0123"}, {Name: "db.weave.local", Owner: "abcdef0123"}}, Containers: []Interface{
			{ID: "abcdef0123", Name: "web", Addresses: at("10.32.0.1/12")},
			{ID: "abcdef0123", Name: "web", Segment: 1, Addresses: at("10.1.0.1/24")},
		}},
		{Name: "02:00:00:00:00:0b", NickName: "b", Containers: []Interface{{ID: "2", Name: "web"}, {ID: "3", Name: "db"}, {ID: "4", Name: "me@home"}}},
	}}
	find := func(text string) string {
		p, err := s.FindContainer(text)
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(p, " ", len(p.Interfaces))
	}
	for text, want := range map[string]string{
		"web":                   `"web" names 2 containers; choose one of them, or give an address: web@a, web@b`,
		"web@a":                 "web@a 2",
		"web@02:00:00:00:00:0B": "web@b 1",
		"10.1.0.1":              "web@a 1",
		"SHOP":                  "web@a 2",
		"shop.weave.local.":     "web@a 2",
		"db":                    "db@b 1",
		"abcdef":                "web@a 2",
		"me@home":               "me@home@b 1",
		"abc":                   `no container is called "abc"; 'weave ps --all-hosts' lists them`,
		"":                      `no container is called ""; 'weave ps --all-hosts' lists them`,
	} {
		if got := find(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	s.Hosts[1].Names = []HostedName{{Name: "abcdef.weave.local", Owner: Extern}}
	if got := s.FindContainers("abcdef"); got != nil {
		t.Errorf("the name of a machine outside the network means %v", got)
	}
	s.Hosts = append(s.Hosts, Host{Silent: "c runs an earlier release"})
	if got := find("mail"); !strings.HasSuffix(got, "on the hosts that answer: c runs an earlier release") {
		t.Errorf("beside a silent host: %q", got)
	}
}

func TestLinkTrouble(t *testing.T) {
	for want, l := range map[string]Link{
		"":                                  {Path: PathKernel, Loss: 6.25},
		"12% of heartbeats are lost":        {Path: "direct", Loss: 12.1},
		"relayed by hub: no answer by UDP":  {Path: "relayed", Relay: "hub", Reason: "no answer by UDP"},
		"frames travel inside TCP":          {Path: "tcp"},
		"no data path: no address is known": {Path: "none", Reason: "no address is known"},
	} {
		if l.Peer = "p"; l.Trouble() != want {
			t.Errorf("%+v: got %q, want %q", l, l.Trouble(), want)
		}
	}
}

func TestOneProblemForEachTarget(t *testing.T) {
	var d Description
	for _, row := range [][2]string{{"db:80", "down"}, {"db:80", "down"}, {"web:80", "up"}, {"web:80", "down"}, {"api:80", "up"}} {
		d.Services = append(d.Services, ServiceTarget{At: "80", Proto: "tcp", Target: row[0], State: row[1]})
	}
	want := []string{
		"service 80/tcp: the target db:80 is down",
		"service 80/tcp: the target web:80 is down at 1 of its 2 addresses; see 'weave service list'",
	}
	if got := Texts(d.AllProblems()); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
