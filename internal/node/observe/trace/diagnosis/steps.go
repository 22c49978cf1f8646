package diagnosis

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// stage is a set of places at which a packet may stop. Later places have higher bits.
type stage uint8

const (
	unresolved stage = 1 << iota // nobody answers the source's ARP or neighbour solicitation
	inSource
	onTheWay
	inDestination
	onTheWayBack
	backInSource
	arrived

	beforeDestination = unresolved | onTheWay
)

// finding is a fault. One that stops at arrived lets the probe pass, and still breaks the programs' connection.
type finding struct {
	cause        api.Cause
	stops        stage
	text, remedy string
}

// closed reports whether the fault is that no socket serves the destination.
func (f finding) closed() bool {
	return f.cause == api.CauseNotListening || f.cause == api.CauseWrongBinding
}

// tracing collects the steps and findings for some facts.
type tracing struct {
	Facts
	steps       []api.TraceStep
	findings    []finding
	doubled     []netip.Addr // those for which doubles has added a step
	caveats     []string     // what an arrival does not prove
	policyLines []string     // see api.TraceVerdict
}

func (t *tracing) caveat(format string, args ...any) {
	t.caveats = append(t.caveats, fmt.Sprintf(format, args...))
}

func (t *tracing) add(step string, basis api.Basis, format string, args ...any) {
	t.steps = append(t.steps, api.TraceStep{Step: step, Basis: basis, Text: clip(fmt.Sprintf(format, args...))})
}

func (t *tracing) fail(step string, basis api.Basis, f finding) {
	t.steps = append(t.steps, api.TraceStep{Step: step, Basis: basis, Failed: true, Text: clip(f.text)})
	t.findings = append(t.findings, f)
}

// clip limits a text, parts of which come from other hosts.
func clip(text string) string {
	const most = 600
	if len(text) > most {
		return strings.ToValidUTF8(text[:most], "") + "..."
	}
	return text
}

// Explain returns the steps and the verdict for some facts.
func Explain(f Facts) api.Trace {
	t := examine(f)
	v := t.verdict()
	if v.Cause == api.CausePolicy {
		v.PolicyLines = t.policyLines
		if i := slices.IndexFunc(t.findings, finding.closed); i >= 0 { // a rule for a wrong port would open it in vain
			f := t.findings[i]
			v.Cause, v.Confirmed = f.cause, false
			v.Text, v.Remedy = f.text+"; besides, "+v.Text, f.remedy+"; if the port is right, also "+v.Remedy
		}
	}
	v.Text, v.Remedy, v.Disagreement = clip(v.Text), clip(v.Remedy), clip(v.Disagreement)
	return api.Trace{From: f.From.public(), To: f.To.public(), Service: f.Service.String(), Steps: t.steps, Verdict: v}
}

// examine goes through the steps.
func examine(f Facts) *tracing {
	t := &tracing{Facts: f}
	if t.name(); t.Naming != Unresolved && (t.Via == nil || t.To.Address.IsValid()) {
		t.address(t.From, t.To, inSource|unresolved|onTheWay|onTheWayBack|backInSource)
		t.address(t.To, t.From, beforeDestination|inDestination)
		t.state(t.From)
		t.state(t.To)
	}
	if t.From.Address.IsValid() && t.To.Address.IsValid() {
		t.doubles()
		t.network()
		t.route()
		t.routeBack()
		t.policy()
		if t.From.Client != nil {
			t.tunnel()
		}
		t.path()
		t.neighbour(t.From, t.To, onTheWay)
		t.neighbour(t.To, t.From, onTheWayBack)
		t.mtu()
		t.listener()
	}
	t.probe()
	return t
}

func (e End) public() api.TraceEnd {
	out := api.TraceEnd{Name: e.Name, Host: e.Host}
	if e.Address.IsValid() {
		out.Address = e.Address.Addr().String()
	}
	return out
}

