package api

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// Tracer follows a packet between two containers.
type Tracer interface {
	// Trace sends a probe from a container and explains what happens to it. service is PORT, PROTOCOL/PORT, icmp, or "" for icmp. A packet
	// that does not arrive is no error.
	Trace(ctx context.Context, from, to, service string) (Trace, error)
}

// Trace is the way of one packet. Its texts come from containers and other hosts, and must be escaped for display.
type Trace struct {
	From, To TraceEnd
	Service  string // tcp/80, udp/53 or icmp
	Steps    []TraceStep
	Verdict  TraceVerdict
}

// TraceEnd is one end of a trace. Fields that are not known are empty.
type TraceEnd struct{ Name, Host, Address string }

// TraceStep is one condition for a packet's arrival.
type TraceStep struct {
	Step   string // name, address, network, route, policy, path, mtu, listener or probe
	Basis  Basis
	Failed bool
	Text   string
}

// Basis says how the result of a step is known.
type Basis string

// The bases of a step.
const (
	Measured Basis = "measured" // read from the container's kernel, or observed on packets
	Computed Basis = "computed" // derived from weave's own state
	Unknown  Basis = "unknown"
)

// TraceVerdict is the conclusion of a trace.
type TraceVerdict struct {
	Arrives      bool
	Cause        Cause
	Text         string
	Remedy       string `json:",omitempty"`
	Confirmed    bool   // a probe was sent, and its fate shows this
	Disagreement string `json:",omitempty"` // how the probe contradicts the steps
}

// Cause is why a packet does not arrive. Scripts rely on its values.
type Cause string

// The causes. docs/trace.md describes them.
const (
	CauseNone                Cause = "none"
	CauseUnknownName         Cause = "unknown-name"
	CauseUnusedAddress       Cause = "unused-address"
	CauseContainerStopped    Cause = "container-stopped"
	CauseInterfaceDown       Cause = "interface-down"
	CauseAddressMissing      Cause = "address-missing"
	CauseDuplicateAddress    Cause = "duplicate-address"
	CauseOtherNetwork        Cause = "other-network"
	CauseOtherSubnet         Cause = "other-subnet"
	CauseOutside             Cause = "outside"
	CauseNoRoute             Cause = "no-route"
	CauseWrongRoute          Cause = "wrong-route"
	CauseNoRouteBack         Cause = "no-route-back"
	CauseWrongNeighbour      Cause = "wrong-neighbour"
	CausePolicy              Cause = "policy"
	CauseHostUnreachable     Cause = "host-unreachable"
	CauseClientOffline       Cause = "client-offline"
	CauseNoPath              Cause = "no-path"
	CauseMTU                 Cause = "mtu"
	CauseNotListening        Cause = "not-listening"
	CauseWrongBinding        Cause = "wrong-binding"
	CauseNotAccepting        Cause = "not-accepting"
	CauseFirewallSource      Cause = "firewall-source"
	CauseFirewallDestination Cause = "firewall-destination"
	CauseFirewallHost        Cause = "firewall-host"
	CauseFirewallBetween     Cause = "firewall-between"
	CauseUnknown             Cause = "unknown"
)

// String returns an end as NAME on HOST (ADDRESS), without the parts that are not known.
func (e TraceEnd) String() string {
	text := e.Name
	if e.Host != "" && e.Host != e.Name {
		text += " on " + e.Host
	}
	if e.Address != "" && e.Address != e.Name {
		text += " (" + e.Address + ")"
	}
	return text
}

// String returns the output of `weave trace`.
func (t Trace) String() string {
	var b strings.Builder
	line := func(head, text string) { // a line break in a name must not pass for a step or a verdict
		fmt.Fprintf(&b, "%s%s\n", head, Visible(strings.Join(strings.Fields(text), " ")))
	}
	line("", fmt.Sprintf("%s -> %s, %s", t.From, t.To, t.Service))
	b.WriteByte('\n')
	for _, s := range t.Steps {
		result := "ok"
		if s.Failed {
			result = "FAIL"
		} else if s.Basis == Unknown {
			result = "?"
		}
		line(fmt.Sprintf("%-8s  %-4s  %-8s  ", s.Step, result, s.Basis), s.Text)
	}
	b.WriteByte('\n')
	v := t.Verdict
	if v.Disagreement != "" {
		line("Note:    ", v.Disagreement)
	}
	switch {
	case v.Arrives:
		line("Verdict: ", v.Text)
	default:
		line("Verdict: ", fmt.Sprintf("%s [%s]", v.Text, v.Cause))
		line("Remedy:  ", v.Remedy)
	}
	return b.String()
}

func (s *Server) addTraceRoutes(mux router) {
	mux.Handle("POST /trace", func(r *http.Request) (response, error) {
		t, err := s.backends.Tracer.Trace(r.Context(), r.Form.Get("from"), r.Form.Get("to"), r.Form.Get("service"))
		return asJSON(t, "\n"), err
	})
}

// Trace asks the daemon for a trace. See Tracer.Trace.
func (c *Client) Trace(ctx context.Context, from, to, service string) (Trace, error) {
	return decode[Trace](c.submit(ctx, http.MethodPost, "/trace", url.Values{"from": {from}, "to": {to}, "service": {service}}))
}
