package docker

import (
	"context"
	"net"
	"net/netip"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/shim"
)

// proxied implements proxy.Network.
type proxied struct {
	*Part
	await Await
}

// Await is drivers.Watcher.Await.
type Await func(ctx context.Context, e *inventory.Engine, ref string) error

func (d proxied) Attach(ctx context.Context, ref string) error { return d.await(ctx, d.engine, ref) }

func (d proxied) Interface(id string) (net.HardwareAddr, []netip.Prefix) {
	r, _ := d.Records.Get(id)
	return r.MAC[:], r.Places.Addresses()
}

func (d proxied) Shortage(ctx context.Context) string {
	if d.Addresses == nil {
		return ""
	}
	return d.Addresses.Shortage(ctx)
}

// routes returns the routes that the shim waits for, besides those of the subnets.
func (d *Part) routes() (routes []netip.Prefix) {
	if !d.Cfg.Engines.NoMulticastRoute {
		routes = append(routes, runtime.Multicast())
	}
	if runtime.ServiceRange().Contains(d.NameServer) {
		routes = append(routes, runtime.ServiceRange())
	}
	return routes
}

// Delay makes a container's shim, if it has one, hold its program back until done is called.
func (d *Part) Delay(c runtime.Container, t runtime.Target) (done func()) {
	pending := d.pending.Load()
	if pending == nil || !c.Shimmed() {
		return func() {}
	}
	if err := pending.Begin(t.ID.Inode); err != nil {
		d.Log.Warn("cannot notify a container that it is being attached; it may start without the network", "target", t.Text, "err", err)
	}
	return func() { _ = pending.End(t.ID.Inode) }
}

// Abandon lets the proxy's containers start without weave, which is being removed from this host, and leaves the outlets to Docker.
// No container may be attached any more.
func (d *Part) Abandon() {
	d.outlets.abandon()
	if err := shim.Release(d.Cfg.Paths.State); err != nil {
		d.Log.Warn("cannot release the wait shim; containers created through the proxy will start only after a timeout", "err", err)
	}
}