// address checks that an end exists and has its address on a working interface. A fault stops the packet at one of stops.
func (t *tracing) address(e, other End, stops stage) {
	fail := func(basis api.Basis, cause api.Cause, text, remedy string) {
		t.fail("address", basis, finding{cause, stops, text, remedy})
	}
	in, a := e.Inside, e.Address.Addr()
	switch {
	case e.Stopped:
		fail(api.Measured, api.CauseContainerStopped, e.Name+" has stopped", "start it again")
	case e.Unattached != nil:
		fail(api.Measured, api.CauseNotAttached, fmt.Sprintf("%s runs in %s on %s, but is not attached to weave", e.Name, e.Unattached.Engine, e.Host), attachRemedy(e, other))
	case e.Client != nil && e.Client.State != api.ClientConnected:
		fail(api.Computed, api.CauseClientOffline, fmt.Sprintf("the client %s is %s", e.Client.Name, e.Client.State),
			cmp.Or(e.Client.Fault, "switch its tunnel on; if 'weave client list' shows it as disabled or expired, run 'weave client enable' first"))
	case e.Client != nil && !e.Address.IsValid():
		fail(api.Computed, api.CauseAddressMissing, fmt.Sprintf("the client %s has no address for this connection in the network %s", e.Client.Name, e.Network),
			"compare 'weave client list' with 'weave status networks', or trace to an address of the other family")
	case !e.Address.IsValid():
		family := map[int]string{32: "IPv4 ", 128: "IPv6 "}[t.To.Address.Addr().BitLen()]
		fail(api.Computed, api.CauseAddressMissing, fmt.Sprintf("%s has no %saddress in the network", e.Name, family),
			"give it one with 'weave attach', or trace to an address of the other family")
	case e.Kind == Site && e.Client != nil:
		t.add("address", api.Computed, "%s is in the site behind the client %s", a, e.Client.Name)
	case e.Kind == Client:
		t.add("address", api.Computed, "%s belongs to the client %s, which is connected", a, e.Name)
	case e.Kind == Host:
		t.add("address", api.Computed, "the host %s is exposed at %s", e.Name, e.Address)
	case e.Outlet != nil:
		text, remedy := e.Outlet.explain(e)
		fail(api.Computed, api.CauseOutside, text, remedy)
	case e.Kind == Nobody && (!a.IsGlobalUnicast() || other.Inside != nil && other.Inside.Outside || other.Kind == Client && !other.Address.Contains(a)):
		fail(api.Computed, api.CauseOutside, fmt.Sprintf("%s is not in weave's network, and trace sends no probe outside", a),
			"give an address that 'weave ps --all-hosts' lists, or use ping inside "+t.From.Name+t.servicesHint())
	case len(e.Idle) > 0 && !t.claimed():
		fail(api.Measured, api.CauseAddressMissing, fmt.Sprintf("no container has %s now; a label allows it to %s", a, strings.Join(e.Idle, ", ")),
			"see the log of the program that adds it there, such as keepalived")
	case e.Kind == Nobody && !e.HostDown && !t.claimed():
		fail(api.Computed, api.CauseUnusedAddress, fmt.Sprintf("no running container, host or client has %s", a),
			"start the container that had it, or look up the current address in 'weave ps --all-hosts'")
	case in == nil:
		t.add("address", api.Unknown, "%s", cmp.Or(e.Hidden, e.Name+" was not examined"))
	case in.Device == "":
		fail(api.Measured, api.CauseInterfaceDown, e.Name+" has lost weave's interface", "restart it, or run 'weave attach' again on "+e.Host)
	case !in.Up:
		fail(api.Measured, api.CauseInterfaceDown, fmt.Sprintf("%s is down in %s", in.Device, e.Name), fmt.Sprintf("run 'ip link set %s up' in %s", in.Device, e.Name))
	case !in.Carrier:
		fail(api.Measured, api.CauseInterfaceDown, fmt.Sprintf("%s in %s has no carrier: its other end on %s is down", in.Device, e.Name, e.Host),
			"run 'weave check' on "+e.Host+", and keep other programs from managing weave's interfaces")
	case in.ForbiddenMAC != "":
		stops |= onTheWayBack
		fail(api.Measured, api.CauseForbiddenAddress,
			fmt.Sprintf("weave drops what %s sends from the MAC address %s, which is not the one that weave gave it", e.Name, in.ForbiddenMAC), api.OwnMACRemedy)
	case in.Forbidden.IsValid():
		stops |= onTheWayBack
		fail(api.Measured, api.CauseForbiddenAddress, fmt.Sprintf("weave drops what %s sends from %s, which it has not given to it", e.Name, in.Forbidden),
			api.AllowRemedy(in.Forbidden)+"; if it has that label, see 'weave status' on "+e.Host)
	case !e.has():
		fail(api.Measured, api.CauseAddressMissing, fmt.Sprintf("%s in %s lacks its address %s", in.Device, e.Name, e.Address),
			fmt.Sprintf("run 'ip address add %s dev %s' in %s, or restart it", e.Address, in.Device, e.Name))
	default:
		t.add("address", api.Measured, "%s has %s on %s, which is up", e.Name, e.Address, in.Device)
	}
}

