package api

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// The operations on containers' interfaces in the default network.
var (
	// Attach gives a network namespace an interface, or further addresses.
	Attach = Op[AttachRequest, AttachReply]{Route: "POST /attach"}
	// Detach removes addresses from a namespace. The interface is removed with the last one.
	Detach = Op[AttachRequest, AttachReply]{Route: "DELETE /attach"}
	// ListContainers lists the attached containers and the exposed host. An unknown name is a warning and no failure, because scripts ask
	// this way whether a container is attached.
	ListContainers = Op[ContainersRequest, ContainerList]{Route: "GET /ps"}
	// ListLabels lists the labels and ports of all hosts' containers. It is not public, because labels may hold secrets.
	ListLabels = Op[None, []ContainerLabels]{Route: "GET /labels"}
)

// AttachRequest names a network namespace and addresses for it.
type AttachRequest struct {
	// Target is an absolute path to a network namespace, a container's name or ID (prefixed with "ENGINE:" if ambiguous), a name under
	// /run/netns, or a PID in the daemon's PID namespace.
	Target           string        `form:"target,once"`
	Addresses        []AddressSpec `form:"addr"`    // none means one from the default subnet
	Network          uint16        `form:"network"` // the number of a separate network; 0 is the default network
	MAC              string        `form:"mac"`     // as the user wrote it; "" = default
	MTU              string        `form:"mtu"`     // likewise
	NoMulticastRoute bool          `form:"no-multicast-route"`
	Names            []string      `form:"name"`                // to register; if empty, the container's own name
	WithoutDNS       bool          `form:"without-dns,loose"`   // register no names
	RewriteHosts     bool          `form:"rewrite-hosts,loose"` // rewrite the container's /etc/hosts
	AddHosts         []string      `form:"add-host"`            // NAME:ADDRESS entries for /etc/hosts
}

// lastNetwork is the highest network number.
const lastNetwork = 4094

// Complete checks the request and adds the default address.
func (q *AttachRequest) Complete() error {
	switch {
	case q.Target == "":
		return Invalid("error: must supply one target parameter")
	case q.Network > lastNetwork:
		return Invalid(fmt.Sprintf(`error: network is a number up to %d, not "%d"`, lastNetwork, q.Network))
	}
	q.Addresses = orDefault(q.Addresses)
	return nil
}

// AttachReply lists the addresses attached or detached.
type AttachReply struct {
	Addresses []netip.Prefix
	Warnings
}

// ContainersRequest selects containers.
type ContainersRequest struct {
	Names []string `form:"name"` // list only these, in this order and with the name as their ID
	Show  string   `form:"show"` // "names" is for a terminal: it fills in Container.Name, and the text also shows health
}

// Form returns the form of the text that the request asks for.
func (q ContainersRequest) Form() Form {
	if q.Show == "names" {
		return FormTable
	}
	return FormText
}

// ContainerLabels is an element of the reply of ListLabels. It sums up the containers that share a namespace.
type ContainerLabels struct {
	Peer   string // the name of its host
	ID     string // as in Interface
	Labels map[string]string
	Ports  []string // the exposed ones, such as "80/tcp"
}

// ContainerList is the reply of ListContainers.
type ContainerList struct {
	Containers []Container
	Warnings
}

// Container is an attached network namespace.
type Container struct {
	ID        string // a container ID, the requested name, or the namespace's identity
	Name      string // the engine's name for it, if any
	MAC       net.HardwareAddr
	Addresses []netip.Prefix
	Health    string // as in Interface
}

// AddressSpec is a user's request for one address.
type AddressSpec struct {
	// Allocate requests an address from the subnet Prefix, or from the default subnet if Prefix is invalid. Otherwise Prefix is the address
	// itself, such as 10.2.1.1/24.
	Allocate bool
	Prefix   netip.Prefix
}

// String returns the address in the syntax of the command line.
func (a AddressSpec) String() string {
	switch {
	case !a.Allocate:
		return a.Prefix.String()
	case a.Prefix.IsValid():
		return "net:" + a.Prefix.String()
	}
	return "net:default"
}

// Set is the inverse of String.
func (a *AddressSpec) Set(text string) (err error) {
	*a, err = parseAddr(text)
	return err
}

// orDefault replaces an empty list by one address from the default subnet.
func orDefault(list []AddressSpec) []AddressSpec {
	if len(list) == 0 {
		return []AddressSpec{{Allocate: true}}
	}
	return list
}

// NoAllocation is the error text for an allocation request when the daemon has no address range.
const NoAllocation = "IP address allocation must be enabled to use 'net:'"

// ParseAddresses parses address arguments. An empty list requests one address from the default subnet.
func ParseAddresses(texts []string) ([]AddressSpec, error) {
	list := make([]AddressSpec, len(texts))
	for i, text := range texts {
		if err := list[i].Set(text); err != nil {
			return nil, err
		}
	}
	return orDefault(list), nil
}

// parseAddr parses one address argument: [ip:]ADDRESS/LENGTH, net:SUBNET or net:default.
func parseAddr(text string) (AddressSpec, error) {
	if subnet, ok := strings.CutPrefix(text, "net:"); ok {
		if subnet == "default" {
			return AddressSpec{Allocate: true}, nil
		}
		prefix, err := netip.ParsePrefix(subnet)
		if err != nil {
			return AddressSpec{}, Invalid("invalid subnet " + strconv.Quote(text) + ", should be net:default or net:ADDRESS/LENGTH")
		}
		return AddressSpec{Allocate: true, Prefix: prefix}, nil
	}
	prefix, err := netip.ParsePrefix(strings.TrimPrefix(text, "ip:"))
	if err != nil {
		return AddressSpec{}, Invalid("invalid address " + strconv.Quote(text) + ", should be [ip:]ADDRESS/LENGTH")
	}
	if a := prefix.Addr(); a.IsMulticast() || a.IsUnspecified() || a.IsLoopback() || a.Is4In6() {
		return AddressSpec{}, Invalid("invalid address " + strconv.Quote(text) + ", a container cannot own it")
	}
	return AddressSpec{Prefix: prefix}, nil
}

// IsAddressArgument reports whether a command-line argument is an address rather than a target.
func IsAddressArgument(arg string) bool {
	if strings.HasPrefix(arg, "net:") || strings.HasPrefix(arg, "ip:") {
		return true
	}
	_, err := netip.ParsePrefix(arg)
	return err == nil
}
