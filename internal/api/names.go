package api

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// Extern is the owner ID of names that belong to no container.
const Extern = "weave:extern"

// The operations on DNS names.
var (
	// AddName registers a name. It skips a name outside the domain, as Weave Net did.
	AddName = Op[NameRequest, Warnings]{Route: "PUT /name"}
	// RemoveName removes all matching names. An empty field of the request matches everything. It warns if none matches.
	RemoveName = Op[NameRequest, Warnings]{Route: "DELETE /name"}
	// ListNames returns the names of all hosts.
	ListNames = Op[None, []DNSEntry]{Route: "GET /name"}
	// LookupName returns the IPv4 addresses of a name. It is for hosts that cannot query the name server, because that listens only in the
	// network. On other hosts it fails with KindUnsupported, unless the name is in a separate network or is a spelling that DNS lacks, such
	// as an ID or NAME@HOST.
	LookupName = Op[NameRef, []netip.Addr]{Route: "GET /lookup/{name}"}
	// GetDomain returns the domain of the network's names.
	GetDomain = Op[None, string]{Route: "GET /domain"}
	// GetNameServer returns the name server's address for containers.
	GetNameServer = Op[None, netip.AddrPort]{Route: "GET /dns-address-port"}
	// GetHostNameServer returns the name server's address for programs on the host.
	GetHostNameServer = Op[None, netip.AddrPort]{Route: "GET /dns-host-address-port"}
)

// NameRef holds a name to look up.
type NameRef struct {
	Name    string `form:"name"`
	Network string `form:"network"` // as in Destination
}

// NameRequest selects names to add or remove.
type NameRequest struct {
	Target   string        `form:"target"` // a container ID, an attach target, Extern, or "" for any
	AnyOwner bool          // Target is an arbitrary owner ID, which need not exist on this host; only Weave Net's routes set it
	Addrs    []netip.Addr  `form:"addr"`
	Name     string        `form:"fqdn"` // "" = the target's own name when adding, any name when removing
	Services []ServiceSpec `form:"service"`
	Move     bool          `form:"move"` // take a single name from its holder
}

// ServiceSpec is a port to publish in SRV records.
type ServiceSpec struct {
	Name, Proto string
	Port        uint16
}

// DNS describes the name server and its entries.
type DNS struct {
	Domain   string
	Upstream []string
	Address  string
	TTL      int // seconds
	Entries  []DNSEntry
}

// DNSEntry is a name with one address.
type DNSEntry struct {
	Hostname    string
	Origin      string // name of a peer
	ContainerID string
	Address     string
	Version     int
	Tombstone   int64  // time of removal in seconds since 1970; 0 = live
	Health      string `json:",omitempty"` // of the container, as in Interface
}

// ParseService parses NAME/PROTO/PORT or PROTO/PORT. The port may also precede the protocol.
func ParseService(text string) (ServiceSpec, error) {
	parts := strings.Split(text, "/")
	if len(parts) == 2 {
		parts = append([]string{""}, parts...)
	}
	if len(parts) == 3 {
		if number, proto, ok := SplitPort(parts[1] + "/" + parts[2]); ok {
			parts[1], parts[2] = proto, number
		}
		if port, ok := parsePort(parts[2]); ok {
			return ServiceSpec{Name: parts[0], Proto: parts[1], Port: port}, nil
		}
	}
	return ServiceSpec{}, Invalid("invalid service " + strconv.Quote(text) + ", should be [NAME/]PROTO/PORT such as http/tcp/80")
}

// String is the inverse of ParseService.
func (s ServiceSpec) String() string {
	return strings.TrimPrefix(fmt.Sprintf("%s/%s/%d", s.Name, s.Proto, s.Port), "/")
}

// Set is like ParseService.
func (s *ServiceSpec) Set(text string) (err error) {
	*s, err = ParseService(text)
	return err
}
