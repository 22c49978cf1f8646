package names

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// Pins are the names that a namespace's engine would resolve to a wrong container, each with its right addresses on this host, in order.
// Their queries never reach the engine: the keeper answers them while the daemon is stalled or down.
type Pins = map[string][]netip.Addr

const (
	// pinPause is the shortest time between two updates of the pins.
	pinPause = 200 * time.Millisecond
	// pinShare limits the updates to this fraction of a processor, because each one visits all containers.
	pinShare = 20
)

// FollowPins updates the pins of all namespaces after each change of names or networks, also if that has come just before ctx ends.
func (l *Server) FollowPins(ctx context.Context, current func() map[runtime.Identity]Pins) error {
	for last := false; !last; {
		select {
		case <-ctx.Done():
			if len(l.pinsStale) == 0 {
				return nil
			}
			last = true
		case <-l.pinsStale:
		}
		pause := pinPause
		if l.Known() && !l.AwaitsServices() {
			began := time.Now()
			all := current()
			pause = max(pause, pinShare*time.Since(began))
			l.pin(all)
		} else { // the pins of the previous daemon hold meanwhile
			queue.Wake(l.pinsStale)
		}
		wait.Sleep(ctx, pause)
	}
	return nil
}

// pin gives the keeper the pins that have changed.
func (l *Server) pin(all map[runtime.Identity]Pins) {
	l.interceptions.mu.Lock()
	defer l.interceptions.mu.Unlock()
	for id, x := range l.interceptions.running {
		if !maps.EqualFunc(all[id], x.kept.Pinned, slices.Equal) {
			x.kept.Pinned = all[id]
			l.Keeper.Put(x.kept)
		}
	}
}

// A localService holds the containers of this host that an engine resolves one name to.
type localService struct {
	addrs  []netip.Addr
	shared bool // several services have the name, or a claim has it
}

// Pins returns the pins of the engines' containers. An engine knows neither projects nor moves, so it would answer with every
// local container that has a service's name.
func (rs *Resolver) Pins() map[runtime.Identity]Pins {
	services := rs.localServices()
	all := map[runtime.Identity]Pins{}
	byView := map[string]Pins{}
	for _, id := range rs.Records.IDs() {
		for _, p := range rs.Ports.Of(id) {
			c := asker{Resolver: rs, target: p.Namespace()}
			view := c.view()
			if byView[view] == nil {
				byView[view] = c.pins(services)
			}
			all[c.target.ID] = byView[view]
		}
	}
	return all
}

// localServices returns this host's services by their names, and its single services also by their aliases.
func (rs *Resolver) localServices() map[string]*localService {
	all := map[string]*localService{}
	claims := rs.Claims()
	for _, id := range rs.Records.IDs() {
		service := rs.Records.Container(id).ReplicaOf()
		names := slices.Clone(claims.Own[id].Aliases)
		if _, name, composed := strings.Cut(service, "/"); composed {
			names = append(names, name)
		}
		for _, name := range names {
			if all[name] == nil {
				other := func(r dns.Record) bool { return !strings.EqualFold(rs.Names.ServiceAt(r.Addr), service) }
				all[name] = &localService{shared: claims.Claimed(name) || slices.ContainsFunc(rs.Names.Lookup(rs.Cfg.Domain.Complete(name)), other)}
			}
			all[name].addrs = append(all[name].addrs, ports.Addrs(ports.AddressesOf(rs.Ports.Of(id)))...)
		}
	}
	return all
}

// view returns a text that is equal for askers to which the names of services mean the same.
func (c asker) view() string {
	list := c.ports()
	view := c.project()
	for _, p := range list {
		view += fmt.Sprintln(p.Segment, p.Endpoint.Network, len(p.Addresses))
	}
	for _, e := range c.searchOrder(list) {
		view += fmt.Sprintln(e.Network, e.Links)
	}
	return view
}

// pins returns the names that must not lead the asker to a local container that it sees: another project's, or a holder that has
// lost the name or may lose it.
func (c asker) pins(services map[string]*localService) Pins {
	list := c.ports()
	visible := c.through(list)
	own := strings.ToLower(c.project())
	suffixes := []string{""}
	for _, p := range list {
		suffixes = append(suffixes, c.networkNames(p)...)
	}
	pins := Pins{}
	for name, s := range services {
		if !s.shared && !c.Names.Created(own, name) {
			continue
		}
		seen := slices.DeleteFunc(slices.Clone(s.addrs), func(a netip.Addr) bool { return !visible(a) })
		if len(seen) == 0 {
			continue
		}
		for _, suffix := range suffixes {
			meant, given := c.Means(name, suffix)
			if given == nil {
				continue
			}
			right := c.localAddrs(meant, given)
			if slices.ContainsFunc(seen, func(a netip.Addr) bool { return !slices.Contains(right, a) }) {
				pins[strings.TrimSuffix(name+"."+suffix, ".")] = right
			}
		}
	}
	return pins
}

// localAddrs returns those addresses of a short name that are on this host and are given, in order. It leaves out a holder that may lose
// the name while the daemon is down.
func (rs *Resolver) localAddrs(name string, given func(netip.Addr) bool) (addrs []netip.Addr) {
	for _, r := range rs.Names.Lookup(rs.Cfg.Domain.Complete(name)) {
		if given(r.Addr) && rs.Ports.Has(r.OwnerID) && !rs.Claims().MayLose(r.OwnerID, name) {
			addrs = append(addrs, r.Addr)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}
