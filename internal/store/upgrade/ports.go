package upgrade

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/netip"
	"strconv"
	"strings"
)

// Format 1 has a port's interface and its endpoint under separate keys, and each record has the kernel's boot ID. Format 2 has one record
// under port/BOOT/SEGMENT/NAME.
const (
	prefixDefault   = "attachment/"       // DEV-INODE: an interface in segment 0
	prefixAttached  = "segment/attached/" // NUMBER/DEV-INODE: one in another segment
	prefixLeased    = "segment/lent/"     // ENDPOINT: one in another segment that Docker moves
	infixEndpoint   = "/endpoint/"        // between a driver and an endpoint's ID
	prefixContainer = "container/"        // ID: a container in both formats. In 0.2.0 also an endpoint, with its container's ID

	driverDocker = "engine"
	driverSwarm  = "swarm"
	driverPlugin = "plugin"
)

// port is a record of format 2.
type port struct {
	attachment
	Endpoint endpoint `json:",omitzero"`
	Unwired  bool     `json:",omitzero"`

	boot string // goes into the key
}

// attachment is an interface in both formats.
type attachment struct {
	ID             string
	Target         target
	MAC            [6]byte
	Addresses      []netip.Prefix
	MulticastRoute bool
	MTU            int
	Allowed        []netip.Prefix `json:",omitempty"`
	Intercepted    bool           `json:",omitempty"`
	QueryRoute     bool           `json:",omitempty"`
	Alone          bool           `json:",omitempty"`
	Segment        uint16         `json:",omitempty"`
	NoHairpin      bool           `json:",omitempty"`
}

// target is a namespace in both formats.
type target struct {
	Kind       int
	Text, Path string
	ID         namespaceID
	Cookie     uint64 `json:",omitempty"`
	Link       string `json:",omitempty"`
	Port       string `json:",omitempty"`
}

// namespaceID is zero until Docker has moved a leased interface.
type namespaceID struct{ Dev, Inode uint64 }

// endpoint is a port's endpoint in format 2.
type endpoint struct {
	Driver, ID, Network, Sandbox string
	Addresses                    []netip.Prefix
	OwnsAddresses                bool
	Interface                    string
	Request                      [32]byte    `json:",omitzero"`
	Reply                        pluginReply `json:",omitzero"`
}

// pluginReply is the reply to CNI or netavark in both formats.
type pluginReply struct {
	Container, Interface           string
	Owner, Namespace, Network, MAC string
	MTU                            int
	HostPort                       string
	Addresses                      []netip.Prefix
	Gateways                       []netip.Addr
	Routes                         []pluginRoute
	NameServers                    []netip.Addr
	Search                         []string
	Intercepted                    bool `json:",omitempty"`
}

type pluginRoute struct {
	To                    netip.Prefix
	Via                   netip.Addr
	MTU, AdvMSS, Priority int  `json:",omitempty"`
	Table, Scope          *int `json:",omitempty"`
}

// oldInterface is the record of an interface in format 1.
type oldInterface struct {
	Boot string
	attachment
	Container string       // under prefixLeased, where ID is the endpoint's
	Interface string       // Target.Link in 0.2.0
	Resolvers []netip.Addr // the name servers whose queries were redirected, before there was Intercepted
}

// oldDockerEndpoint is the record of an endpoint of Docker or of a swarm in format 1.
type oldDockerEndpoint struct {
	Boot, Network, Sandbox    string
	MAC                       [6]byte
	Addresses                 []netip.Prefix
	Claimed, NoMulticastRoute bool
	Interface                 string
	// Lease describes an interface whose namespace is not known. In segment 0 that has no record of its own.
	Lease struct {
		Addresses []netip.Prefix
		MTU       int
	}
}

// oldPluginEndpoint is the record of an endpoint of CNI or netavark in format 1.
type oldPluginEndpoint struct {
	Boot string
	pluginReply
	NetworkID             string
	Assigned, AddressOnly bool
	Request               [32]byte
	// Port identifies the record of the interface.
	Port struct {
		Ident   string
		Target  target
		Segment uint16
	}
}

// portTable holds the ports by their keys in format 2.
type portTable map[string]*port

// joinPorts makes one record of each port's interface and endpoint. It joins only records of the same boot, and drops unreadable ones.
func joinPorts(values map[string][]byte) {
	table := portTable{}
	takeAll(values, prefixDefault, table.addAttached)
	takeAll(values, prefixAttached, table.addAttached)
	takeAll(values, prefixLeased, table.addLeased)
	for _, driver := range []string{driverDocker, driverSwarm} {
		takeAll(values, driver+infixEndpoint, func(id string, v oldDockerEndpoint) { table.addDockerEndpoint(driver, id, v) })
	}
	takeAll(values, driverPlugin+infixEndpoint, table.addPluginEndpoint)
	table.assignContainers(values)
	for key, p := range table {
		putJSON(values, key, p)
	}
}

