package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// stage returns where the probe stopped. It returns several places if an end was not watched, and none without a probe.
func (t *tracing) stage() stage {
	p, from, to := t.Probe, t.From.Seen, t.To.Seen
	switch {
	case p == nil:
		return 0
	case p.Outcome == Answered && (to == nil || to.Request || t.routed()):
		return arrived
	case from != nil && !from.Request && len(from.Claims) == 0 && p.Outcome != Refused:
		return unresolved
	case from != nil && !from.Request:
		return inSource
	case to != nil && !to.Request && !t.routed():
		return onTheWay
	case to == nil || !to.Request:
		if from != nil && from.Answer && !from.Rejection {
			return backInSource
		}
		if p.Outcome == Refused {
			return onTheWay | inDestination
		}
		return unresolved | onTheWay | inDestination | onTheWayBack
	case to.Rejection:
		return inDestination
	case !to.Answer && t.datagramTaken():
		return arrived
	case !to.Answer:
		return inDestination
	case from != nil && from.Answer:
		return backInSource
	}
	return onTheWayBack
}

// routed reports whether a gateway has brought an answer. It may have translated the probe, so that the destination's watcher missed it.
func (t *tracing) routed() bool {
	return t.From.Inside != nil && t.From.Inside.Route.Gateway.IsValid() && t.From.Seen != nil && t.From.Seen.Answer && !t.From.Seen.Rejection
}

// listening reports whether a socket of the destination serves its address.
func (t *tracing) listening() bool {
	in := t.To.Inside
	return in != nil && slices.ContainsFunc(in.Listeners, func(l Listener) bool { return l.serves(t.To.Address.Addr()) })
}

// datagramTaken reports whether a UDP probe that reached the destination's interface must have reached its socket too. Programs need not
// answer.
func (t *tracing) datagramTaken() bool {
	return t.Service.Protocol == UDP && t.listening() && t.To.has() && t.To.Inside.Routed() && len(t.To.Inside.Firewalls) == 0
}

func (t *tracing) verdict() api.TraceVerdict {
	s := t.stage()
	if s == 0 {
		f := finding{cause: api.CauseUnknown, text: "no probe could be sent: " + t.From.Hidden, remedy: "resolve that, or trace the opposite direction"}
		stops := func(f finding) bool { return f.stops != arrived }
		if t.From.HostDown { // the other findings rest on a guess at the source's address
			stops = func(f finding) bool { return f.cause == api.CauseHostUnreachable }
		}
		if v := t.From.policy(); v != nil && v.Outside && !v.Allowed { // that says more than that the address is outside
			stops = func(f finding) bool { return f.cause == api.CausePolicy }
		}
		if len(t.findings) > 0 {
			f = t.findings[max(0, slices.IndexFunc(t.findings, stops))]
		}
		return api.TraceVerdict{Cause: f.cause, Text: f.text, Remedy: f.remedy}
	}
	v := api.TraceVerdict{Confirmed: true}
	// A finding is refuted if the probe has passed every place at which it could stop a packet.
	if i := slices.IndexFunc(t.findings, func(f finding) bool { return f.stops < s&-s }); i >= 0 {
		v.Disagreement = "the probe passed a step that was reported as failing; the verdict follows the probe: " + t.findings[i].text
	}
	f, found := t.explanation(s)
	switch {
	case found:
	case s == arrived:
		v.Arrives, v.Cause, v.Text = true, api.CauseNone, t.arrival(t.To.Name, t.caveats)
		return v
	default:
		if f = t.locate(s); len(t.findings) == 0 && f.cause != api.CauseUnknown && f.cause != api.CauseNotListening {
			v.Disagreement = "the other steps find no fault, but the probe fails; the verdict follows the probe"
		}
	}
	v.Confirmed = f.cause != api.CauseUnknown
	if certain, found := t.explanation(arrived); found && !v.Confirmed { // it applies whatever became of the probe
		f = certain
	}
	v.Cause, v.Text, v.Remedy = f.cause, f.text, f.remedy
	return v
}

// arrival returns the text of the verdict that the packet arrives.
func (f Facts) arrival(at string, caveats []string) string {
	return strings.Join(append([]string{fmt.Sprintf("%s from %s arrives at %s", f.Service, f.From.Name, at)}, caveats...), "; ")
}

// explanation returns the first finding that stops a packet at s.
func (t *tracing) explanation(s stage) (finding, bool) {
	for _, f := range t.findings {
		// The kernel refuses packets for a closed port, so silence has another cause. Its refusals of UDP are limited in rate, though.
		dropped := t.Service.Protocol == TCP && t.To.Seen != nil && !t.To.Seen.Rejection
		if f.stops&s != 0 && !(f.closed() && dropped) {
			return f, true
		}
	}
	return finding{}, false
}

