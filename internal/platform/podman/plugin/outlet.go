package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netavark"
	"weave.example/weave/runtime/netlink"
)

// outlet is a container's interface for outside traffic. All of the container's networks share it.
type outlet struct {
	Address   netip.Addr
	Subnet    netip.Prefix `json:",omitzero"` // zero for the usual one
	IPv6      bool         `json:",omitempty"`
	Namespace string
	Networks  []string // empty if the plugin was interrupted while creating the outlet
	Members   []member `json:",omitempty"` // in the order of their setup

	Detours []netlink.Detour `json:",omitempty"` // without root, if the container publishes ports
}

// member is what a container has in one of its outlet's networks.
type member struct {
	Network   string
	IPv6      bool
	MTU       int // the network's option, or 0
	Addresses []netip.Addr
}

func memberOf(net netavark.Network, addresses []netip.Prefix) member {
	m := member{Network: net.Name, IPv6: hasIPv6(net)}
	options, _ := runtime.ParseNetworkOptions(net.Options, m.IPv6) // the daemon reports invalid ones
	m.MTU = options.MTU
	for _, a := range addresses {
		m.Addresses = append(m.Addresses, a.Addr())
	}
	return m
}

func hasIPv6(net netavark.Network) bool {
	return slices.ContainsFunc(net.Subnets, func(s runtime.NetworkSubnet) bool { return s.Prefix.Addr().Is6() })
}

// without returns the outlet without one of its networks.
func (o outlet) without(network string) outlet {
	o.Networks = slices.DeleteFunc(slices.Clone(o.Networks), func(name string) bool { return name == network })
	o.Members = slices.DeleteFunc(slices.Clone(o.Members), func(m member) bool { return m.Network == network })
	return o
}

// settings returns what the outlet needs inside the container.
func (o outlet) settings(ports []runtime.PublishedPort) runtime.Outlet {
	s := runtime.Outlet{Link: netavark.OutletInterface, Ports: ports}
	for _, m := range o.Members {
		s.Addresses = append(s.Addresses, m.Addresses...)
		s.LimitMTU(m.MTU)
	}
	return s
}

// outletsFile is stored with netavark's state, which is cleared at a reboot like the containers' namespaces.
const outletsFile = "weave-outlets.json"

// An outletChange changes the outlet of one container while the plugin holds the lock.
type outletChange struct {
	Plugin
	req    netavark.Request
	netns  string
	caller netavark.Caller
	all    outlets
	save   func() error
}

// openOutlet creates a container's outlet, unless another of its networks has done so. It adds IPv6 if the network has it.
func (p Plugin) openOutlet(ctx context.Context, req netavark.Request, netns string) error {
	if req.Interface == netavark.OutletInterface {
		return fmt.Errorf("%s is the name of the container's way out: choose another interface_name", req.Interface)
	}
	return p.changeOutlet(req, netns, func(c outletChange) error {
		ipv6 := hasIPv6(req.Network) && netlink.AllowsIPv6(netns)
		o, known := c.all[req.Container]
		if known && o.Namespace == netns && len(o.Networks) > 0 {
			o = o.without(req.Network.Name)
			o.Networks = append(o.Networks, req.Network.Name)
			c.all[req.Container] = o
			return c.setIPv6(ctx, o, o.IPv6 || ipv6)
		}
		if known { // left over: its teardown never ran
			_ = c.remove(ctx, o)
		}
		subnet := c.subnet(ctx)
		address, err := c.all.free(subnet)
		if err != nil {
			return err
		}
		return c.add(ctx, outlet{Address: address, Subnet: subnet, IPv6: ipv6, Namespace: netns, Networks: []string{req.Network.Name}})
	})
}

// fitOutlet records what a container has in a network, and adapts its outlet to that. It reports whether the outlet has IPv6 for as
// long as the container is in the network.
func (p Plugin) fitOutlet(req netavark.Request, netns string, m member) (ipv6 bool) {
	p.warnUnfit(p.changeOutlet(req, netns, func(c outletChange) error {
		o, known := c.all[req.Container]
		if !known {
			return nil
		}
		if !req.Network.Internal {
			o.Members = append(o.Members, m)
			c.all[req.Container] = o
			ipv6 = o.IPv6 && m.IPv6
		}
		c.detour()
		return c.fit(o)
	}))
	return ipv6
}

