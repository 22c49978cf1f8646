package api

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestJoinLinks(t *testing.T) {
	timeout, refusal := Attempt{Address: "a:1", Error: "timeout"}, Attempt{Address: "a:2", Error: "password", Refused: true}
	failed := func(peer string, a Attempt) Link {
		return Link{Peer: peer, State: StateFailed, Problem: a.Error, Attempts: []Attempt{a}}
	}
	got := JoinLinks([]Link{
		failed("b", timeout),
		{Peer: "b", State: StateEstablished, Problem: "relayed"},
		failed("c", timeout), failed("c", refusal),
		failed("", timeout), failed("", refusal),
	})
	want := []Link{
		{Peer: "b", State: StateEstablished, Problem: "relayed", Attempts: []Attempt{timeout}},
		{Peer: "c", State: StateFailed, Problem: "password", Attempts: []Attempt{timeout, refusal}},
		failed("", timeout), failed("", refusal),
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestEachProblemIsFoundOnce(t *testing.T) {
	target := ServiceTarget{At: "80", Proto: "tcp", Target: "web:80", State: "down", Reason: "the policy denies it"}
	host := func(name, other string) Host {
		return Host{Name: name, Version: "1", Services: []ServiceTarget{target, target}, Links: []Link{
			{Peer: other, Problem: "relayed", Remedy: "open the port"}, {Peer: "c", Problem: "no answer"},
		}}
	}
	dead := Host{Name: "c", Down: true, Silent: "c is not reachable", Since: time.Unix(60, 0), LastContainers: []Interface{{ID: "db", Name: "db"}}}
	s := Survey{Hosts: []Host{host("a", "b"), host("b", "a"), dead}}
	var got []string
	for _, f := range s.Findings() {
		got = append(got, f.Where+": "+f.Text)
	}
	want := []string{
		"a: link to b: relayed; open the port",
		"a,b: service 80/tcp: the target web:80 is down: the policy denies it",
		"c: down since 1970-01-01 00:01:00 UTC: c is not reachable",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if rows := s.Summaries(); len(rows[0].Problems) != 2 || rows[2].Containers != 0 || len(s.ListContainers()[2].Containers) != 0 {
		t.Errorf("the dead host's links or containers count: %+v", rows)
	}
	s.Hosts[0].Links[1].Attempts = []Attempt{{Refused: true}}
	if got := s.Findings(); len(got) != len(want)+1 {
		t.Errorf("a refused password is missing in %q", got)
	}
}
