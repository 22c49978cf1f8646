package netlink

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// OtherRoutes returns the routes of the process's namespace that a network's subnet must not overlap, see runtime.Overlap. It leaves out
// interfaces whose names have one of the prefixes ours. It needs no privileges.
func OtherRoutes(ours ...string) ([]runtime.Route, error) {
	routes, err := ownRoutes()
	routes = slices.DeleteFunc(routes, func(r runtime.Route) bool {
		return r.Prefix.Addr().IsMulticast() || slices.ContainsFunc(ours, func(prefix string) bool { return strings.HasPrefix(r.Device, prefix) })
	})
	return runtime.WithoutDefault(routes), err
}

// WatchRoutes calls changed once it has subscribed, and then whenever the result of OtherRoutes may have changed, until ctx ends. changed
// must not block. WatchRoutes returns an error at once if notifications are unavailable.
func WatchRoutes(ctx context.Context, changed func()) error {
	conn, err := mnl.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return fmt.Errorf("watch routes: %w", err)
	}
	defer conn.Close()
	// The kernel does not report the IPv4 routes that vanish with an address.
	for _, g := range []uint32{unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_ROUTE} {
		if err := conn.JoinGroup(g); err != nil && g == unix.RTNLGRP_IPV4_ROUTE {
			return fmt.Errorf("watch routes: %w", err)
		}
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	changed()
	for {
		messages, err := conn.Receive()
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, unix.ENOBUFS) || slices.ContainsFunc(messages, mayChangeRoutes):
			changed()
		case err != nil:
			return fmt.Errorf("watch routes: %w", err)
		}
	}
}

// mayChangeRoutes reports whether a notification matters to OtherRoutes. The link-local routes of each new veth do not.
func mayChangeRoutes(m mnl.Message) bool {
	if m.Header.Type != unix.RTM_NEWROUTE && m.Header.Type != unix.RTM_DELROUTE || len(m.Data) < unix.SizeofRtMsg {
		return true
	}
	tos, kind := m.Data[3], m.Data[7] // of struct rtmsg
	to, _ := netip.AddrFromSlice(netns.Attribute(m.Data[unix.SizeofRtMsg:], unix.RTA_DST))
	return kind == unix.RTN_UNICAST && tos != asideTOS && !to.IsLinkLocalUnicast() && !to.IsMulticast()
}
