package check

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"weave.example/weave/internal/api"
)

// connected judges the running daemon's path to a host. A detour is fine only if the host answers by UDP.
func connected(ctx context.Context, h Host) []Finding {
	p := h.Path
	text := fmt.Sprintf("frames go %s, %d bytes whole, %.3g ms there and back", map[string]string{"direct": "by UDP", "tcp": "by TCP"}[p.Kind], p.MTU, p.RTT)
	switch p.Kind {
	case "relayed":
		text = "frames go by way of " + p.Via
	case "none":
		text = "no frames pass"
	}
	if p.Reason != "" {
		text += " (" + p.Reason + ")"
	}
	if p.Kind != "direct" && !answersUDP(ctx, h) {
		return warning("", fmt.Sprintf("connected: %s: allow UDP %d in both directions. Behind NAT, a detour can be normal", text, h.Port))
	}
	return fine("", "connected: "+text)
}

func answersUDP(ctx context.Context, h Host) bool {
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", h.Host) // a nickname has none
	for _, a := range addrs {
		if _, ok := probe(ctx, netip.AddrPortFrom(a.Unmap(), uint16(h.Port)), 0); ok {
			return true
		}
	}
	return false
}

// blockedPath reports the packets of the kernel path that do not pass. Only two daemons can try them, because a kernel answers none.
func blockedPath(asked Options, h Host) []Finding {
	vxlan := fmt.Sprintf("UDP %d", asked.Port+1)
	wireGuard := fmt.Sprintf("UDP %d", asked.Port+2)
	var needs string
	switch {
	case h.Path == nil && !asked.Root:
		return nil
	case h.Path == nil, h.Path.Blocked == api.BlockedUntried:
		return untried("", fmt.Sprintf("the kernel path needs %s, and with a password ESP or %s: check again when both hosts are connected", vxlan, wireGuard))
	case h.Path.Blocked == api.BlockedVXLAN:
		needs = vxlan
	case h.Path.Blocked == api.BlockedIPsec:
		needs = "ESP (IP protocol 50) and " + vxlan
	case h.Path.Blocked == api.BlockedWireGuard:
		needs = wireGuard
	default:
		return nil
	}
	return warning("", "full-size packets of the kernel path do not pass, so frames take a slower way: allow "+needs+" on both hosts and between them")
}
