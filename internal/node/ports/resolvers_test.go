package ports

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/runtime"
)

// A relay runs from before a namespace's first interface until its last one is gone, and again under the next daemon.
func TestRelays(t *testing.T) {
	t.Parallel()
	k, st := newKernel(t)
	running, started := 0, 0
	next := func() *Ports {
		ps := daemon(t, k, st)
		ps.Names, ps.Persistent = true, true
		ps.Relay = func(space runtime.Target, _ []netip.Addr) (func(), error) {
			if running, started = running+1, started+1; len(ps.Around(space)) == 0 {
				t.Error("a relay starts before its port is known")
			}
			return func() { running-- }, nil
		}
		ps.TakeOver(t.Context())
		return ps
	}
	check := func(after string, err error, wantRunning, wantStarted int) {
		t.Helper()
		if err != nil || running != wantRunning || started != wantStarted {
			t.Fatalf("after %s: %v, %d relays run and %d were started; want %d and %d", after, err, running, started, wantRunning, wantStarted)
		}
	}
	ps, endpoint, port := next(), strings.Repeat("c", 64), at(1, 0, "10.32.0.1/12")
	port.Resolvers = []netip.Addr{runtime.Embedded()}
	check("Lease", lease(t, ps, endpoint, 0), 0, 0)
	_, err := ps.Enter(t.Context(), endpoint, port.Target, port.Resolvers)
	check("Enter", err, 1, 1)
	_, err = ps.Moved(t.Context(), endpoint, Placement{Target: port.Target})
	check("Moved", err, 1, 1)
	for _, a := range k.made[0] {
		if a.Resolvers != nil {
			t.Errorf("the wiring redirects %v as well", a.Resolvers)
		}
	}
	ps.SuspendRedirects()
	check("SuspendRedirects", nil, 0, 1)
	ps = next()
	check("TakeOver", nil, 1, 2)
	_, err = ps.Reclaim(t.Context(), endpoint)
	check("Reclaim", err, 0, 2)

	k.refuses = errors.New("refused")
	if _, err := ps.Attach(t.Context(), port); err == nil || ps.Has(web) {
		t.Errorf("a refused Attach: %v, ports %v", err, ps.Of(web))
	}
	check("a refused Attach", nil, 0, 3)
	k.refuses = nil
	_, err = ps.Attach(t.Context(), port)
	check("Attach", err, 1, 4)
	_, err = ps.RedirectDNS(t.Context(), port.Target, nil)
	check("RedirectDNS", err, 0, 4)
}
