package policies

import (
	"context"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
	"weave.example/weave/stack/policy"
)

// originQuestion asks for the endpoints of a peer. The channel has room for the answer.
type originQuestion struct {
	origin peer.Name
	answer chan []policy.Endpoint
}

// EndpointsOf returns the endpoints that another peer has announced, or nil if ctx ends. They outlast the peer by two minutes.
func (l *Loop) EndpointsOf(ctx context.Context, origin peer.Name) []policy.Endpoint {
	q := originQuestion{origin, make(chan []policy.Endpoint, 1)}
	if _, err := l.ask(ctx, q); err != nil {
		return nil
	}
	return <-q.answer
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
