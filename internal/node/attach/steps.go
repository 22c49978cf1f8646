package attach

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

var (
	errLeft      = errors.New("the container has left the network")
	errCancelled = errors.New("the wait for an address was cancelled, because the container or the daemon has stopped")
	errOlder     = errors.New("the interface was there before, and stays")
)

// stillAttached fails if a namespace has lost its interface in the default network. The addresses that a request has found on it may
// belong to others by now.
func (w *Ways) stillAttached(t runtime.Target) Step {
	return func(context.Context) (Undo, error) {
		if _, attached := w.Ports.InDefault(w.Ports.OwnerIn(t)); !attached {
			return nil, api.Invalid("its interface has just been removed: see 'weave status', and try again")
		}
		return nil, nil
	}
}

// stillThere fails with errLeft if a port's owner has lost its addresses.
func (w *Ways) stillThere(p ports.Port) Step {
	return func(context.Context) (Undo, error) {
		if len(runtime.Remove(p.Addresses, ports.AddressesOf(w.Ports.Of(p.OwnerID())))) > 0 {
			return nil, errLeft
		}
		return nil, nil
	}
}

// record saves a container's record. It comes before the interface, which a crash must not leave without its container's labels.
func (w *Ways) record(id string, r inventory.Record) Step {
	return func(context.Context) (Undo, error) {
		was, known := w.Records.Get(id)
		w.Records.Put(id, r)
		return func(context.Context) error {
			if known {
				w.Records.Put(id, was)
			} else {
				w.Records.Delete(id)
			}
			return nil
		}, nil
	}
}

// writeFiles updates a container's /etc/hosts and resolv.conf.
func (w *Ways) writeFiles(c runtime.Container, r inventory.Record) Step {
	return func(context.Context) (Undo, error) {
		restore := w.Naming.WriteFiles(c, r)
		return func(context.Context) error {
			restore()
			return nil
		}, nil
	}
}

// wire creates a namespace's interface, or adds to the one that it has.
func (w *Ways) wire(r ports.Request) Step {
	return func(ctx context.Context) (Undo, error) {
		undo := w.unwire(r)
		warnings, err := w.Ports.Attach(ctx, r)
		for _, text := range warnings {
			w.Log.Warn(text, "target", r.Target.Text)
		}
		if err != nil {
			return nil, err
		}
		return undo, nil
	}
}

// unwire returns the Undo of wire. It must be called before the change.
func (w *Ways) unwire(r ports.Request) Undo {
	had := slices.DeleteFunc(w.Ports.In(r.Target), func(p ports.Port) bool { return p.Segment != r.Segment })
	added := runtime.Remove(r.Addresses, ports.AddressesOf(had))
	switch {
	case r.Endpoint.ID != "":
		return w.release(r.Endpoint.ID)
	case len(added) == 0:
		return nil
	case len(had) == 0 && r.Segment == 0 && netlink.HasLink(r.Target.HostPort()): // after a migration or a loss of the state
		return func(context.Context) error { return errOlder }
	}
	return func(ctx context.Context) error { return w.Ports.Detach(ctx, r.Target, r.Segment, added) }
}

func (w *Ways) release(endpoint string) Undo {
	return func(ctx context.Context) error {
		_, err := w.Ports.Release(ctx, endpoint)
		return err
	}
}

// route adds the routes that a plugin asks for. They end with the interface.
func (w *Ways) route(r ports.Request) Step {
	return func(context.Context) (Undo, error) {
		var routes []runtime.NextHop
		for _, route := range r.Endpoint.Reply.Routes {
			routes = append(routes, runtime.NextHop(route))
		}
		switch {
		case len(routes) == 0:
			return nil, nil
		case w.Bridge == nil:
			return nil, api.Invalid("routes of a network need the rights of root: create it again without them")
		}
		return nil, w.Bridge.AddRoutes(r.Target, r.Endpoint.Reply.Interface, routes)
	}
}

// assign makes a container the owner of a leased port.
func (w *Ways) assign(endpoint, id string) Step {
	return func(context.Context) (Undo, error) {
		was, known := w.Ports.Endpoint(endpoint)
		if !known || was.Unwired {
			return nil, errLeft
		}
		w.Ports.Assign(endpoint, id)
		return func(context.Context) error {
			w.Ports.Assign(endpoint, was.ID)
			return nil
		}, nil
	}
}

// place completes a leased port in the namespace t of its container.
func (w *Ways) place(p ports.Port, c runtime.Container, t runtime.Target) Step {
	return func(ctx context.Context) (Undo, error) {
		w.Enter(p, t)
		if _, err := w.Ports.Moved(ctx, p.Endpoint.ID, ports.Placement{Target: t}); err != nil {
			return nil, err
		}
		if r, _ := w.Records.Get(c.ID); !w.Naming.Uses(c, r) {
			return nil, w.Ports.LeaveQueries(ctx, t)
		}
		w.Ports.TakeQueries(p.Endpoint.ID) // an earlier daemon may have left them alone
		return nil, nil
	}
}

// requestOf describes a leased port, with an owner.
func requestOf(p ports.Port, owner string) ports.Request {
	return ports.Request{Owner: owner, Segment: p.Segment, MAC: p.MAC, Addresses: p.Addresses, Endpoint: p.Endpoint}
}

// Enter intercepts the queries in the namespace of a leased port, if that namespace exists. The container is not known yet.
func (w *Ways) Enter(p ports.Port, t runtime.Target) {
	if !t.ID.IsZero() && !w.Cfg.Engines.WithoutDNS && p.Endpoint.Driver.HasNames() {
		w.Ports.Enter(p.Endpoint.ID, t)
	}
}

// queriesFor asks for the interception of a namespace's queries, if it is to get its answers from weave. A namespace that is
// attached by its name is left alone, because the queue would keep it alive when that name is deleted.
func (w *Ways) queriesFor(p inventory.Location, r inventory.Record) (q ports.Queries) {
	var c runtime.Container
	if p.Container != nil {
		c = *p.Container
	}
	q.Intercepted = p.Target.Kind == runtime.ByPID && w.Naming.Uses(c, r)
	if q.Intercepted {
		routes, _ := os.ReadFile("/proc/" + p.Target.Text + "/net/route")
		var named []string
		for _, port := range w.Ports.In(p.Target) {
			if port.Endpoint.Driver != ports.Plugin { // a pod's interface is also its way out
				named = append(named, port.Name())
			}
		}
		some, all := ownRoutes(string(routes), named...)
		q.QueryRoute = !all
		q.Alone = !some
	}
	return q
}

// ownRoutes reports whether a table in the format of /proc/net/route has any route past weave's interfaces, and whether it has a default one.
// named lists those of weave's interfaces that may have any name.
func ownRoutes(table string, named ...string) (some, all bool) {
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > 7 && f[0] != "Iface" && !strings.HasPrefix(f[0], runtime.Inner) && !slices.Contains(named, f[0]) {
			some = true
			all = all || f[7] == "00000000" // the mask
		}
	}
	return some, all
}

// AdoptMAC lets a port use the MAC address that its interface has now.
func (w *Ways) AdoptMAC(ctx context.Context, p ports.Port, mac runtime.MAC) error {
	if err := w.Ports.AdoptMAC(ctx, p.Endpoint.ID, mac); err != nil || w.Bridge == nil {
		return err
	}
	return errors.Join(w.Bridge.RenewLinkLocal(p.Target, p.MAC, mac), w.Bridge.AnnounceIn(p.Target, mac))
}