// claimed reports whether some station has answered for the destination's address or its gateway.
func (t *tracing) claimed() bool { return t.From.Seen != nil && len(t.From.Seen.Claims) > 0 }

func (t *tracing) network() {
	from, to, in := t.From, t.To, t.From.Inside
	routed := in != nil && in.Routed()
	if in != nil && in.Segment == to.Segment && in.Segment != from.Segment { // the route has chosen another interface
		from.Segment, from.Network = to.Segment, to.Network
	}
	switch {
	case from.Network == "":
		t.add("network", api.Unknown, "the network of %s is not known", from.Name)
	case to.Network == "":
		t.add("network", api.Unknown, "the network of %s is not known", to.Name)
	case from.Segment != to.Segment:
		t.fail("network", api.Computed, finding{
			api.CauseOtherNetwork, beforeDestination,
			fmt.Sprintf("%s is in the network %s, and %s in the network %s", from.Name, from.Network, to.Name, to.Network),
			joinRemedy(from, to, "connect both to one network, for example with 'docker network connect' or 'podman network connect'"),
		})
	case from.Address.Contains(to.Address.Addr()):
		t.add("network", api.Computed, "both are in the network %s and the subnet %s", from.Network, from.Address.Masked())
	case routed && (!in.Route.Gateway.IsValid() || to.Kind == Site || t.stage() > onTheWay):
		t.add("network", api.Computed, "both are in the network %s, in different subnets", from.Network)
	case from.Kind == Site, to.Kind == Site: // the route is to blame
		t.add("network", api.Computed, "both are in the network %s", from.Network)
	default:
		t.fail("network", api.Computed, finding{
			api.CauseOtherSubnet, beforeDestination,
			fmt.Sprintf("%s is outside the subnet %s of %s, and nothing routes between them", to.Address.Addr(), from.Address.Masked(), from.Name),
			joinRemedy(from, to, fmt.Sprintf("give %s an address in that subnet, with 'weave attach net:%s' on its host", to.Name, from.Address.Masked())),
		})
	}
}

// routeFault describes what is wrong with an end's route to the other, or returns "".
func routeFault(e End, to netip.Addr) (text, remedy string) {
	in := e.Inside
	remedy = fmt.Sprintf("correct 'ip route' and 'ip rule' in %s; 'ip route replace %s dev %s' sends it by weave", e.Name, to, cmp.Or(in.Device, "ethwe"))
	switch {
	case in.Route.Refusal != "":
		return fmt.Sprintf("%s has no route to %s: %s", e.Name, to, in.Route.Refusal), remedy
	case in.Route.Local:
		return fmt.Sprintf("%s has the address %s itself", e.Name, to), "remove that address from " + e.Name
	case !in.Routed():
		return fmt.Sprintf("%s sends packets for %s by %s, not by weave's interface", e.Name, to, in.Route.Device), remedy
	}
	return "", remedy
}