// closeOutlet takes a network from a container's outlet, and removes the outlet with the last one.
func (p Plugin) closeOutlet(ctx context.Context, req netavark.Request, netns string) error {
	return p.changeOutlet(req, netns, func(c outletChange) error {
		o, known := c.all[req.Container]
		if !known {
			return nil
		}
		defer c.detour()
		o = o.without(req.Network.Name)
		if len(o.Networks) == 0 {
			_ = c.fit(o) // removes the rules in the container, whose namespace may have gone
			return c.remove(ctx, o)
		}
		c.all[req.Container] = o
		needed := slices.ContainsFunc(o.Members, func(m member) bool { return m.IPv6 })
		if o.IPv6 && !needed && containerPID(netns) != 0 { // a stopped container is about to leave its other networks
			if err := c.setIPv6(ctx, o, false); err != nil {
				return err
			}
		}
		p.warnUnfit(c.fit(o))
		return nil
	})
}

func (c outletChange) fit(o outlet) error {
	ports, err := c.req.PublishedPorts()
	return errors.Join(err, netlink.FitOutlet(c.netns, o.settings(ports)))
}

// detour lets pasta reach the published ports of a user's container. It warns if that fails, since Podman's other forwarder needs no help.
func (c outletChange) detour() {
	if !c.Rootless || c.req.Ports == nil {
		return
	}
	var own []netlink.Detour
	var err error
	if _, known := c.all[c.req.Container]; known {
		own, err = netlink.FindDetours(c.netns, netavark.OutletInterface)
	}
	if err := errors.Join(err, netlink.SetDetours(c.all.setDetours(c.req.Container, own))); err != nil {
		fmt.Fprintf(c.Stderr, "WARNING: weave cannot lead pasta to the container's published ports; "+
			"if containers.conf has rootless_port_forwarder=\"pasta\", change it to \"rootlessport\": %v\n", err)
	}
}

func (p Plugin) warnUnfit(err error) {
	if err != nil {
		fmt.Fprintf(p.Stderr, "WARNING: weave cannot adapt the container's way out; it may ignore the network's MTU, "+
			"and not serve programs that bind to the network's address: %v\n", err)
	}
}

// setIPv6 adds or removes IPv6. netavark cannot change an interface, so the outlet is replaced by one with the same IPv4 address.
func (c outletChange) setIPv6(ctx context.Context, o outlet, on bool) error {
	if o.IPv6 == on {
		return nil
	}
	removal := c.remove(ctx, o)
	o.IPv6 = on
	if err := c.add(ctx, o); err != nil {
		return errors.Join(removal, err)
	}
	return nil
}

// add creates and records an outlet. It leaves IPv6 out if the host cannot provide it.
func (c outletChange) add(ctx context.Context, o outlet) error {
	begun := o
	begun.Networks = nil
	c.all[c.req.Container] = begun
	if err := c.save(); err != nil { // first: after a crash, an unrecorded outlet would keep its address and ports forever
		delete(c.all, c.req.Container)
		return err
	}
	failure := c.connect(ctx, o)
	if failure == nil {
		c.all[c.req.Container] = o
		return nil
	}
	undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	_ = c.remove(undo, o) // there may be nothing to remove
	if !o.IPv6 || ctx.Err() != nil {
		return failure
	}
	o.IPv6 = false
	if err := c.add(ctx, o); err != nil {
		return err
	}
	fmt.Fprintf(c.Stderr, "WARNING: weave cannot set up IPv6 on the container's way out; its outbound traffic and published ports have only IPv4: %v\n", failure)
	return nil
}

