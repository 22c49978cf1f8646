package clients

import (
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/dataplane/datapath"
	"weave.example/weave/peer/clients"
)

func TestStateOf(t *testing.T) {
	now := time.Unix(1000, 0)
	for name, c := range map[string]struct {
		fault                                   string
		disabled, expired, retired, unreachable bool
		era                                     uint64
		age                                     time.Duration // of the handshake
		want                                    api.ClientState
	}{
		"a recent handshake":          {age: connectedFor - 1, want: api.ClientConnected},
		"an old handshake":            {age: connectedFor, want: api.ClientOffline},
		"its host is unreachable":     {unreachable: true, want: api.ClientOffline},
		"enabled after the handshake": {era: 1, want: api.ClientOffline},
		"retired":                     {retired: true, want: api.ClientUnusable},
		"expired and retired":         {expired: true, retired: true, want: api.ClientExpired},
		"disabled and expired":        {disabled: true, expired: true, want: api.ClientDisabled},
		"in conflict and disabled":    {fault: "a conflict", disabled: true, want: api.ClientUnusable},
	} {
		s := clients.Status{
			Disabled: c.disabled, Era: c.era, Visit: clients.Visit{Handshake: now.Add(-c.age)}, Expired: c.expired, Fault: c.fault,
		}
		if got, fault := stateOf(&s, c.retired, !c.unreachable, now); got != c.want || (fault != "") != (got == api.ClientUnusable) {
			t.Errorf("%s: got %s with %q, want %s", name, got, fault, c.want)
		}
	}
}

// The list shows a local visit before it is reported, with the counters of the data plane.
func TestListShowsTheLiveVisit(t *testing.T) {
	c := runCatalogue(t)
	add(t, c, request("phone", ""))
	here := &datapath.Client{}
	here.Path.Store(datapath.NewClientPath(netip.MustParseAddrPort("192.0.2.1:7"), netip.Addr{}))
	here.Received.Bytes.Store(1)
	here.Sent.Bytes.Store(2)
	visit := clients.Visit{Era: c.All()[0].Era, Turn: 1, Host: thisHost, Handshake: time.Now(), Received: 10, Sent: 20}
	c.live.Store(&map[string]hosting{c.All()[0].ID: {visit, here}})
	got, traffic := c.ListClients()[0], c.Traffic()["phone"]
	expect(t, "list", []any{got.State, got.Endpoint, got.Received, got.Sent}, "[connected 192.0.2.1:7 11 22]")
	expect(t, "traffic as the client counts it", []uint64{traffic.Sent, traffic.Received}, "[11 22]")
}