// checkRoute adds the step for e's route to other. A missing route has the cause none, and one that leads elsewhere the cause wrong.
func (t *tracing) checkRoute(e, other End, none, wrong api.Cause, stops stage) {
	if f, stale := e.staleFile(); stale {
		if f.cause, f.stops = none, stops; e.Gateway != nil { // the probe starts behind that route
			f.stops = arrived
		}
		t.fail("route", api.Computed, f)
		return
	}
	if e.Inside == nil {
		t.add("route", api.Unknown, "the routes of %s cannot be read", e.Name)
		return
	}
	to, r := other.Address.Addr(), e.Inside.Route
	text, remedy := routeFault(e, to)
	switch {
	case r.Refusal != "":
		t.fail("route", api.Measured, finding{none, stops, text, remedy})
	case text != "":
		t.fail("route", api.Measured, finding{wrong, stops, text, remedy})
	case !r.Gateway.IsValid():
		t.add("route", api.Measured, "%s reaches %s by %s", e.Name, to, r.Device)
	case e.Address.Contains(to) && t.stage() != arrived:
		t.fail("route", api.Measured, finding{wrong, stops, fmt.Sprintf("%s sends packets for its neighbour %s to the gateway %s", e.Name, to, r.Gateway), remedy})
	default:
		t.add("route", api.Measured, "%s reaches %s by %s and the gateway %s", e.Name, to, r.Device, r.Gateway)
	}
}

func (t *tracing) route() {
	t.checkRoute(t.From, t.To, api.CauseNoRoute, api.CauseWrongRoute, beforeDestination)
}

// routeBack checks the destination's route. With reverse path filtering, a destination without one does not answer ARP either.
func (t *tracing) routeBack() {
	t.checkRoute(t.To, t.From, api.CauseNoRouteBack, api.CauseNoRouteBack, unresolved|inDestination|onTheWayBack)
}

func (t *tracing) path() {
	from, to, l := t.From, t.To, t.Link
	for _, e := range []End{from, to} {
		if e.HostDown {
			stops := beforeDestination
			if t.Probe == nil || t.Probe.Size == 0 { // a link that loses large packets silences the host, and lets the probe pass
				stops |= arrived
			}
			t.fail("path", api.Measured, finding{
				api.CauseHostUnreachable, stops, fmt.Sprintf("%s, the host of %s, does not answer", e.Host, e.Name),
				fmt.Sprintf("start %s and weave on it, or open weave's TCP and UDP ports between the hosts; see 'weave status connections'", e.Host),
			})
			return
		}
	}
	switch {
	case from.Peer == "":
		t.add("path", api.Unknown, "no host is known to have %s", from.Name)
	case to.Peer == "":
		t.add("path", api.Unknown, "no host is known to have %s", to.Name)
	case from.Peer == to.Peer:
		t.add("path", api.Computed, "both are on %s", from.Host)
	case l == nil || l.Path == "":
		t.add("path", api.Unknown, "%s has reported no path to %s", from.Host, to.Host)
	case l.Path == "none":
		t.fail("path", api.Measured, t.noPath(fmt.Sprintf("%s has no path to %s: %s", from.Host, to.Host, cmp.Or(l.Problem, l.Reason, l.State))))
	default:
		parts := []string{l.Path}
		for _, p := range []struct {
			shown bool
			text  string
		}{
			{l.Via != "", "by " + l.Via},
			{l.Encryption != "", "encryption " + l.Encryption},
			{l.RTT > 0, fmt.Sprintf("round trip %.2f ms", l.RTT)},
			{l.Loss > 0, fmt.Sprintf("loss %.0f%%", l.Loss)},
			{l.Reason != "", l.Reason},
		} {
			if p.shown {
				parts = append(parts, p.text)
			}
		}
		t.add("path", api.Measured, "%s to %s: %s", from.Host, to.Host, strings.Join(parts, ", "))
	}
}

