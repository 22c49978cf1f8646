package config

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"weave.example/weave/ipam"
	"weave.example/weave/runtime/netlink"
)

// DefaultRange is the default of --ipalloc-range.
const DefaultRange = "10.32.0.0/12"

var (
	//lint:ignore ST1005 scripts look for this text, as Weave Net wrote it
	errSubnetAlone = errors.New("--ipalloc-default-subnet specified without --ipalloc-range.")
	//lint:ignore ST1005 scripts look for this text, as Weave Net wrote it
	errInitAlone = errors.New("--ipalloc-init specified without --ipalloc-range.")
)

// AddressFlags holds the address options of launch, as typed.
type AddressFlags struct {
	Range         string // "" = no allocation
	DefaultSubnet string // "" = the range
	Init          string
	RangeV6       string // "" = derived from the range
	NoIPv6        bool
	ReclaimAfter  time.Duration // 0 = never
}

// AddressConfig configures address allocation. An invalid Range turns allocation off.
type AddressConfig struct {
	Range         netip.Prefix
	Unchosen      bool `json:",omitempty"` // the user has not given Range, so that of a joined network replaces it
	Taken         bool `json:"-"`          // Range is that of a joined network
	DefaultSubnet netip.Prefix
	V6            netip.Prefix // the /64 for the IPv6 addresses that accompany those of Range; invalid = none
	NodeV6        netip.Prefix // start of this node's IPv6 podCIDR, with the length of the cluster's range; invalid = none
	Init          ipam.Init
	ReclaimAfter  time.Duration
	GatewayPort   int `json:"-"` // a peer at this port is a migration's gateway, whose addresses Weave Net allocates; 0 = none
}

// ParseAddressFlags checks the options and fills in defaults. It keeps the error texts that Weave Net's users know.
func ParseAddressFlags(f AddressFlags) (AddressConfig, error) {
	var c AddressConfig
	if f.Range == "" {
		switch {
		case f.DefaultSubnet != "":
			return c, CausedBy(errSubnetAlone, "ipalloc-default-subnet", "ipalloc-range")
		case f.Init != "":
			return c, CausedBy(errInitAlone, "ipalloc-init", "ipalloc-range")
		case f.RangeV6 != "" || f.ReclaimAfter != 0:
			return c, CausedBy(errors.New("--ipalloc-range-v6 and --reclaim-after need an --ipalloc-range"), "ipalloc-range-v6", "reclaim-after", "ipalloc-range")
		}
		return c, nil
	}
	var err error
	if c.Range, err = netip.ParsePrefix(f.Range); err != nil {
		return c, CausedBy(fmt.Errorf("invalid --ipalloc-range %q, should look like %s", f.Range, DefaultRange), "ipalloc-range")
	}
	if err := ipam.CheckSubnet(c.Range, c.Range); err != nil {
		return c, CausedBy(fmt.Errorf("invalid --ipalloc-range: %w", err), "ipalloc-range")
	}
	c.DefaultSubnet = c.Range
	if f.DefaultSubnet != "" {
		if c.DefaultSubnet, err = netip.ParsePrefix(f.DefaultSubnet); err != nil {
			return c, CausedBy(fmt.Errorf("invalid --ipalloc-default-subnet %q, should look like %s", f.DefaultSubnet, DefaultRange), "ipalloc-default-subnet")
		}
		if err := ipam.CheckSubnet(c.DefaultSubnet, c.Range); err != nil {
			return c, CausedBy(fmt.Errorf("invalid --ipalloc-default-subnet: %w", err), "ipalloc-default-subnet", "ipalloc-range")
		}
	}
	if c.Init, err = ipam.ParseInit(f.Init); err != nil {
		//lint:ignore ST1005 scripts look for this text, as Weave Net wrote it
		return c, CausedBy(fmt.Errorf("Unable to parse --ipalloc-init: %w", err), "ipalloc-init")
	}
	if c.ReclaimAfter = f.ReclaimAfter; c.ReclaimAfter < 0 || c.ReclaimAfter > 0 && c.ReclaimAfter < minReclaim {
		return c, CausedBy(fmt.Errorf("invalid --reclaim-after %v, should be %v at least, or 0 for never", f.ReclaimAfter, minReclaim), "reclaim-after")
	}
	c.V6 = ipam.DeriveV6(c.Range)
	if f.RangeV6 != "" {
		c.V6, err = ipam.ParseV6(f.RangeV6)
	}
	if f.NoIPv6 {
		c.V6 = netip.Prefix{}
	}
	return c, CausedBy(err, "ipalloc-range-v6")
}

