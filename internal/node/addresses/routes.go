package addresses

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/networks"
)

// Limits of the work for a host whose routes keep changing.
const (
	routesPoll  = time.Minute            // between listings if the kernel reports nothing
	routesPause = 100 * time.Millisecond // after each listing, and longer after a slow one
	routesEvery = 10 * time.Second       // between announcements, after the first routesBurst
	routesBurst = 10
)

// AnnounceRoutes keeps the host's routes among its local subnets until ctx ends. It leaves out those of weave's bridges.
func (l *Catalogue) AnnounceRoutes(ctx context.Context) error {
	changed := make(chan struct{}, 1)
	defer wait.Alongside(ctx, func(ctx context.Context) {
		if err := netlink.WatchRoutes(ctx, func() { queue.Wake(changed) }); err != nil {
			l.log.Info("other hosts learn of new routes only after a minute", "err", err)
		}
	})()
	tick, limit := time.NewTicker(routesPoll), rate.NewLimiter(rate.Every(routesEvery), routesBurst)
	defer tick.Stop()
	for failed := false; ; {
		began := time.Now()
		routes, err := netlink.OtherRoutes(runtime.HostPrefix)
		if err != nil && !failed {
			l.log.Info("cannot read the host's routes; a new subnet may overlap them", "err", err)
		}
		var list []networks.Local
		for _, r := range slices.DeleteFunc(routes, needsNoAnnouncement) {
			list = append(list, networks.Local{Subnet: r.Prefix, User: "a route through " + r.Device})
		}
		pause := max(routesPause, min(20*time.Since(began), routesPoll))
		if failed = err != nil; !failed && l.SetLocals("routes", list) {
			pause = max(pause, limit.Reserve().Delay())
		}
		wait.Sleep(ctx, pause)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

// needsNoAnnouncement reports whether a route belongs to one of weave's bridges, and has a subnet that other hosts know.
func needsNoAnnouncement(r runtime.Route) bool {
	if r.Device == runtime.OutletBridge && r.Prefix.Addr().Is4() {
		return runtime.OutletSubnet().Overlaps(r.Prefix)
	}
	return strings.HasPrefix(r.Device, config.BridgeName)
}

// RoutesBesideOutlet returns the destinations of the host's routes, without default routes and those of Podman's way out.
func RoutesBesideOutlet() ([]netip.Prefix, error) { return netlink.RoutesBeside(runtime.OutletBridge) }

// Avoided returns the parts of the pool that a new network must not have. It reads the host's routes afresh, because Docker keeps requesting
// another subnet as long as the one it gets overlaps a route. With an error it returns what does not depend on them.
func Avoided() ([]netip.Prefix, error) {
	routes, err := netlink.RoutesInto(netip.MustParsePrefix(networks.DefaultPool))
	return append(routes, runtime.GatewaySubnet(), runtime.OutletSubnet()), err
}