func (t *tracing) noPath(text string) finding {
	return finding{api.CauseNoPath, beforeDestination, text, fmt.Sprintf(
		"open weave's UDP ports between %s and %s; see 'weave status connections' and 'weave check' on both", t.From.Host, t.To.Host)}
}

// neighbour adds a step if e has sent its part of the probe to the wrong station, or if several claim the other end's address.
func (t *tracing) neighbour(e, other End, stops stage) {
	if e.Seen == nil || e.Inside == nil {
		return
	}
	hop, claims := cmp.Or(e.Inside.Route.Gateway, other.Address.Addr()), slices.Clone(e.Seen.Claims)
	if other.Inside != nil && !e.Inside.Route.Gateway.IsValid() && other.Inside.Segment == e.Inside.Segment && other.has() && !slices.Contains(claims, other.Inside.MAC) {
		claims = append(claims, other.Inside.MAC)
	}
	slices.Sort(claims)
	names := make([]string, len(claims))
	for i, mac := range claims {
		names[i] = cmp.Or(t.Owners[mac], mac)
	}
	switch sent := e.Seen.SentTo; {
	case len(claims) > 1 && slices.Contains(t.doubled, hop):
	case len(claims) > 1:
		if other.Inside != nil && sent == other.Inside.MAC {
			stops = 0 // this time
		}
		t.fail("path", api.Measured, finding{
			api.CauseDuplicateAddress, stops, fmt.Sprintf("%s is in use more than once: by %s", hop, strings.Join(names, " and by ")),
			"remove the address from all but " + other.Name,
		})
	case len(claims) == 1 && sent != "" && sent != claims[0]:
		t.fail("path", api.Measured, finding{
			api.CauseWrongNeighbour, stops, fmt.Sprintf("%s sends frames for %s to %s, but that address is at %s", e.Name, hop, sent, claims[0]),
			fmt.Sprintf("run 'ip neighbour del %s dev %s' in %s", hop, e.Inside.Device, e.Name),
		})
	}
}

func (t *tracing) mtu() {
	p, from, to := t.Probe, t.From.Inside, t.To.Inside
	if p != nil && p.Size == 0 {
		t.caveat("full-size packets were not tested, since ping is denied or unanswered")
	}
	switch {
	case p != nil && p.Size > 0 && p.Passed >= p.Size:
		t.add("mtu", api.Measured, "full-size packets of %d bytes pass", p.Size)
	case p != nil && p.Size > 0:
		t.fail("mtu", api.Measured, finding{
			api.CauseMTU, arrived, fmt.Sprintf("packets of %d bytes pass, but full-size packets of %d bytes are lost without notice", p.Passed, p.Size), t.mtuRemedy(),
		})
	case from == nil || to == nil || from.Device == "" || to.Device == "":
		t.add("mtu", api.Unknown, "no full-size packet was echoed")
	case from.MTU == to.MTU:
		t.add("mtu", api.Computed, "both interfaces have the MTU %d", from.MTU)
	default:
		t.add("mtu", api.Computed, "%s has the MTU %d and %s has %d; TCP uses the smaller one", t.From.Name, from.MTU, t.To.Name, to.MTU)
	}
}

func (t *tracing) mtuRemedy() string {
	if from, to := t.From.Inside, t.To.Inside; from != nil && to != nil && from.MTU != to.MTU {
		return fmt.Sprintf("%s has the MTU %d and %s has %d; set the changed one back with 'ip link', or restart it", t.From.Name, from.MTU, t.To.Name, to.MTU)
	}
	return fmt.Sprintf("raise the MTU on the way to %s, or launch weave with --mtu %d on all hosts", t.To.Name, t.Probe.Passed)
}

