package api

import (
	"slices"
	"testing"
)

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