// key returns the port's key in format 2. NAME is that of its end on the bridge, or the endpoint's ID if it has no interface.
func (p *port) key() string {
	if p.Unwired {
		return portKey(p.boot, 0, p.Endpoint.ID)
	}
	return portKey(p.boot, p.Segment, p.Target.hostPort())
}

func portKey(boot string, segment uint16, name string) string {
	return fmt.Sprintf("port/%s/%d/%s", boot, segment, name)
}

// find returns a port of a boot that matches, or nil. Of several it returns the one with the lowest key.
func (t portTable) find(boot string, match func(*port) bool) (found *port) {
	for key, p := range t {
		if p.boot == boot && match(p) && (found == nil || key < found.key()) {
			found = p
		}
	}
	return found
}

// port returns the interface as a port without an endpoint.
func (v oldInterface) port() *port {
	p := &port{attachment: v.attachment, boot: v.Boot}
	p.Intercepted = p.Intercepted || len(v.Resolvers) > 0
	if v.Interface != "" {
		p.Target.Link = v.Interface
		p.Target.Port = p.Target.hostPort()
	}
	return p
}

func (t portTable) addAttached(_ string, v oldInterface) {
	p := v.port()
	t[p.key()] = p
}

func (t portTable) addLeased(id string, v oldInterface) {
	p := v.port()
	p.ID = cmp.Or(v.Container, id)
	p.Endpoint = endpoint{Driver: driverDocker, ID: id}
	p.Target.Port = leasedPort(id, p.Segment)
	t[p.key()] = p
}

// addDockerEndpoint adds an endpoint to the port of its interface, or else makes a port of it.
func (t portTable) addDockerEndpoint(driver, id string, v oldDockerEndpoint) {
	name := leasedPort(id, 0)
	p := cmp.Or(t.find(v.Boot, func(p *port) bool { return p.Endpoint.ID == id }), t[portKey(v.Boot, 0, name)])
	if p == nil {
		p = &port{ID: id, MAC: v.MAC, Addresses: v.Addresses, Target: target{Port: name}, Unwired: v.Sandbox == "", boot: v.Boot}
	}
	if len(v.Lease.Addresses) > 0 {
		p.Unwired = false
		p.Addresses = v.Lease.Addresses
		p.MTU = v.Lease.MTU
	}
	if p.Target.ID == (namespaceID{}) {
		p.MulticastRoute = !v.NoMulticastRoute
	}
	p.Endpoint = endpoint{
		Driver: driver, ID: id, Network: v.Network, Sandbox: v.Sandbox, Addresses: v.Addresses, OwnsAddresses: v.Claimed, Interface: v.Interface,
	}
	t[p.key()] = p
}

// addPluginEndpoint adds an endpoint to the port of its interface. It drops the endpoint if that interface is missing or has another owner.
func (t portTable) addPluginEndpoint(id string, v oldPluginEndpoint) {
	p := &port{ID: v.Port.Ident, Unwired: true, boot: v.Boot}
	if !v.AddressOnly {
		p = t.find(v.Boot, func(p *port) bool { return p.Target.ID == v.Port.Target.ID && p.Segment == v.Port.Segment })
	}
	if p == nil || p.ID != v.Port.Ident {
		return
	}
	p.Endpoint = endpoint{
		Driver: driverPlugin, ID: id, Network: v.NetworkID, Sandbox: v.Namespace, Addresses: v.Addresses, OwnsAddresses: !v.Assigned,
		Request: v.Request, Reply: v.pluginReply,
	}
	t[p.key()] = p
}

// assignContainers removes the records that 0.2.0 had for endpoints among those of containers, and makes the containers that they name
// the owners of the endpoints' ports.
func (t portTable) assignContainers(values map[string][]byte) {
	owners := map[string]string{} // by endpoint
	for key, value := range values {
		var v struct{ Container string }
		if id, ok := strings.CutPrefix(key, prefixContainer); ok && json.Unmarshal(value, &v) == nil && v.Container != "" {
			owners[id] = v.Container
			delete(values, key)
		}
	}
	for _, p := range t {
		p.ID = cmp.Or(owners[p.Endpoint.ID], p.ID)
	}
}

// hostPort returns the name of the interface's end on the bridge.
func (t target) hostPort() string { return cmp.Or(t.Port, "vethwepl"+base36(t.ID.Inode, 7)) }

// leasedPort returns the name on the bridge of an interface that Docker moves. Format 1 does not always store it.
func leasedPort(endpoint string, segment uint16) string {
	if segment != 0 {
		sum := fnv.New64a()
		_, _ = sum.Write([]byte(endpoint)) // a hash.Hash never fails
		return "vethwes" + base36(sum.Sum64(), 8)
	}
	sum := sha256.Sum256([]byte(endpoint))
	return "vethweple" + base36(binary.BigEndian.Uint64(sum[:]), 6)
}

// base36 returns the last n digits of a number in base 36.
func base36(number uint64, n int) string {
	text := strings.Repeat("0", n) + strconv.FormatUint(number, 36)
	return text[len(text)-n:]
}
