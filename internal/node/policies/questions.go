package policies

import (
	"context"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/stack/policy"
)

// EndpointsOf returns the endpoints that another peer has announced, or nil if ctx ends. They outlast the peer by two minutes.
func (l *Loop) EndpointsOf(ctx context.Context, origin peer.Name) []policy.Endpoint {
	var all []policy.Endpoint
	if _, err := l.ask(ctx, inspection(func() { all = l.core.Endpoints(origin) })); err != nil {
		return nil
	}
	return all
}

// Denial returns the rule or the default that drops TCP connections from an address to a target, or "".
func (l *Loop) Denial(ctx context.Context, from netip.Addr, to netip.AddrPort) string {
	if p := l.Shown.Load(); p == nil || p.Audit {
		return ""
	}
	switch v, err := l.TestPolicy(ctx, api.Flow{From: from.String(), To: to.Addr().String(), Service: fmt.Sprint(to.Port())}); {
	case err != nil || v.Allowed || v.Apart:
		return ""
	case v.Rule == "":
		return "default deny"
	default:
		return fmt.Sprintf("line %d: %s", v.Line, v.Rule)
	}
}
