package netlink

import (
	"errors"
	"fmt"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// AddRoutes leads through an interface in a namespace. Where there is a way already, that stays: another interface's came first.
func (h *Host) AddRoutes(t runtime.Target, name string, list []runtime.NextHop) error {
	if len(list) == 0 {
		return nil
	}
	inside, err := h.enter(t)
	if err != nil {
		return err
	}
	defer inside.close()
	link, err := inside.LinkByName(name)
	if err != nil {
		return fmt.Errorf("look for %s: %w", name, err)
	}
	for _, r := range list {
		route := &vnl.Route{LinkIndex: link.Attrs().Index, Dst: ipNet(r.To.Masked()), Scope: vnl.SCOPE_LINK, MTU: r.MTU, AdvMSS: r.AdvMSS, Priority: r.Priority}
		if r.Via.IsValid() {
			route.Gw, route.Flags, route.Scope = r.Via.AsSlice(), int(vnl.FLAG_ONLINK), vnl.SCOPE_UNIVERSE
		}
		if r.Table != nil {
			route.Table = *r.Table
		}
		if r.Scope != nil {
			route.Scope = vnl.Scope(*r.Scope)
		}
		if err := inside.RouteAdd(route); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add the route to %s by %s: %w", r.To, r.Via, err)
		}
	}
	return nil
}
