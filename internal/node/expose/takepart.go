package expose

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// exposeTimeout bounds the wait for the host's first address in ensureExposed.
const exposeTimeout = 3 * time.Second

// ensureExposed gives the host an address on the network if it has none. With a bridge it returns an error instead: exposing turns on IP
// forwarding, which is the administrator's decision.
func (e *Exposure) ensureExposed(ctx context.Context) error {
	if len(e.Exposed()) > 0 {
		return nil
	}
	const none = "this host has no address on the network: "
	switch {
	case e.Bridge != nil:
		return api.BadRequest(none + "'weave expose' first")
	case e.Addresses == nil:
		return api.BadRequest(none + "'weave expose ADDRESS/LENGTH' first, with a free one (addresses are not allocated here)")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		_, err := e.Expose(ctx, api.ExposeRequest{Addresses: []api.AddressSpec{{Allocate: true}}})
		done <- err
	}()
	late := time.NewTimer(exposeTimeout)
	defer late.Stop()
	select {
	case err := <-done:
		return err
	case <-late.C:
	}
	reason := "the other peers have not answered yet" // read before cancel: there are reasons only while the request waits
	if all := e.Addresses.Reasons(Ident); len(all) > 0 {
		reason = strings.Join(all, "; ")
	}
	cancel()
	if <-done == nil { // it succeeded just before the cancellation
		return nil
	}
	return api.BadRequest(none + reason + "; 'weave expose' waits for that")
}

// reachableAddrs returns the addresses whose replies can reach a host without a bridge. It exposes the host if some need that.
func (e *Exposure) reachableAddrs(ctx context.Context, addrs []netip.Addr) ([]netip.Addr, error) {
	far := func(a netip.Addr) bool { return !e.reachable(nil, a) }
	near := slices.DeleteFunc(slices.Clone(addrs), far)
	if len(near) == len(addrs) {
		return near, nil
	}
	if err := e.ensureExposed(ctx); err != nil && len(near) == 0 {
		return nil, err
	}
	exposed := e.Exposed()
	all := slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !e.reachable(exposed, a) })
	if len(all) == 0 {
		return nil, api.BadRequest(fmt.Sprintf("%s is in no subnet that this host is in: 'weave expose net:SUBNET' first, or 'weave expose ADDRESS/LENGTH' with a free address of its subnet", addrs[0]))
	}
	return all, nil
}

// reachable reports whether replies from a can reach this host at one of the exposed addresses.
func (e *Exposure) reachable(exposed []netip.Prefix, a netip.Addr) bool {
	if e.Wiring != nil && e.Wiring.Has(a) { // local containers have a route to the host
		return true
	}
	return slices.ContainsFunc(exposed, func(p netip.Prefix) bool { return p.Masked().Contains(a) })
}
