package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"weave.example/weave/internal/api"
)

var statusParts = map[string]struct {
	text func(api.Report, api.Form) string
	data func(api.Report) any
}{
	"":            {oneForm(Status), summaryData},
	"targets":     {headedBy("TARGET", Targets), func(r api.Report) any { return orEmpty(r.Router.Targets) }},
	"connections": {connectionText, connectionData},
	"peers":       {headedBy(fmt.Sprintf("%-27s %-37s %s", "PEER AND CONNECTIONS", "TO", "STATE"), Peers), peerData},
	"dns":         {Names, nameData},
	"ipam":        {headedBy(fmt.Sprintf("%-37s %12s", "PEER", "SHARE"), Space), shareData},
	"networks":    {Networks, networkData},
}

// oneForm adapts a part whose text is the same for scripts and for a terminal.
func oneForm(text func(api.Report) string) func(api.Report, api.Form) string {
	return func(r api.Report, _ api.Form) string { return text(r) }
}

// headedBy adapts a part whose text gains only a header on a terminal.
func headedBy(header string, text func(api.Report) string) func(api.Report, api.Form) string {
	return func(r api.Report, form api.Form) string { return withHeader(form, header, text(r)) }
}

func connectionText(r api.Report, form api.Form) string {
	if form == api.FormTable {
		return connectionTable(r)
	}
	return Connections(r)
}

// IsPart reports whether Part knows a part.
func IsPart(part string) bool { return statusParts[part].text != nil }

// Part returns a part of a report. It fails if the host does not run the part's service.
func Part(r api.Report, q api.PartRequest) (string, error) {
	switch {
	case !IsPart(q.Part):
		return "", notFound(fmt.Sprintf("weave %s has no status %q", r.Version, q.Part))
	case q.Part == "dns" && r.DNS == nil:
		return "", notFound(api.NoNames)
	case q.Part == "ipam" && r.IPAM == nil:
		return "", notFound(api.NoAllocator)
	case q.Form == api.FormJSON:
		text, err := json.Marshal(statusParts[q.Part].data(r))
		return string(text), err
	}
	return Visible(statusParts[q.Part].text(r, q.Form)), nil
}

// summary is the output of `weave status --json`.
type summary struct {
	Version, Name, NickName string
	Protocol                string
	Encryption              bool
	Cipher                  string `json:",omitempty"`
	PeerDiscovery           bool
	TrustedSubnets          []string
	Targets                 int
	Connections             map[string]int // by state
	Peers                   int            // including this host
	Containers              int            // on this host
	Networks                int
	Problems                []api.Problem
	Warnings                []string      // the texts of Problems
	IPAM                    *spaceSummary `json:",omitempty"`
	DNS                     *nameSummary  `json:",omitempty"`
	ProxyAddresses          []string
	Engines                 []api.Engine
}

type spaceSummary struct{ Status, Range, DefaultSubnet string }

type nameSummary struct {
	Domain, Address string
	Upstream        []string
	TTL, Entries    int
}

func summaryData(r api.Report) any {
	rt := r.Router
	s := summary{
		Version: r.Version, Name: rt.Name, NickName: rt.NickName,
		Protocol:   rt.Protocol + " " + protocolRange(rt.ProtocolMinVersion, rt.ProtocolMaxVersion),
		Encryption: rt.Encryption, Cipher: rt.Cipher, PeerDiscovery: rt.PeerDiscovery, TrustedSubnets: orEmpty(rt.TrustedSubnets),
		Targets: len(rt.Targets), Peers: len(rt.Peers), Containers: r.Containers, Networks: len(r.Networks),
		Connections: map[string]int{api.StateEstablished: 0, api.StatePending: 0, api.StateRetrying: 0, api.StateFailed: 0, api.StateConnecting: 0},
		Problems:    orEmpty(r.Problems), Warnings: []string{},
		ProxyAddresses: []string{}, Engines: []api.Engine{},
	}
	for _, p := range s.Problems {
		s.Warnings = append(s.Warnings, p.Text)
	}
	for _, c := range rt.Connections {
		s.Connections[c.State]++
	}
	if i := r.IPAM; i != nil {
		s.IPAM = &spaceSummary{i.Status, i.Range, i.DefaultSubnet}
	}
	if d := r.DNS; d != nil {
		s.DNS = &nameSummary{d.Domain, d.Address, orEmpty(d.Upstream), d.TTL, len(liveNames(d))}
	}
	if r.Proxy != nil {
		s.ProxyAddresses = orEmpty(r.Proxy.Addresses)
	}
	if r.Runtime != nil {
		s.Engines = orEmpty(r.Runtime.Engines)
	}
	return s
}

// connectionData lists the connections, and then the paths to peers without one.
func connectionData(r api.Report) any {
	list := append([]api.Connection{}, r.Router.Connections...)
	for _, p := range r.Router.Paths {
		list = append(list, api.Connection{State: "no connection", Path: &p})
	}
	for i, c := range list {
		if c.Attrs == nil {
			list[i].Attrs = map[string]any{}
		}
	}
	return list
}

func peerData(r api.Report) any {
	type peer struct {
		Name, NickName string
		Connections    []api.PeerConnection
	}
	list := []peer{}
	for _, p := range r.Router.Peers {
		list = append(list, peer{p.Name, p.NickName, orEmpty(p.Connections)})
	}
	return list
}

func liveNames(d *api.DNS) []api.DNSEntry {
	return slices.DeleteFunc(slices.Clone(d.Entries), func(e api.DNSEntry) bool { return e.Tombstone != 0 })
}

func nameData(r api.Report) any {
	type entry struct {
		Hostname, Address, ContainerID, Origin string
		Health                                 string `json:",omitempty"`
	}
	list := []entry{}
	for _, e := range liveNames(r.DNS) {
		list = append(list, entry{e.Hostname, e.Address, e.ContainerID, e.Origin, e.Health})
	}
	return list
}

func shareData(r api.Report) any {
	type owner struct {
		Name, NickName string
		IPs            uint64
		Percent        float64
		Reachable      bool
		ActiveIPs      *int `json:",omitempty"` // known of this host only
	}
	list := []owner{}
	if len(r.IPAM.Entries) == 0 {
		return list
	}
	for _, s := range shares(r) {
		list = append(list, owner{s.name, s.nick, s.size, 100 * float64(s.size) / float64(cmp.Or(r.IPAM.RangeNumIPs, 1)), s.known, nil})
	}
	list[0].ActiveIPs = &r.IPAM.ActiveIPs
	return list
}

func networkData(r api.Report) any {
	list := []api.NetworkStatus{}
	for _, n := range r.Networks {
		n.Subnets, n.Hosts = orEmpty(n.Subnets), orEmpty(n.Hosts)
		list = append(list, n)
	}
	return list
}

func notFound(text string) error { return &api.Error{Kind: api.KindNotFound, Text: text} }
