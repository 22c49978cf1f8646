package docker

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// A request after `docker network create` finds the network. It does not wait for one that will never be listed.
func TestAfterCreations(t *testing.T) {
	const slow = time.Second
	for _, c := range []struct {
		name  string
		then  func(t *testing.T, h host, id string)
		waits time.Duration
		found bool
	}{
		{"listed", func(t *testing.T, h host, _ string) { h.sync(t) }, slow, true},
		{"rolled back", func(t *testing.T, h host, id string) { _ = h.docker.RemoveNetwork(t.Context(), id) }, slow, false},
		{"Docker stalls", func(*testing.T, host, string) {}, networksTimeout, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, _ := hosts(t)
				var d Part
				d.nets.Store(h.Nets)
				lookUp := api.Query(api.Op[api.None, bool]{}, func(context.Context) (bool, error) { return h.exists("back"), nil })
				serve := d.AfterCreations([]api.Handler{lookUp})[0].Serve
				id, err := h.docker.CreateNetwork(t.Context(), runtime.EngineNetwork{
					Name: "back", Driver: "weavemesh", IPAM: "weavemesh", Subnets: []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix("10.9.2.0/24")}},
				})
				if err != nil {
					t.Fatal(err)
				}
				time.AfterFunc(slow, func() { c.then(t, h, id) })
				for _, want := range []time.Duration{c.waits, 0} {
					began := time.Now()
					found, err := serve(t.Context(), func(any) error { return nil })
					if took := time.Since(began); found != c.found || err != nil || took < want || took > want+syncPoll {
						t.Errorf("the request returns %v, %v after %v, want %v after %v", found, err, took, c.found, want)
					}
				}
			})
		})
	}
}
