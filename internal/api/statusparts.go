package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// Form is a way to print a part of the status.
type Form string

// The forms of a part.
const (
	FormText  Form = "text"  // for scripts of Weave Net
	FormTable Form = "table" // for a terminal
	FormJSON  Form = "json"  // one line; an empty list is []
)

// PartRequest selects a part of the status. The part "" is the summary.
type PartRequest struct {
	Part string
	Form Form
}

var statusParts = map[string]struct {
	text func(Report) string
	data func(Report) any
}{
	"":            {RenderStatus, summaryData},
	"targets":     {RenderTargets, func(r Report) any { return orEmpty(r.Router.Targets) }},
	"connections": {RenderConnections, connectionData},
	"peers":       {RenderPeers, peerData},
	"dns":         {RenderNames, nameData},
	"ipam":        {RenderSpace, shareData},
	"networks":    {RenderNetworks, networkData},
}

// IsStatusPart reports whether RenderPart knows a part.
func IsStatusPart(part string) bool { return statusParts[part].text != nil }

// RenderPart returns a part of a report. It fails if the host does not run the part's service.
func RenderPart(r Report, q PartRequest) (string, error) {
	switch {
	case !IsStatusPart(q.Part):
		return "", fmt.Errorf("weave %s has no status %q", r.Version, q.Part)
	case q.Part == "dns" && r.DNS == nil:
		return "", errors.New(whyNoRoute("/name"))
	case q.Part == "ipam" && r.IPAM == nil:
		return "", errors.New(whyNoRoute("/ip"))
	case q.Form == FormJSON:
		text, err := json.Marshal(statusParts[q.Part].data(r))
		return string(text), err
	case q.Form == FormTable && q.Part == "connections":
		return Visible(connectionTable(r)), nil
	}
	return Visible(statusParts[q.Part].text(r)), nil
}

// Summary is the output of `weave status --json`.
type Summary struct {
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
	Warnings                []string
	IPAM                    *spaceSummary `json:",omitempty"`
	DNS                     *nameSummary  `json:",omitempty"`
	ProxyAddresses          []string
	Engines                 []Engine
}

type spaceSummary struct{ Status, Range, DefaultSubnet string }

type nameSummary struct {
	Domain, Address string
	Upstream        []string
	TTL, Entries    int
}

func summaryData(r Report) any {
	rt := r.Router
	s := Summary{
		Version: r.Version, Name: rt.Name, NickName: rt.NickName,
		Protocol:   rt.Protocol + " " + protocolRange(rt.ProtocolMinVersion, rt.ProtocolMaxVersion),
		Encryption: rt.Encryption, Cipher: rt.Cipher, PeerDiscovery: rt.PeerDiscovery, TrustedSubnets: orEmpty(rt.TrustedSubnets),
		Targets: len(rt.Targets), Peers: len(rt.Peers), Containers: r.Containers, Networks: len(r.Networks),
		Connections:    map[string]int{StateEstablished: 0, StatePending: 0, StateRetrying: 0, StateFailed: 0, StateConnecting: 0},
		Warnings:       slices.DeleteFunc([]string{rt.CloneOf, rt.Interference, r.DiskFault}, func(text string) bool { return text == "" }),
		ProxyAddresses: []string{}, Engines: []Engine{},
	}
	s.Warnings = append(s.Warnings, rt.PasswordWarnings...)
	for _, c := range rt.Connections {
		s.Connections[c.State]++
	}
	if i := r.IPAM; i != nil {
		s.IPAM = &spaceSummary{i.Status, i.Range, i.DefaultSubnet}
		s.Warnings = append(append(s.Warnings, sharedTexts(i, nil)...), i.Disagreements...)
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
func connectionData(r Report) any {
	list := append([]Connection{}, r.Router.Connections...)
	for _, p := range r.Router.Paths {
		list = append(list, Connection{State: "no connection", Path: &p})
	}
	for i, c := range list {
		if c.Attrs == nil {
			list[i].Attrs = map[string]any{}
		}
	}
	return list
}

func peerData(r Report) any {
	type peer struct {
		Name, NickName string
		Connections    []PeerConnection
	}
	list := []peer{}
	for _, p := range r.Router.Peers {
		list = append(list, peer{p.Name, p.NickName, orEmpty(p.Connections)})
	}
	return list
}

func liveNames(d *DNS) []DNSEntry {
	return slices.DeleteFunc(slices.Clone(d.Entries), func(e DNSEntry) bool { return e.Tombstone != 0 })
}

func nameData(r Report) any {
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

func shareData(r Report) any {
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

func networkData(r Report) any {
	list := []NetworkStatus{}
	for _, n := range r.Networks {
		n.Subnets, n.Hosts = orEmpty(n.Subnets), orEmpty(n.Hosts)
		list = append(list, n)
	}
	return list
}

// orEmpty replaces a nil list, which JSON shows as null, by an empty one.
func orEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
