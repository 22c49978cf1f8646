package api

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
)

func TestFindHost(t *testing.T) {
	list := HostList{
		Hosts: []ListedHost{
			{Name: "new", NickName: "host3", Address: "192.0.2.3:6783", State: HostUp},
			{Name: "old", NickName: "host3", State: HostDown},
			{Name: "annas", NickName: "anna@host2", State: HostUp},
			{Name: "annas3", NickName: "anna@host3", State: HostDown},
			{Name: "one", NickName: "ubuntu", State: HostDown},
			{Name: "two", NickName: "ubuntu", State: HostDown},
		},
		Gone: []ListedHost{{Name: "reset", NickName: "host4"}},
	}
	for word, want := range map[string]string{
		"host3": "old", "192.0.2.3": "new", "HOST2": "annas", "host4": "reset", "ubuntu": "name one of one, two", "": "no host is called", "hots3": "is host3",
	} {
		h, err := list.Find(word)
		if got := cmp.Or(h.Name, fmt.Sprint(err)); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", word, got, want)
		}
	}
	for nickname, want := range map[string]string{"anna@host2": "anna@host2", "x; reboot": "name", "--force": "name", "": "name"} {
		if got := HostWord("name", nickname); got != want {
			t.Errorf("%q: got %q", nickname, got)
		}
	}
}

func TestOnlyFindingsGainRemedies(t *testing.T) {
	d := Description{Services: []ServiceTarget{{At: "80", Proto: "tcp", Target: "web:80", State: "down"}}}
	d.AddProblems(ProblemEngine, "docker is not reachable")
	released := []string{"docker is not reachable", "service 80/tcp: the target web:80 is down"}
	findings := Survey{Hosts: []Host{d.Host()}}.Findings()
	for i, want := range released {
		if own, listed := d.AllProblems()[i].Text, d.Host().AllProblems()[i]; own != want || listed != want {
			t.Errorf("scripts read %q and %q, want %q", own, listed, want)
		}
		if !strings.HasPrefix(findings[i].Text, want+"; ") {
			t.Errorf("no remedy in %q", findings[i].Text)
		}
	}
}