// locate names what stops a probe at s although no step has predicted it.
func (t *tracing) locate(s stage) finding {
	from, to, probe := t.From, t.To, t.Service.String()
	verb := "drops"
	if t.Probe.Outcome == Refused || from.Seen != nil && from.Seen.Rejection || to.Seen != nil && to.Seen.Rejection {
		verb = "rejects"
	}
	switch s {
	case unresolved:
		if to.Seen != nil && to.Seen.Solicited && !to.Seen.Advertised {
			return firewallIn(to, api.CauseFirewallDestination, "drops ARP or neighbour discovery")
		}
		if to.Inside != nil && to.Peer != from.Peer && from.Inside != nil && !from.Inside.Route.Gateway.IsValid() {
			return t.noPath(fmt.Sprintf("address resolution gets no answer from %s: frames are lost between %s and %s, or filtered", to.Name, from.Host, to.Host))
		}
		return finding{
			cause: api.CauseNoPath, text: fmt.Sprintf("nobody answers when %s asks for the next hop to %s", from.Name, to.Name),
			remedy: fmt.Sprintf("check that %s is running, and that no firewall drops ARP or neighbour discovery", to.Name),
		}
	case inSource:
		return firewallIn(from, api.CauseFirewallSource, "blocks outgoing "+probe)
	case backInSource:
		return firewallIn(from, api.CauseFirewallSource, "drops the answer of "+to.Name)
	case onTheWay:
		return t.between(fmt.Sprintf("%s %s from %s to %s", verb, probe, from.Name, to.Name), func(s *Seen) Passage { return s.HostRequest })
	case onTheWayBack:
		return t.between(fmt.Sprintf("drops the answer of %s to %s", to.Name, from.Name), func(s *Seen) Passage { return s.HostAnswer })
	case inDestination:
		f := firewallIn(to, api.CauseFirewallDestination, fmt.Sprintf("%s %s or its answer", verb, probe))
		switch {
		case verb == "rejects" && to.Inside != nil && !to.Inside.ListenersKnown && t.Service.Protocol != ICMP:
			return t.refusal()
		case verb == "rejects":
			f = firewallIn(to, f.cause, "rejects "+probe)
		case t.Service.Protocol == UDP:
			f.remedy = "if the program's own clients get no answer, " + f.remedy
			f.cause, f.text = api.CauseUnknown, fmt.Sprintf("%s reaches the interface of %s, where a firewall may drop it or the program may ignore it", probe, to.Name)
		case t.Service.Protocol == ICMP:
			f.remedy += "; the sysctl icmp_echo_ignore_all has the same effect"
		}
		return f
	}
	if t.Probe.Outcome == Refused && t.Service.Protocol != ICMP {
		return t.refusal()
	}
	return finding{
		cause:  api.CauseUnknown,
		text:   fmt.Sprintf("%s left %s and got no answer, and the far end cannot be watched: %s", probe, from.Name, cmp.Or(to.Hidden, "its interface is too busy")),
		remedy: fmt.Sprintf("check the firewall and the program on %s, and its route back to %s", to.Name, from.Address.Addr()),
	}
}

// refusal explains a refusal by an end whose sockets cannot be read.
func (t *tracing) refusal() finding {
	if t.To.Rootless {
		return t.notImported()
	}
	return finding{
		cause: api.CauseNotListening, text: fmt.Sprintf("%s refuses %s: no program listens there, or a firewall rejects it", t.To.Name, t.Service),
		remedy: "start the program on " + t.To.Name + ", and make it listen on " + t.To.Address.Addr().String(),
	}
}

// notImported explains a refusal by a host without root, on whose address no program can listen.
func (t *tracing) notImported() finding {
	service := fmt.Sprintf("port%d:%[1]d", t.Service.Port)
	if t.Service.Protocol == UDP {
		service += "/udp"
	}
	command := fmt.Sprintf("'weave service import %s 127.0.0.1:%d'", service, t.Service.Port)
	f := finding{
		cause:  api.CauseNotListening,
		text:   fmt.Sprintf("%s refuses %s: weave runs there without root, so only imported servers answer at %s", t.To.Name, t.Service, t.To.Address.Addr()),
		remedy: fmt.Sprintf("run %s on %s; if the port is imported already, see 'weave service list' there", command, t.To.Name),
	}
	if t.To.Segment != 0 {
		f.remedy = fmt.Sprintf("start the server with 'weave run --network %s'; %s on %s serves only the default network", t.To.Network, command, t.To.Name)
	}
	return f
}

func firewallIn(e End, cause api.Cause, does string) finding {
	f := finding{cause: cause, text: fmt.Sprintf("a firewall in %s %s", e.Name, does), remedy: "allow it there; see 'nft list ruleset' and 'iptables-save' in " + e.Name}
	if e.Inside != nil && len(e.Inside.Firewalls) > 0 {
		f.remedy += ", which has the tables " + strings.Join(e.Inside.Firewalls, ", ")
	}
	return f
}

// between locates a loss between the two containers' interfaces. It blames a host that the frame entered and did not leave.
func (t *tracing) between(does string, passage func(*Seen) Passage) finding {
	for _, e := range []End{t.From, t.To} {
		if s := e.Seen; t.From.Peer == t.To.Peer || s != nil && s.HostWatched && passage(s).In && !passage(s).Out {
			return finding{
				cause: api.CauseFirewallHost, text: fmt.Sprintf("a firewall on the host %s %s", e.Host, does),
				remedy: fmt.Sprintf("let it forward on weave's bridge; see 'weave check', 'nft list ruleset' and 'iptables-save' on %s", e.Host),
			}
		}
	}
	return finding{
		cause: api.CauseFirewallBetween, text: fmt.Sprintf("something between the hosts %s and %s %s", t.From.Host, t.To.Host, does),
		remedy: "let weave's UDP ports pass unfiltered, in both hosts' firewalls and between them; see 'weave status connections'",
	}
}
