package upgrade

import (
	"encoding/json"
	"net/netip"
)

// Format 1 has the default network's membership and the proxy's settings in one record, and all other memberships in a second. Format 2
// has a record for each.
const (
	keyExpose       = "expose"       // format 1: an oldExpose
	keyHostNetworks = "hostnetworks" // format 1: an oldHostNetwork by the name of each network

	prefixMembership = "membership/" // format 2: followed by the network's name, which is empty for the default network
	keyHostProxy     = "host-proxy"  // format 2
)

// membership is a record of format 2.
type membership struct {
	NetworkID string
	Segment   uint16
	Exposed   bool
	Places    []addressRequest
	Plain     []netip.Prefix
	Named     []hostName
	Withdrawn *forcedDetach
	Shown     []netip.Prefix
}

// addressRequest is a request of the host and its result, in both formats.
type addressRequest struct {
	Allocate    bool
	Prefix, Got netip.Prefix
}

// hostName is a name of the host in both formats.
type hostName struct {
	Name string
	At   netip.Prefix // invalid for all addresses of the membership
}

// forcedDetach says why the host has lost its addresses in a network, in both formats.
type forcedDetach struct {
	Reason   string
	Segment  uint16            `json:",omitempty"`
	Requests []json.RawMessage `json:",omitempty"`
}

// hostProxy is the record of the proxy's settings in format 2.
type hostProxy struct {
	At, Network     string
	Outside, Public bool
}

type oldExpose struct {
	Places                    []addressRequest
	Plain, Shown              []netip.Prefix
	Named                     []hostName
	Withdrawn                 *forcedDetach
	Proxy, ProxyNetwork       string
	ProxyOutside, ProxyPublic bool
}

type oldHostNetwork struct {
	Exposed   bool
	Names     []string
	Segment   uint16
	Addresses []netip.Prefix
	NetworkID string
	Withdrawn *forcedDetach
}

// splitMemberships makes a record of each membership, and one of the proxy's settings. An unreadable record is replaced by its error as a
// JSON string. That is no membership either, so the daemon reports and deletes it.
func splitMemberships(values map[string][]byte) {
	d, err := takeOne[oldExpose](values, keyExpose)
	if err != nil {
		putJSON(values, prefixMembership, err.Error())
	}
	if len(d.Places) > 0 || len(d.Shown) > 0 || d.Withdrawn != nil {
		putJSON(values, prefixMembership, membership{Places: d.Places, Plain: d.Plain, Named: d.Named, Withdrawn: d.Withdrawn, Shown: d.Shown})
	}
	if d.Proxy != "" {
		putJSON(values, keyHostProxy, hostProxy{At: d.Proxy, Network: d.ProxyNetwork, Outside: d.ProxyOutside, Public: d.ProxyPublic})
	}

	separate, err := takeOne[map[string]*oldHostNetwork](values, keyHostNetworks)
	if err != nil {
		putJSON(values, prefixMembership+keyHostNetworks, err.Error())
	}
	for name, one := range separate {
		if one != nil && name != "" {
			putJSON(values, prefixMembership+name, one.membership())
		}
	}
}

func (n *oldHostNetwork) membership() membership {
	m := membership{NetworkID: n.NetworkID, Segment: n.Segment, Exposed: n.Exposed, Withdrawn: n.Withdrawn}
	for _, p := range n.Addresses {
		m.Places = append(m.Places, addressRequest{Got: p})
	}
	for _, name := range n.Names {
		m.Named = append(m.Named, hostName{Name: name})
	}
	return m
}
