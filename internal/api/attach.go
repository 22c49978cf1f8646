package api

import (
	"net/netip"
	"net/url"
	"strconv"
	"strings"
)

// NoAllocation is the error text for an allocation request when the daemon has no address range.
const NoAllocation = "IP address allocation must be enabled to use 'net:'"

// lastNetwork is the highest network number.
const lastNetwork = 4094

// parseAttach parses the parameters of /attach.
func parseAttach(form url.Values) (AttachRequest, error) {
	req := AttachRequest{Target: form.Get("target")}
	if req.Target == "" || len(form["target"]) != 1 {
		return req, BadRequest("error: must supply one target parameter")
	}
	if text := form.Get("no-multicast-route"); text != "" {
		off, err := strconv.ParseBool(text)
		if err != nil {
			return req, BadRequest("error: no-multicast-route is true or false, not " + strconv.Quote(text))
		}
		req.NoMulticastRoute = off
	}
	if text := form.Get("network"); text != "" {
		number, err := strconv.ParseUint(text, 10, 12)
		if err != nil || number > lastNetwork {
			return req, BadRequest("error: network is a number up to " + strconv.Itoa(lastNetwork) + ", not " + strconv.Quote(text))
		}
		req.Network = uint16(number)
	}
	req.Names, req.MAC, req.MTU = form["name"], form.Get("mac"), form.Get("mtu")
	req.WithoutDNS = form.Get("without-dns") == "true"
	req.RewriteHosts = form.Get("rewrite-hosts") == "true"
	req.AddHosts = form["add-host"]
	var err error
	req.Addresses, err = ParseAddresses(form["addr"])
	return req, err
}

// ParseAddresses parses address arguments. An empty list requests one address from the default subnet.
func ParseAddresses(texts []string) ([]AddressSpec, error) {
	var out []AddressSpec
	for _, text := range texts {
		spec, err := parseAddr(text)
		if err != nil {
			return nil, err
		}
		out = append(out, spec)
	}
	if len(out) == 0 {
		out = []AddressSpec{{Allocate: true}}
	}
	return out, nil
}

// parseAddr parses one address argument: [ip:]ADDRESS/LENGTH, net:SUBNET or net:default.
func parseAddr(text string) (AddressSpec, error) {
	if subnet, ok := strings.CutPrefix(text, "net:"); ok {
		if subnet == "default" {
			return AddressSpec{Allocate: true}, nil
		}
		prefix, err := netip.ParsePrefix(subnet)
		if err != nil {
			return AddressSpec{}, BadRequest("invalid subnet " + strconv.Quote(text) + ", should be net:default or net:ADDRESS/LENGTH")
		}
		return AddressSpec{Allocate: true, Prefix: prefix}, nil
	}
	prefix, err := netip.ParsePrefix(strings.TrimPrefix(text, "ip:"))
	if err != nil {
		return AddressSpec{}, BadRequest("invalid address " + strconv.Quote(text) + ", should be [ip:]ADDRESS/LENGTH")
	}
	if a := prefix.Addr(); a.IsMulticast() || a.IsUnspecified() || a.IsLoopback() || a.Is4In6() {
		return AddressSpec{}, BadRequest("invalid address " + strconv.Quote(text) + ", a container cannot own it")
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
