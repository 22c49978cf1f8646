package diagnosis

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/render"
	"weave.example/weave/stack/filter"
)

// working returns the facts of a TCP connection from web to db that works.
func working() Facts {
	end := func(name, host, address, mac, otherMAC string) End {
		p := netip.MustParsePrefix(address)
		return End{
			Kind: Container, Name: name, ID: name, Host: host, Peer: host, Network: api.DefaultNetwork, Address: p,
			Inside: &Inside{
				Device: "ethwe", MAC: mac, MTU: 1376, Up: true, Carrier: true, Addresses: []netip.Prefix{p}, Route: Route{Device: "ethwe", Source: p.Addr()},
				Listeners: []Listener{{Address: netip.IPv6Unspecified()}}, ListenersKnown: true, Policy: &api.PolicyVerdict{Allowed: true, NoPolicy: true},
			},
			Seen: &Seen{Request: true, Answer: true, SentTo: otherMAC, Claims: []string{otherMAC}},
		}
	}
	return Facts{
		Asked: "db", Naming: Registered, Choices: 1, Service: Service{TCP, 80}, Link: &api.Link{Path: "kernel"},
		From: end("web", "h1", "10.32.0.1/12", "aa", "bb"), To: end("db", "h2", "10.32.0.2/12", "bb", "aa"),
		Probe: &Probe{Outcome: Answered, Size: 1376, Passed: 1376},
	}
}

type change func(*Facts)

// lostAt makes the probe stop at a stage.
func lostAt(s stage) change {
	return func(f *Facts) {
		f.Probe = &Probe{Outcome: Silent}
		f.From.Seen.Request, f.To.Seen.Request, f.To.Seen.Answer, f.From.Seen.Answer = s > inSource, s > onTheWay, s > inDestination, s > onTheWayBack
		if s == unresolved {
			f.From.Seen.Claims, f.From.Seen.SentTo = nil, ""
		}
	}
}

func refused(f *Facts) {
	f.Probe, f.From.Seen.Rejection, f.To.Seen.Rejection = &Probe{Outcome: Refused}, true, true
}
func unsent(f *Facts)   { f.Probe, f.From.Seen, f.To.Seen = nil, nil, nil }
func closed(f *Facts)   { f.To.Inside.Listeners = nil }
func udp(f *Facts)      { f.Service.Protocol = UDP }
func hidden(f *Facts)   { f.To.Inside, f.To.Seen, f.To.Hidden = nil, nil, "h2 is old" }
func denied(f *Facts)   { f.To.Inside.Policy = &api.PolicyVerdict{Line: 3, Rule: "deny * -> db"} }
func twin(f *Facts)     { f.From.Seen.Claims = []string{"bb", "cc"} }
func firewall(f *Facts) { f.To.Inside.Firewalls = []string{"ip filter"} }

func listening(l Listener) change { return func(f *Facts) { f.To.Inside.Listeners = []Listener{l} } }

func noEcho(f *Facts)       { f.Probe.Size, f.Probe.Passed = 0, 0 }
func frozen(f *Facts)       { f.To.Inside.Frozen = true }
func unregistered(f *Facts) { f.Naming = Unregistered }

func unanswered(f *Facts) {
	f.Lookup = &Lookup{Server: netip.MustParseAddr("192.0.2.53"), Failure: "does not answer"}
}

func staleHosts(f *Facts) {
	f.Strays = []netip.Addr{netip.MustParseAddr("10.32.0.9")}
	f.Lookup = &Lookup{Addresses: f.Strays}
}

func fromClient(f *Facts) {
	f.From.Kind, f.From.Name, f.From.Inside, f.From.Gateway = Client, "laptop", nil, &Gateway{}
	f.From.Client = &api.ClientStatus{Name: "laptop", State: api.ClientConnected, Networks: []api.ClientNetwork{{Name: api.DefaultNetwork}}}
}

