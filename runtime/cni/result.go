package cni

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
)

// Result describes what a container got, in the form of version 1.1.0.
type Result struct {
	Interfaces []Interface `json:"interfaces,omitempty"`
	IPs        []IP        `json:"ips,omitempty"`
	Routes     []Route     `json:"routes,omitempty"`
	DNS        DNS         `json:"dns"`
}

// Interface is an interface that a plugin created. It is on the host if Sandbox is empty.
type Interface struct {
	Name       string `json:"name"`
	MAC        string `json:"mac,omitempty"`
	MTU        int    `json:"mtu,omitempty"`
	Sandbox    string `json:"sandbox,omitempty"`
	SocketPath string `json:"socketPath,omitempty"`
	PCIID      string `json:"pciID,omitempty"`
}

// IP is an address.
type IP struct {
	Version   string       `json:"version,omitempty"` // "4" or "6", before 1.0.0
	Interface *int         `json:"interface,omitempty"`
	Address   netip.Prefix `json:"address"`
	Gateway   *netip.Addr  `json:"gateway,omitempty"`
}

// Route is a route in the container. Table and Scope are pointers because 0 is a valid value.
type Route struct {
	To  netip.Prefix `json:"dst"`
	Via netip.Addr   `json:"gw,omitzero"`

	MTU      int  `json:"mtu,omitempty"`
	AdvMSS   int  `json:"advmss,omitempty"`
	Priority int  `json:"priority,omitempty"`
	Table    *int `json:"table,omitempty"`
	Scope    *int `json:"scope,omitempty"`
}

// DNS is a container's resolver configuration.
type DNS struct {
	NameServers []string `json:"nameservers,omitempty"`
	Domain      string   `json:"domain,omitempty"`
	Search      []string `json:"search,omitempty"`
	Options     []string `json:"options,omitempty"`
}

// IsZero reports whether all fields are empty.
func (d DNS) IsZero() bool {
	return len(d.NameServers)+len(d.Domain)+len(d.Search)+len(d.Options) == 0
}

// oldResult is the form of versions before 0.3.0.
type oldResult struct {
	CNIVersion string `json:"cniVersion,omitempty"`
	IP4        *oldIP `json:"ip4,omitempty"`
	IP6        *oldIP `json:"ip6,omitempty"`
	DNS        DNS    `json:"dns"`
}

type oldIP struct {
	Address netip.Prefix `json:"ip"`
	Gateway *netip.Addr  `json:"gateway,omitempty"`
	Routes  []Route      `json:"routes,omitempty"`
}

// encode returns the result in the form of a version, ready for JSON.
func (r Result) encode(version string) any {
	if before(version, "0.3.0") {
		return r.old(version)
	}
	out := struct {
		CNIVersion string `json:"cniVersion"`
		Result
	}{version, r}
	out.IPs = nil
	for _, ip := range r.IPs {
		if ip.Version = ""; before(version, "1.0.0") {
			ip.Version = "4"
			if ip.Address.Addr().Is6() {
				ip.Version = "6"
			}
		}
		out.IPs = append(out.IPs, ip)
	}
	return out
}

// old converts the result to an oldResult, which holds only the first address of each family and its routes.
func (r Result) old(version string) oldResult {
	out := oldResult{CNIVersion: version, DNS: r.DNS}
	for _, ip := range r.IPs {
		at := &out.IP4
		if ip.Address.Addr().Is6() {
			at = &out.IP6
		}
		if *at != nil {
			continue
		}
		*at = &oldIP{Address: ip.Address, Gateway: ip.Gateway}
		for _, route := range r.Routes {
			if route.To.Addr().Is4() == ip.Address.Addr().Is4() {
				(*at).Routes = append((*at).Routes, route)
			}
		}
	}
	return out
}

// decode reads a result in the form of any version.
func decode(text []byte) (Result, error) {
	var out Result
	var old oldResult
	if err := errors.Join(json.Unmarshal(text, &out), json.Unmarshal(text, &old)); err != nil {
		return out, fmt.Errorf("read a result: %w", err)
	}
	for _, ip := range []*oldIP{old.IP4, old.IP6} {
		if ip != nil {
			out.IPs = append(out.IPs, IP{Address: ip.Address, Gateway: ip.Gateway})
			out.Routes = append(out.Routes, ip.Routes...)
		}
	}
	return out, nil
}

// After appends r to prevResult, the result of the earlier plugins of the chain. An IPAM plugin does not call it.
func (c *Call) After(r Result) Result {
	previous := c.previous
	if before(c.Config.CNIVersion, "1.1.0") {
		for i := range r.Interfaces {
			r.Interfaces[i].MTU = 0
		}
	}
	shift := len(previous.Interfaces)
	for i, ip := range r.IPs {
		if ip.Interface != nil {
			at := *ip.Interface + shift
			r.IPs[i].Interface = &at
		}
	}
	r.Interfaces = slices.Concat(previous.Interfaces, r.Interfaces)
	r.IPs = slices.Concat(previous.IPs, r.IPs)
	r.Routes = slices.Concat(previous.Routes, r.Routes)
	if r.DNS.IsZero() {
		r.DNS = previous.DNS
	}
	return r
}

// Expect checks that an interface has the addresses that prevResult lists for it.
func (c *Call) Expect(name string, addresses []netip.Prefix) error {
	if len(c.Config.Previous) == 0 {
		return Errorf(CodeConfig, "prevResult is missing")
	}
	r := c.previous
	for _, ip := range r.IPs {
		if ip.Interface == nil || *ip.Interface < 0 || *ip.Interface >= len(r.Interfaces) {
			continue
		}
		at := r.Interfaces[*ip.Interface]
		if at.Name == name && at.Sandbox == c.Namespace && !slices.Contains(addresses, ip.Address) {
			return Errorf(CodeChanged, "the interface %s no longer has the address %s", name, ip.Address)
		}
	}
	return nil
}

// MAC returns the MAC address that prevResult lists for the call's interface, or "".
func (c *Call) MAC() string { return c.previous.mac(c.Interface) }

func (r Result) mac(name string) string {
	for _, i := range r.Interfaces {
		if i.Name == name && i.Sandbox != "" {
			return i.MAC
		}
	}
	return ""
}

// ResultFile returns the file in which runtimes that use libcni save the result of the whole chain.
func (c *Call) ResultFile() string {
	return filepath.Join("/var/lib/cni/results", c.Config.Name+"-"+c.Container+"-"+c.Interface)
}

// SavedMAC returns the MAC address that a ResultFile lists for an interface. It returns "" if the file is missing or incomplete.
func SavedMAC(file, name string) string {
	var saved struct {
		Result Result `json:"result"`
	}
	if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &saved) != nil {
		return ""
	}
	return saved.Result.mac(name)
}
