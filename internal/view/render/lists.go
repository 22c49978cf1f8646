package render

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"weave.example/weave/internal/api"
)

// Names returns the output of `weave status dns`: one line per entry, sorted by name, without the domain.
func Names(r api.Report, form api.Form) string {
	if r.DNS == nil {
		return ""
	}
	var b strings.Builder
	var t table
	for _, e := range r.DNS.Entries {
		if e.Tombstone != 0 {
			continue
		}
		host := strings.TrimSuffix(e.Hostname, ".")
		if cut := len(host) + 1 - len(r.DNS.Domain); cut > 0 && strings.EqualFold(host[cut:]+".", r.DNS.Domain) {
			host = host[:cut-1]
		}
		fmt.Fprintf(&b, "%-12s %-15s %-12.12s %s\n", host, e.Address, e.ContainerID, e.Origin)
		if form == api.FormTable {
			t.add(host, e.Address, fmt.Sprintf("%.12s", e.ContainerID), e.Origin+healthMark(e.Health, form))
		}
	}
	if form == api.FormTable {
		return t.headed("NAME", "ADDRESS", "CONTAINER", "PEER")
	}
	return b.String()
}

// Lookup returns the output of `weave dns-lookup`.
func Lookup(addrs []netip.Addr, form api.Form) string {
	return withHeader(form, "ADDRESS", Lines(api.Texts(addrs)))
}

// Networks returns the output of `weave status networks`. A network's fault ends its row, and on a terminal so does its warning.
func Networks(r api.Report, form api.Form) string {
	var t table
	t.add("NETWORK", "SUBNET", "CONTAINERS", "HOSTS")
	for _, n := range r.Networks {
		hosts, why := list(n.Hosts), n.Fault
		if form == api.FormTable {
			why = cmp.Or(why, n.Warning)
		}
		if why != "" {
			hosts += " - " + why
		}
		t.add(n.Name, strings.Join(n.Subnets, ","), n.Containers, hosts)
	}
	return t.String()
}

// Services returns the output of `weave service list`: kind, protocol, service, target, address, state. A terminal also gets the network,
// and a note on the PROXY protocol.
func Services(list []api.ServiceTarget, form api.Form) string {
	if form == api.FormTable {
		t := table{dash: true}
		for _, s := range list {
			t.add(s.Kind, s.Proto, s.At, s.Target, s.Address, s.State, cmp.Or(s.Network, api.DefaultNetwork))
			if s.ProxyProtocol {
				t.note("with the PROXY protocol")
			}
		}
		return t.headed("KIND", "PROTOCOL", "SERVICE", "TARGET", "ADDRESS", "STATE", "NETWORK")
	}
	var b strings.Builder
	for _, t := range list {
		fmt.Fprintf(&b, "%s %s %s %s %s %s\n", t.Kind, t.Proto, t.At, t.Target, cmp.Or(t.Address, "-"), t.State)
	}
	return b.String()
}

// Passwords returns the output of `weave password list`.
func Passwords(all []api.Password, form api.Form) string {
	if form == api.FormTable {
		var t table
		for _, p := range all {
			t.add(p.ID, fmt.Sprintf("%d of %d peers", p.Accepted, p.Peers), api.Listed(p.Hosts))
			if p.Retired {
				t.note("retired, but it admits hosts until they run 'weave password retire " + p.ID + "'")
			}
		}
		return t.headed("ID", "ACCEPTED BY", "HOSTS")
	}
	var b strings.Builder
	for _, p := range all {
		fmt.Fprintf(&b, "%s accepted by %d of %d peers\n", p.ID, p.Accepted, p.Peers)
	}
	return b.String()
}

// Echo returns a line of `weave ping` and `weave dial`.
func Echo(from any, took time.Duration) string {
	return fmt.Sprintf("%s %.3f ms\n", from, float64(took)/float64(time.Millisecond))
}