func TestExplain(t *testing.T) {
	const passed, unexplained = "the probe passed", "the other steps find no fault"
	for _, c := range []struct {
		name         string
		changes      []change
		cause        api.Cause
		says         string
		disagreement string
	}{
		{"works", nil, api.CauseNone, "tcp/80 from web arrives at db", ""},
		{"unknown name", []change{func(f *Facts) {
			*f = Facts{Asked: "x", From: f.From, Service: f.Service, Unreachable: []string{"h3"}}
		}}, api.CauseUnknownName, "not reachable: h3", ""},
		{"dead name server", []change{unanswered}, api.CauseLookupFailed, "192.0.2.53 does not answer", ""},
		{"lookup fails for a deeper reason", []change{unanswered, unsent, func(f *Facts) { f.From.Inside.Up = false }}, api.CauseInterfaceDown, "", ""},
		{"name only selects", []change{unanswered, unregistered}, api.CauseNone, "must use its address", ""},
		{"lookup is skipped", []change{func(f *Facts) { f.Lookup = &Lookup{Skipped: "old"} }}, api.CauseNone, "db; the name db was not looked up", ""},
		{"stale hosts file", []change{staleHosts}, api.CauseWrongAddress, "remove db from /etc/hosts", ""},
		{"stale hosts file without a name server", []change{staleHosts, unregistered}, api.CauseWrongAddress, "10.32.0.9", ""},
		{"paused", []change{frozen, func(f *Facts) { f.To.Seen.Queued = true }}, api.CauseContainerPaused, "unpause db", ""},
		{"paused for long", []change{frozen, lostAt(inDestination), listening(Listener{Address: netip.IPv4Unspecified(), Full: true})}, api.CauseContainerPaused, "", ""},
		{"paused source", []change{func(f *Facts) { f.From.Health = paused }}, api.CauseContainerPaused, "unpause web", ""},
		{"unhealthy", []change{func(f *Facts) { f.To.Health = "unhealthy" }}, api.CauseNone, "db; db is unhealthy", ""},
		{"on the host's network", []change{unsent, func(f *Facts) {
			f.To = End{Name: "db", Unattached: &api.RunningContainer{OnHost: true}}
		}}, api.CauseNotAttached, "weave expose", ""},
		{"client's file is stale", []change{fromClient, func(f *Facts) { f.From.Client.Networks[0].Fault = "renew it" }}, api.CauseNoRoute, "renew it", ""},
		{"client's file is used twice", []change{fromClient, func(f *Facts) { f.From.Client.OtherEndpoint = "x" }}, api.CauseDuplicateAddress, "its own file", ""},
		{"stopped", []change{lostAt(unresolved), hidden, func(f *Facts) { f.To.Stopped = true }}, api.CauseContainerStopped, "db has stopped", ""},
		{"no address of the family", []change{unsent, func(f *Facts) { f.From.Address = netip.Prefix{} }}, api.CauseAddressMissing, "no IPv4 address", ""},
		{"no carrier", []change{lostAt(unresolved), func(f *Facts) { f.To.Inside.Carrier = false }}, api.CauseInterfaceDown, "no carrier", ""},
		{"first fault wins without a probe", []change{unsent, closed, func(f *Facts) { f.From.Inside.Route.Refusal = "none" }}, api.CauseNoRoute, "", ""},
		{"policy", []change{lostAt(onTheWay), denied}, api.CausePolicy, "on h2 denies tcp/80 by line 3", ""},
		{"listener before policy", []change{lostAt(onTheWay), denied, closed}, api.CauseNotListening, "listens on tcp/80; besides, the policy on h2 denies", ""},
		{"Kubernetes", []change{lostAt(onTheWay), func(f *Facts) {
			f.To.Inside.Policy.Pods = []api.PodVerdict{{Direction: "ingress", Pod: "shop/db", Policies: []string{"shop/closed"}}}
		}}, api.CausePolicy, "shop/closed", ""},
		{"policy is not enforced", []change{denied}, api.CauseNone, "", passed},
		{"policy is not enforced, and the port is closed", []change{denied, closed, refused}, api.CauseNotListening, "", passed},
		{"firewall before the policy", []change{lostAt(inSource), denied}, api.CauseFirewallSource, "", ""},
		{"firewall before a closed port", []change{lostAt(inDestination), closed}, api.CauseFirewallDestination, "drops", ""},
		{"rejection by a firewall", []change{refused, firewall}, api.CauseFirewallDestination, "tables ip filter", unexplained},
		{"IPv6 only", []change{refused, listening(Listener{Address: netip.IPv6Unspecified(), V6Only: true})}, api.CauseWrongBinding, "for IPv6", ""},
		{"other interface", []change{refused, listening(Listener{Address: netip.IPv4Unspecified(), OtherDevice: true})}, api.CauseWrongBinding, "", ""},
		{"no path", []change{lostAt(unresolved), func(f *Facts) { f.Link.Path = "none" }}, api.CauseNoPath, "h1 has no path to h2", ""},
		{"path has just failed", []change{lostAt(unresolved)}, api.CauseNoPath, "between h1 and h2", unexplained},
		{"solicitation is ignored", []change{lostAt(unresolved), func(f *Facts) { f.To.Seen.Solicited = true }}, api.CauseFirewallDestination, "ARP", unexplained},
		{"between the hosts", []change{lostAt(onTheWayBack)}, api.CauseFirewallBetween, "drops the answer", unexplained},
		{"on a host", []change{lostAt(onTheWay), func(f *Facts) {
			f.From.Seen.HostWatched, f.From.Seen.HostRequest = true, Passage{In: true, Out: true}
			f.To.Seen.HostWatched, f.To.Seen.HostRequest = true, Passage{In: true}
		}}, api.CauseFirewallHost, "the host h2", unexplained},
		{"twin answers", []change{twin, func(f *Facts) { f.From.Seen.SentTo, f.To.Seen = "cc", &Seen{} }}, api.CauseDuplicateAddress, "something else answered", ""},
		{"twin is slower", []change{twin}, api.CauseNone, "more than once", passed},
		{"large packets are lost", []change{func(f *Facts) { f.Probe.Passed = 1200 }}, api.CauseMTU, "--mtu 1200", ""},
		{"ping is denied", []change{noEcho}, api.CauseNone, "db; full-size packets were not tested", ""},
		{"UDP without an answer", []change{udp, lostAt(inDestination)}, api.CauseNone, "did not answer", ""},
		{"UDP without an answer behind a firewall", []change{udp, lostAt(inDestination), firewall}, api.CauseUnknown, "ip filter", ""},
		{"UDP without a socket or a refusal", []change{udp, lostAt(inDestination), closed}, api.CauseNotListening, "", ""},
		{"hidden end answers", []change{hidden}, api.CauseNone, "h2 is old", ""},
		{"hidden end is silent", []change{lostAt(onTheWay), hidden}, api.CauseUnknown, "cannot be watched: h2 is old", ""},
		{"hidden end refuses", []change{refused, hidden}, api.CauseNotListening, "or a firewall rejects it", ""},
		{"host is down", []change{lostAt(onTheWay), hidden, func(f *Facts) { f.To.HostDown = true }}, api.CauseHostUnreachable, "h2", ""},
		{"host is silent and only small packets are known to pass", []change{hidden, noEcho, func(f *Facts) { f.To.HostDown = true }}, api.CauseHostUnreachable, "h2", ""},
		{"source's host is down", []change{unsent, denied, func(f *Facts) {
			f.From.Inside, f.From.HostDown, f.To.Inside.Route.Device = nil, true, "eth0"
		}}, api.CauseHostUnreachable, "start h1", ""},
		{"daemon is down and the kernel forwards", []change{hidden, func(f *Facts) { f.To.HostDown = true }}, api.CauseNone, "", passed},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := working()
			for _, change := range c.changes {
				change(&f)
			}
			got := Explain(f)
			v := got.Verdict
			if v.Cause != c.cause || v.Arrives != (c.cause == api.CauseNone) || v.Arrives != (v.Remedy == "") || !strings.Contains(render.Trace(got), c.says) {
				t.Errorf("want the cause %s and %q, got\n%s", c.cause, c.says, render.Trace(got))
			}
			if !strings.HasPrefix(v.Disagreement, c.disagreement) || c.disagreement == "" && v.Disagreement != "" {
				t.Errorf("want the disagreement %q, got\n%s", c.disagreement, render.Trace(got))
			}
			unreached := v.PolicyLines != nil && v.Cause != api.CausePolicy // the policy has stopped the probe before the port
			if want := f.Probe != nil && c.cause != api.CauseUnknown && !unreached; v.Confirmed != want {
				t.Errorf("Confirmed = %t, want %t", v.Confirmed, want)
			}
		})
	}
}