func (t *tracing) listener() {
	const resumeProgram = "the program is paused, stuck or overloaded; resume or restart it"
	in, name, a := t.To.Inside, t.To.Name, t.To.Address.Addr()
	switch {
	case t.Service.Protocol == ICMP:
		return
	case in == nil || !in.ListenersKnown:
		t.add("listener", api.Unknown, "the sockets of %s cannot be read", name)
		return
	}
	var bound []string
	var hint string
	for _, l := range in.Listeners {
		at := netip.AddrPortFrom(l.Address, t.Service.Port).String()
		switch {
		case l.serves(a) && l.Full:
			t.fail("listener", api.Measured, finding{
				api.CauseNotAccepting, inDestination, fmt.Sprintf("a program in %s listens on %s, but its queue of connections is full", name, at),
				resumeProgram,
			})
			return
		case l.serves(a) && t.To.Seen != nil && t.To.Seen.Queued:
			t.fail("listener", api.Measured, finding{
				api.CauseNotAccepting, arrived, fmt.Sprintf("a program in %s listens on %s, but leaves the probe in its queue", name, at), resumeProgram,
			})
			return
		case l.serves(a):
			t.add("listener", api.Measured, "a program in %s listens on %s", name, at)
			return
		case slices.Contains(in.Outlets, l.Address):
			at += " (its way out, which no neighbour reaches through weave)"
			if in.Docker {
				hint = eth0Hint
			}
		case l.OtherDevice:
			at += " of another interface"
		case l.V6Only && a.Is4():
			at += " for IPv6"
		}
		bound = append(bound, at)
	}
	f := finding{
		api.CauseNotListening, inDestination, fmt.Sprintf("no program in %s listens on %s", name, t.Service),
		"start the program, or check which port it uses: 'ss -lntu' in " + name,
	}
	if bound != nil {
		f.cause, f.text = api.CauseWrongBinding, fmt.Sprintf("the program in %s listens only on %s", name, strings.Join(slices.Compact(bound), " and "))
		f.remedy = fmt.Sprintf("make it listen on %s, or on all addresses%s", netip.AddrPortFrom(a, t.Service.Port), hint)
	}
	t.fail("listener", api.Measured, f)
}

// probe adds the step that tells the probe's story.
func (t *tracing) probe() {
	p, from, to := t.Probe, t.From.Name, t.To.Name
	if p == nil {
		t.add("probe", api.Unknown, "none could be sent")
		return
	}
	s, took := t.stage(), p.Took.Round(10*time.Microsecond)
	text, located := map[stage]string{
		unresolved:    fmt.Sprintf("it did not leave %s, since nobody answered for the next hop's address", from),
		inSource:      fmt.Sprintf("it did not leave %s", from),
		onTheWay:      fmt.Sprintf("it left %s and did not reach %s", from, to),
		inDestination: fmt.Sprintf("it reached the interface of %s", to),
		onTheWayBack:  fmt.Sprintf("%s answered, and the answer did not reach %s", to, from),
		backInSource:  fmt.Sprintf("the answer of %s reached the interface of %s", to, from),
		arrived:       fmt.Sprintf("it reached %s", to),
	}[s]
	if !located {
		text = "it was sent from " + from
	}
	switch {
	case p.Outcome == Answered && s == arrived:
		text = fmt.Sprintf("%s answered in %s", to, took)
	case p.Outcome == Answered:
		text += "; something else answered"
	case p.Outcome == Refused:
		text += "; it was refused"
	case p.Outcome == Failed:
		text += "; the socket reported: " + p.Error
	default:
		text += fmt.Sprintf("; the socket got no answer in %s", p.Took.Round(100*time.Millisecond))
	}
	if s == arrived && p.Outcome != Answered {
		t.caveat("the program did not answer the probe")
	}
	t.steps = append(t.steps, api.TraceStep{Step: "probe", Basis: api.Measured, Failed: s != arrived, Text: clip(text)})
}
