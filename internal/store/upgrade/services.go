package upgrade

import (
	"cmp"
	"encoding/json"
	"net"
	"net/netip"
	"slices"
	"strconv"
)

// Format 1 has services under three keys: these two, and keyExpose for the ports that were published before there were services. Format 2
// has them all under the first.
const (
	keyServices = "services"
	keyProxied  = "proxied-services" // a list of the exports with the PROXY protocol
)

// services is the record under keyServices in both formats.
type services struct {
	List []service
	Led  []forwardedPort
	Loss string `json:",omitempty"` // format 2: why a record of format 1 was unreadable, for the daemon to report
}

type serviceID struct {
	Proto, Name string
	Addr        netip.Addr // invalid for all addresses
	Port        uint16
	Import      bool `json:",omitempty"`
}

type service struct {
	serviceID
	Targets       []string
	Network       string `json:",omitempty"`
	Published     bool   `json:",omitempty"`
	ProxyProtocol bool   `json:",omitempty"`
}

type forwardedPort struct {
	Proto   string
	At      netip.AddrPort
	Targets []netip.AddrPort
	Relayed bool `json:",omitempty"`
}

// oldPublication is an element of the field Publish under keyExpose.
type oldPublication struct {
	Network string // the protocol
	Import  bool
	At      netip.AddrPort
	Host    string
	Port    uint16
}

// joinServices puts all services into one record.
func joinServices(values map[string][]byte) {
	all, plainErr := takeOne[services](values, keyServices)
	proxied, proxiedErr := takeOne[[]service](values, keyProxied)
	if err := cmp.Or(plainErr, proxiedErr); err != nil {
		all.Loss = err.Error()
	}
	for _, one := range proxied {
		// A release that does not read keyProxied may have given the port to another export. That one is newer and stays.
		if !slices.ContainsFunc(all.List, one.clashes) {
			all.List = append(all.List, one)
		}
	}
	for _, one := range published(values[keyExpose]) {
		if !slices.ContainsFunc(all.List, func(had service) bool { return had.serviceID == one.serviceID }) {
			all.List = append(all.List, one)
		}
	}
	if len(all.List) > 0 || len(all.Led) > 0 || all.Loss != "" {
		putJSON(values, keyServices, all)
	}
}

// clashes reports whether s, an export with the PROXY protocol, shares a port of an address with another export.
func (s service) clashes(other service) bool {
	switch {
	case other.Import || other.Name != "" || other.Proto != s.Proto || other.Port != s.Port:
		return false
	case other.Addr == s.Addr || !other.Addr.IsValid() || !s.Addr.IsValid():
		return true
	}
	return other.Addr.Is4() == s.Addr.Is4() && (other.Addr.IsUnspecified() || s.Addr.IsUnspecified())
}

// published returns the ports in the record under keyExpose as services.
func published(record []byte) (list []service) {
	var v struct{ Publish []oldPublication }
	if json.Unmarshal(record, &v) != nil { // missing, or left to splitMemberships
		return nil
	}
	for _, p := range v.Publish {
		id := serviceID{Proto: p.Network, Import: p.Import, Addr: p.At.Addr(), Port: p.At.Port()}
		if p.Import && id.Addr.IsUnspecified() {
			id.Addr = netip.Addr{}
		}
		to := net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port)))
		list = append(list, service{serviceID: id, Targets: []string{to}, Published: true})
	}
	return list
}
