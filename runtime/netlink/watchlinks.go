package netlink

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// linkGroups are the notifications about the state that Restore repairs.
var linkGroups = []uint32{
	unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV4_RULE,
	unix.RTNLGRP_IPV4_NETCONF, unix.RTNLGRP_IPV6_NETCONF,
}

// Disturbed names the container ports that Restore should check. The host's own interfaces are always checked.
type Disturbed struct {
	Ports []string
	All   bool // any port may have changed
}

// WatchLinks calls changed whenever something may need Restore, until ctx ends. changed must not block. WatchLinks returns an error at once
// if notifications are unavailable.
func (h *Host) WatchLinks(ctx context.Context, changed func(Disturbed)) error {
	conn, err := h.ns.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return fmt.Errorf("watch interfaces: %w", err)
	}
	defer conn.Close()
	for _, g := range linkGroups {
		if err := conn.JoinGroup(g); err != nil && g == unix.RTNLGRP_LINK {
			return fmt.Errorf("watch interfaces: %w", err)
		}
	}
	_ = conn.SetReadBuffer(netns.WatchBuffer)
	bridge, err := h.ns.LinkByName(h.cfg.Bridge)
	if err != nil {
		return fmt.Errorf("%w: %s (%w)", ErrTorn, h.cfg.Bridge, err)
	}
	w := linkWatch{h: h, bridge: bridge.Attrs().Index, ports: map[int32]string{}}
	links, err := netns.Retry(h.ns.LinkList)
	if err != nil {
		return fmt.Errorf("watch interfaces: %w", err)
	}
	for _, l := range links {
		if a := l.Attrs(); strings.HasPrefix(a.Name, runtime.PortPrefix) {
			w.ports[int32(a.Index)] = a.Name
		}
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	for {
		messages, err := conn.Receive()
		lost := errors.Is(err, unix.ENOBUFS)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil && !lost {
			return fmt.Errorf("watch interfaces: %w", err)
		}
		what, relevant := Disturbed{All: lost}, lost
		for _, m := range messages {
			port, disturbs := w.disturbs(m)
			relevant = relevant || disturbs
			if port != "" {
				what.Ports = append(what.Ports, port)
			}
		}
		if relevant {
			changed(what)
		}
	}
}

// linkWatch remembers the names of container ports, so that it can report a renamed port by its old name.
type linkWatch struct {
	h      *Host
	bridge int
	ports  map[int32]string // by index
}

// disturbs reports whether a message may be about a change to weave's state. A busy host has many other messages, from engines and routing
// daemons. port is set if the message is about a container port.
func (w *linkWatch) disturbs(m mnl.Message) (port string, disturbs bool) {
	switch m.Header.Type {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		if len(m.Data) < unix.SizeofIfInfomsg {
			return "", false
		}
		name := netns.Attribute(m.Data[unix.SizeofIfInfomsg:], unix.IFLA_IFNAME)
		text, _, _ := strings.Cut(string(name), "\x00")
		if port := w.port(m, text); port != "" {
			return port, true
		}
		return "", name == nil || strings.HasPrefix(text, w.h.cfg.Bridge) || strings.HasPrefix(text, runtime.HostPrefix)
	case unix.RTM_DELADDR, unix.RTM_DELRULE, unix.RTM_NEWNETCONF:
		return "", true
	case unix.RTM_DELROUTE:
		if len(m.Data) < unix.SizeofRtMsg {
			return "", false
		}
		out := netns.Attribute(m.Data[unix.SizeofRtMsg:], unix.RTA_OIF)
		return "", len(out) == 4 && int(binary.NativeEndian.Uint32(out)) == w.bridge
	}
	return "", false
}

// port returns the current or former name of the container port that a link message is about, or "".
func (w *linkWatch) port(m mnl.Message, name string) string {
	index := int32(binary.NativeEndian.Uint32(m.Data[4:])) // struct ifinfomsg, rtnetlink(7)
	was := w.ports[index]
	delete(w.ports, index)
	if !strings.HasPrefix(name, runtime.PortPrefix) {
		return was
	}
	if m.Header.Type == unix.RTM_NEWLINK || m.Data[0] == unix.AF_BRIDGE { // an AF_BRIDGE deletion means only that the port left its bridge
		w.ports[index] = name
	}
	return name
}
