package ui_test

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/netns-tests/browser"
)

// A fleet is a daemon for an invented network.
type fleet struct {
	feed[api.SurveyUpdate]
	flows feed[api.FlowsUpdate]
}

// A feed is a stream. Each watcher gets the first update, and one of them gets each later one.
type feed[U any] struct {
	first    U
	updates  chan U
	watchers atomic.Int32
}

// awaitWatchers waits until the stream is open n times.
func (f *feed[U]) awaitWatchers(t *testing.T, n int32) {
	t.Helper()
	for tick, limit := time.Tick(10*time.Millisecond), time.After(time.Minute); f.watchers.Load() != n; {
		select {
		case <-tick:
		case <-limit:
			t.Fatalf("the stream has %d watchers, want %d", f.watchers.Load(), n)
		}
	}
}

func (f *feed[U]) watch(ctx context.Context, send func(U) error) error {
	f.watchers.Add(1)
	defer f.watchers.Add(-1)
	for u := f.first; ; {
		if err := send(u); err != nil {
			return err
		}
		select {
		case u = <-f.updates:
		case <-ctx.Done():
			return nil
		}
	}
}

func (f *fleet) send(hosts ...api.Host) {
	f.updates <- api.SurveyUpdate{Self: f.first.Self, Hosts: hosts}
}

func peerName(i int) string { return fmt.Sprintf("02:00:00:00:%02x:%02x", i>>8, i&255) }

// inventHost returns host i of n, with ten containers and a link to each other host.
func inventHost(i, n int) api.Host {
	h := api.Host{Name: peerName(i), NickName: fmt.Sprintf("node-%d", i), Version: "1.0", Rate: api.Rate{Sent: uint64(i) * 1e6, Received: 999_999}}
	for j := range 10 {
		name, addr := fmt.Sprintf("app-%d-%d", i, j), netip.AddrFrom4([4]byte{10, byte(32 + j), byte(i >> 8), byte(i)})
		h.Containers = append(h.Containers, api.Interface{
			ID: "id-" + name, Name: name, Network: []string{api.DefaultNetwork, "shop"}[j%2], Addresses: []netip.Prefix{netip.PrefixFrom(addr, 12)},
			Rate: api.Rate{Sent: uint64(i*10+j) * 1000},
		})
		h.Names = append(h.Names, api.HostedName{Name: name + ".weave.local", Address: addr, Owner: "id-" + name})
	}
	for j := range n {
		if j != i {
			h.Links = append(h.Links, api.Link{
				Peer: peerName(j), NickName: fmt.Sprintf("node-%d", j), State: api.StateEstablished, Path: "kernel", Encryption: "ipsec",
				RTT: float64(i*n+j) / 1000,
			})
		}
	}
	h.Policy = &api.PolicyStatus{
		Version: 1, Default: "deny", Other: []api.PolicyCount{{Text: "default"}},
		Rules: []api.PolicyRule{{Line: 3, Text: "allow web -> db tcp 5432", Packets: uint64(i), Bytes: 60}},
	}
	return h
}

func newFleet(n int) *fleet {
	f := &fleet{}
	f.updates, f.flows.updates = make(chan api.SurveyUpdate, 1), make(chan api.FlowsUpdate, 1)
	f.first = api.SurveyUpdate{
		Self: peerName(0), Catalogue: &api.Catalogue{Networks: []api.SurveyNetwork{{Name: api.DefaultNetwork}, {Name: "shop"}}},
	}
	for i := range n {
		f.first.Hosts = append(f.first.Hosts, inventHost(i, n))
	}
	return f
}

// show serves the fleet with the daemon's server, and opens the page.
func (f *fleet) show(t *testing.T) (b *browser.Tab, address string) {
	t.Helper()
	s, err := server.Listen(server.Config{Socket: filepath.Join(t.TempDir(), "s"), HTTPAddr: "127.0.0.1:0"}, []api.Handler{
		api.GetSurvey.By(nil), api.Value(api.WatchSurvey, func() api.Events[api.SurveyUpdate] { return f.watch }),
		api.WatchFlows.By(func(context.Context, api.FlowsRequest) (api.Events[api.FlowsUpdate], error) {
			return f.flows.watch, nil
		}),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	b, address = browser.New(t, (*exec.Cmd).Start), "http://"+s.Addrs()[1].String()+"/"
	b.Open(address)
	b.Shows("#status .badge", "live")
	return b, address
}