func (c outletChange) connect(ctx context.Context, o outlet) error {
	caller := c.callerFor(o)
	bridge := caller.Outlets.Bridge
	var gateway6 netip.Prefix
	if o.IPv6 {
		gateway6 = caller.Outlets.Gateway6()
		if !c.bridgeHasIPv6() {
			caller.ForgetSubnets()
		}
	}
	var scratch string
	if !c.Rootless { // a user's namespace has no other networks to route between
		scratch = caller.StateDir()
	}
	open := func() error { return caller.Open(ctx, c.req, c.netns, o.Address) }
	if err := netlink.RouteBridge(bridge, gateway6, scratch, open); err != nil {
		return err
	}
	return netlink.KeepApart(c.netns, netavark.OutletInterface, bridge)
}

// remove removes an outlet and its record. The last one takes the bridge's IPv6 rules along, even if another container caused them.
func (c outletChange) remove(ctx context.Context, o outlet) error {
	delete(c.all, c.req.Container)
	bridge := c.caller.Outlets.Bridge
	forOthers := !o.IPv6 && len(c.all) == 0 && c.bridgeHasIPv6()
	o.IPv6 = o.IPv6 || forOthers
	err := c.callerFor(o).Close(ctx, c.req, c.netns, o.Address)
	if forOthers && !netlink.HasLink(bridge) { // with iptables, netavark's last step fails if no container has published a port with IPv6
		err = nil
	}
	return errors.Join(err, netlink.ForgetApart(bridge))
}

func (c outletChange) bridgeHasIPv6() bool {
	return slices.Contains(netlink.LinkAddresses(c.caller.Outlets.Bridge), c.caller.Outlets.Gateway6())
}

// callerFor returns the caller with the subnets of an outlet.
func (c outletChange) callerFor(o outlet) netavark.Caller {
	caller := c.caller
	caller.Outlets.Subnet = cmp.Or(o.Subnet, caller.Outlets.Subnet)
	caller.Outlets.IPv6 = o.IPv6
	return caller
}

// outlets holds the outlets of the host's containers, by container ID.
type outlets map[string]outlet

// free returns an unused address. It skips the host's (the first) and the broadcast address.
func (all outlets) free(subnet netip.Prefix) (netip.Addr, error) {
	taken := map[netip.Addr]bool{}
	for _, o := range all {
		taken[o.Address] = true
	}
	for a := subnet.Addr().Next().Next(); subnet.Contains(a.Next()); a = a.Next() {
		if !taken[a] {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("all addresses of %s are in use; each container needs one to reach the outside", subnet)
}

// setDetours records the detours of a container, if it has an outlet, and returns those of all. It takes their addresses from other
// outlets, whose teardown never ran.
func (all outlets) setDetours(container string, own []netlink.Detour) (list []netlink.Detour) {
	taken := func(d netlink.Detour) bool {
		return slices.ContainsFunc(own, func(o netlink.Detour) bool { return o.From == d.From })
	}
	for id, o := range all {
		o.Detours = slices.DeleteFunc(o.Detours, taken)
		if id == container {
			o.Detours = own
		}
		all[id] = o
		list = append(list, o.Detours...)
	}
	return list
}

// changeOutlet calls change while it holds a lock against other processes. It saves the outlets afterwards; change may call save earlier.
func (p Plugin) changeOutlet(req netavark.Request, netns string, change func(outletChange) error) error {
	caller, err := netavark.FindCaller()
	if err != nil {
		return err
	}
	dir, err := os.Open(caller.StateDir())
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", dir.Name(), err)
	}
	path := filepath.Join(dir.Name(), outletsFile)
	all := outlets{}
	was, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if json.Unmarshal(was, &all) != nil { // missing or corrupt; that must not keep containers from stopping
		all = outlets{}
	}
	save := func() error {
		now, _ := json.Marshal(all) // cannot fail
		if string(now) == string(was) {
			return nil
		}
		was = now
		if err := os.WriteFile(path+".new", now, 0o600); err != nil {
			return err
		}
		return os.Rename(path+".new", path)
	}
	return errors.Join(change(outletChange{p, req, netns, caller, all, save}), save())
}
