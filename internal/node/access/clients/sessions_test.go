package clients

import (
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/peer/clients"
)

func TestMovedAway(t *testing.T) {
	stake := clients.Claim{Stamp: [12]byte{5}, Turn: 2, Host: thisHost}
	for name, c := range map[string]struct {
		stake, claim clients.Claim
		want         bool
	}{
		"no handshake here":         {clients.Claim{}, clients.Claim{Stamp: [12]byte{6}, Host: otherHost}, false},
		"a later handshake there":   {stake, clients.Claim{Stamp: [12]byte{6}, Host: otherHost}, true},
		"a later turn there":        {stake, clients.Claim{Stamp: [12]byte{5}, Turn: 3, Host: otherHost}, true},
		"an earlier handshake":      {stake, clients.Claim{Stamp: [12]byte{4}, Turn: 9, Host: otherHost}, false},
		"a later one, at this host": {stake, clients.Claim{Stamp: [12]byte{6}, Host: thisHost}, false},
	} {
		if got := (&guest{stake: c.stake}).movedAway(c.claim, thisHost); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestReportDue(t *testing.T) {
	roamed := netip.MustParseAddrPort("192.0.2.1:7")
	for name, c := range map[string]struct {
		visit       clients.Visit
		age         time.Duration
		count, want bool
	}{
		"unchanged":             {age: time.Hour, count: true},
		"a new seat, at once":   {visit: clients.Visit{Seats: []clients.Seat{{Network: "shop"}}}, want: true},
		"a new endpoint, early": {visit: clients.Visit{Endpoint: roamed}, age: reportGap - 1},
		"a new endpoint":        {visit: clients.Visit{Endpoint: roamed}, age: reportGap, want: true},
		"a new claim":           {visit: clients.Visit{Claim: clients.Claim{Turn: 1}}, age: reportGap, want: true},
		"there and back":        {visit: clients.Visit{Moves: clients.Moves{Previous: roamed}}, age: reportGap, want: true},
		"only keepalives":       {visit: clients.Visit{Received: idleBytes}, count: true},
		"traffic":               {visit: clients.Visit{Received: idleBytes, Sent: 1}, count: true, want: true},
		"traffic, early":        {visit: clients.Visit{Received: 1 << 30}, age: time.Hour},
	} {
		if got := reportDue(&c.visit, &clients.Visit{}, c.age, c.count); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