// Flags is the inverse of ParseAddressFlags. It leaves defaults empty.
func (c AddressConfig) Flags() (f AddressFlags) {
	if !c.Range.IsValid() {
		return f
	}
	f.Range, f.NoIPv6, f.ReclaimAfter = c.Range.String(), !c.V6.IsValid(), c.ReclaimAfter
	if c.DefaultSubnet != c.Range {
		f.DefaultSubnet = c.DefaultSubnet.String()
	}
	if c.V6.IsValid() && c.V6 != ipam.DeriveV6(c.Range) {
		f.RangeV6 = c.V6.String()
	}
	switch {
	case c.Init.Mode == ipam.InitObserver:
		f.Init = "observer"
	case c.Init.Mode == ipam.InitSeeds:
		var names []string
		for _, name := range c.Init.Seeds {
			names = append(names, name.String())
		}
		f.Init = "seed=" + strings.Join(names, ",")
	case c.Init.Count > 0:
		f.Init = fmt.Sprintf("consensus=%d", c.Init.Count)
	}
	return f
}

// InRange returns the configuration for a network with a range. It returns c if the user has chosen a range, or if whole is invalid.
func (c AddressConfig) InRange(whole netip.Prefix) (AddressConfig, error) {
	if !c.Unchosen || !whole.IsValid() {
		return c, nil
	}
	c.Taken = true
	if whole == c.Range {
		return c, nil
	}
	f := c.Flags()
	f.Range = whole.String()
	next, err := ParseAddressFlags(f)
	if err != nil {
		return c, fmt.Errorf("the network has the range %v: %w", whole, err)
	}
	next.Unchosen = true
	next.Taken = true
	return next, nil
}

// minReclaim is the least --reclaim-after, so that a restarting peer is not mistaken for a dead one.
const minReclaim = time.Minute

// WithoutV6 turns IPv6 addresses off if the kernel has no IPv6, and reports whether it did.
func (c AddressConfig) WithoutV6() (AddressConfig, bool) {
	if _, err := os.Stat("/proc/sys/net/ipv6"); err == nil || !c.V6.IsValid() {
		return c, false
	}
	c.V6 = netip.Prefix{}
	return c, true
}

// OverlappingRoute returns a route of this host that overlaps r and does not use weave's bridge, or "" if there is none. With such a route
// the host could not reach both the containers and the route's destination.
func OverlappingRoute(r netip.Prefix) (string, error) {
	route, found, err := netlink.Overlapping(r, BridgeName)
	if err != nil || !found {
		return "", err
	}
	return route.Prefix.String(), nil
}

// BridgeName is the name of weave's bridge.
const BridgeName = "weave"

// Dual returns list followed by the IPv6 addresses that accompany its addresses in the range. A node of a dual-stack cluster has two for
// each: the cluster's, and the network's own, which running pods may use.
func (c AddressConfig) Dual(list []netip.Prefix) []netip.Prefix {
	out := slices.Clone(list)
	for _, p := range list {
		if c.ofCluster(p) {
			out = append(out, ipam.NodeV6(c.NodeV6, c.Range, p.Addr()))
		}
		if c.hasV6(p) {
			out = append(out, ipam.V6(c.V6, p))
		}
	}
	return out
}

// PodDual is like Dual, but adds only the cluster's address where there is one. Kubernetes knows a pod by one address of each family.
func (c AddressConfig) PodDual(list []netip.Prefix) []netip.Prefix {
	out := slices.Clone(list)
	for _, p := range list {
		if c.ofCluster(p) {
			out = append(out, ipam.NodeV6(c.NodeV6, c.Range, p.Addr()))
		} else if c.hasV6(p) {
			out = append(out, ipam.V6(c.V6, p))
		}
	}
	return out
}

func (c AddressConfig) hasV6(p netip.Prefix) bool {
	return c.V6.IsValid() && c.Range.Contains(p.Addr())
}

// ofCluster reports whether an IPv6 address of the cluster accompanies p. Only the pods' subnet has such addresses, so that other subnets
// stay isolated.
func (c AddressConfig) ofCluster(p netip.Prefix) bool {
	return c.NodeV6.IsValid() && c.hasV6(p) && p.Masked() == c.DefaultSubnet
}

// Beside returns the addresses in list that Dual has added. It omits the cluster's, because a dual-stack cluster asked for those.
func (c AddressConfig) Beside(list []netip.Prefix) []netip.Prefix {
	c.NodeV6 = netip.Prefix{}
	return slices.DeleteFunc(c.Dual(list)[len(list):], func(p netip.Prefix) bool { return !slices.Contains(list, p) })
}