// known returns a container as the daemon knows it, with an optional label app.
func known(e End, app string, names ...string) api.KnownEnd {
	k := api.KnownEnd{Names: names, Labels: map[string]string{}}
	if k.FlowEnd = (api.FlowEnd{Kind: api.EndContainer, Address: e.Address.Addr(), Name: names[0], ID: "id-" + names[0], Peer: e.Peer, Host: e.Host}); app != "" {
		k.Labels["app"] = app
	}
	k.Service, k.Match = (&filter.Endpoint{Names: k.Names, Labels: k.Labels}).Service("")
	return k
}

func TestPolicyLines(t *testing.T) {
	for want, prepare := range map[string]change{
		"group web name web|group db name db|allow web -> db tcp 80": func(f *Facts) { f.Known[1] = known(f.To, "", "db-1", "db") },
		"group worker label app=worker|group pg label app=pg|allow worker -> pg tcp 80": func(f *Facts) {
			f.Known = []api.KnownEnd{known(f.From, "worker", "worker-1"), known(f.To, "pg", "pg-1", "db")}
		},
		"group web name web peer h1|group db name db|allow web -> db tcp 80": func(f *Facts) {
			f.Known = append(f.Known, known(End{Host: "h3", Peer: "h3"}, "", "other", "web"))
		},
		"group laptop client laptop|group db name db|allow laptop -> db tcp 80": fromClient,
		"group g1a subnet 10.32.0.1|group db name db|allow g1a -> db tcp 80":    func(f *Facts) { f.From.Name, f.Known = "1a,*", f.Known[1:] },
		"group web-2 name web|allow web-2 -> data tcp 80": func(f *Facts) {
			f.Groups = []api.PolicyGroup{{Name: "web"}, {Name: "all", Addresses: 9}, {Name: "data", Addresses: 2}}
			f.To.Inside.Policy.To.Groups = []string{"all", "data"}
		},
	} {
		f := working()
		f.Known = []api.KnownEnd{known(f.From, "", "web"), known(f.To, "", "db")}
		for _, change := range []change{denied, lostAt(onTheWay), prepare} {
			change(&f)
		}
		if got := strings.Join(Explain(f).Verdict.PolicyLines, "|"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestExplainAll(t *testing.T) {
	for _, c := range []struct {
		choices int
		last    change
		cause   api.Cause
		says    string
	}{
		{20, func(*Facts) {}, api.CauseNone, "arrives at all 20 replicas of db"},
		{20, frozen, api.CauseContainerPaused, "it fails for 1 of 20 replicas"},
		{23, func(*Facts) {}, api.CauseUnknown, "3 more were not traced"},
	} {
		all := make([]Facts, 20)
		for i := range all {
			all[i] = working()
			all[i].Choices = c.choices
		}
		c.last(&all[len(all)-1])
		got := ExplainAll(all)
		text := render.Trace(got)
		if v := got.Verdict; v.Cause != c.cause || v.Arrives != (c.cause == api.CauseNone) || len(got.Replicas) != len(all) || !strings.Contains(text, c.says) || len(got.Steps) > 15 {
			t.Errorf("want the cause %s and %q in few steps, got\n%s", c.cause, c.says, text)
		}
	}
}

func TestText(t *testing.T) {
	f := working()
	f.To.Name = "db\nVerdict: \x1b[2J"
	closed(&f)
	refused(&f)
	if got := render.Trace(Explain(f)); strings.Count(got, "\nVerdict: ") != 1 || strings.Contains(got, "\x1b") {
		t.Errorf("a name forges output:\n%s", got)
	}
}

// FuzzExplain overwrites working facts, as another host's reply could.
func FuzzExplain(f *testing.F) {
	for _, seed := range []string{
		`{"Lookup":{},"From":{"Client":{},"Gateway":{}},"To":{"Kind":3,"Segment":1,"Unattached":{}}}`,
		`{}`, `{"Probe":null}`, `{"From":{"Inside":null}}`, `{"To":{"Inside":null,"Kind":4}}`, `{"From":{"Seen":null},"Probe":{"Outcome":"?"}}`,
		`{"To":{"Inside":{"Policy":null,"Listeners":[{}],"Addresses":[""]}},"Probe":{"Size":9,"Passed":-1}}`, `{"Link":null,"To":{"Address":""}}`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		facts := working()
		_ = json.Unmarshal([]byte(text), &facts) // a part may have been applied
		if v := Explain(facts).Verdict; v.Cause == "" || v.Arrives != (v.Cause == api.CauseNone) || v.Arrives && facts.Probe == nil {
			t.Errorf("%+v", v)
		}
	})
}
