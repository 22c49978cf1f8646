package lab

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
)

// Device is a phone, a laptop or a router: a namespace on the underlay bridge that runs no weave. Devices have the addresses from
// 10.99.0.101 and fd99::101 upwards.
type Device struct {
	*NS
	IP     string // the IPv4 address from which hosts see its datagrams come
	uplink *NS    // has IP on eth0: the device itself, or its NAT router
	lab    *Lab
}

// newNS returns a namespace that is closed with the lab.
func (l *Lab) newNS(kind string) (*NS, error) {
	name := fmt.Sprint(kind, len(l.others)+1)
	n, err := NewNS(l.ID+"-"+name, name)
	if err == nil {
		l.others = append(l.others, n)
	}
	return n, err
}

// NewDevice connects a device to the underlay.
func (l *Lab) NewDevice() (*Device, error) {
	n, err := l.newNS("device")
	if err != nil {
		return nil, err
	}
	l.devices++
	d := &Device{NS: n, IP: fmt.Sprint("10.99.0.", 100+l.devices), uplink: n, lab: l}
	port := fmt.Sprint("d", l.devices)
	return d, errors.Join(
		Veth(l.Under, port, n, "eth0", l.cfg.MTU),
		Enslave(l.Under, port, "br0"),
		n.AddAddr("eth0", d.IP+"/24"),
		n.AddAddr("eth0", fmt.Sprintf("fd99::%d/64", 100+l.devices)))
}

// NewDeviceBehindNAT connects a device to the underlay through a router, with IPv4 only. The router randomises source ports, and lets in
// only what comes from an address and port that the device has sent to.
func (l *Lab) NewDeviceBehindNAT() (*Device, error) {
	d, err := l.NewDevice()
	if err != nil {
		return nil, err
	}
	if d.NS, err = d.LAN("192.168.1.1/24", "192.168.1.2/24"); err != nil {
		return nil, err
	}
	return d, d.uplink.replaceTable("ip", "labnat", `
chain post { type nat hook postrouting priority 100; oifname "eth0" masquerade random; }
chain in { type filter hook input priority 0; iifname "eth0" drop; }
chain through { type filter hook forward priority 0; policy drop; iifname "lan" accept; ct state established,related accept; }`)
}

// LAN makes the device the router of one machine, which it returns. cidrs are pairs of the router's address and the machine's.
func (d *Device) LAN(cidrs ...string) (*NS, error) {
	n, err := d.lab.newNS("lan")
	if err != nil {
		return nil, err
	}
	errs := []error{
		// Until its link-local address has passed duplicate detection, a router cannot solicit neighbours.
		d.Sysctl("net/ipv6/conf/default/accept_dad", "0"),
		Veth(d.NS, "lan", n, "eth0", d.lab.cfg.MTU),
		d.Sysctl("net/ipv4/ip_forward", "1"),
		d.Sysctl("net/ipv6/conf/all/forwarding", "1"),
	}
	for ; len(cidrs) >= 2; cidrs = cidrs[2:] {
		router, _, err := net.ParseCIDR(cidrs[0])
		everything := "::/0"
		if router.To4() != nil {
			everything = "0.0.0.0/0"
		}
		errs = append(errs, err, d.AddAddr("lan", cidrs[0]), n.AddAddr("eth0", cidrs[1]), n.addRoute("eth0", everything, router.String()))
	}
	return n, errors.Join(errs...)
}

// Roam replaces IP by an address that no device has had.
func (d *Device) Roam() error {
	if err := d.uplink.DelAddr("eth0", d.IP+"/24"); err != nil {
		return err
	}
	d.lab.devices++
	d.IP = fmt.Sprint("10.99.0.", 100+d.lab.devices)
	if err := d.uplink.AddAddr("eth0", d.IP+"/24"); err != nil || d.uplink == d.NS {
		return err
	}
	// The kernel removes the old address's mappings in the background. Until then a ping would still pass by the old address.
	return d.uplink.WithLink("eth0", func(h *netlink.Handle, _ netlink.Link) error { return h.ConntrackTableFlush(netlink.ConntrackTable) })
}

// Float moves a secondary IPv4 address of the underlay to the host and announces it, as keepalived does.
func (h *Host) Float(ip string) error {
	for _, other := range h.lab.Hosts {
		_ = other.DelAddr("eth0", ip+"/24") // at most one has it
	}
	if err := h.AddAddr("eth0", ip+"/24"); err != nil {
		return err
	}
	var link *net.Interface
	err := h.Do(func() (err error) {
		link, err = net.InterfaceByName("eth0")
		return err
	})
	if err != nil {
		return err
	}
	tap, err := h.OpenTap("eth0")
	if err != nil {
		return err
	}
	defer tap.Close()
	return tap.Send(GratuitousARP(link.HardwareAddr, net.ParseIP(ip)))
}

// The addresses of the namespace that Lab.Outside returns.
const (
	OutsideIP  = "203.0.113.2"
	OutsideIP6 = "2001:db8::2"
)

// Outside returns a namespace that stands for the internet. Hosts have routes to it, and devices have none. Call it once.
func (l *Lab) Outside() (*NS, error) {
	d, err := l.NewDevice()
	if err != nil {
		return nil, err
	}
	errs := []error{d.AddAddr("eth0", OutsideIP+"/32"), d.AddAddr("eth0", OutsideIP6+"/128")}
	for _, h := range l.Hosts {
		errs = append(errs, h.addRoute("eth0", OutsideIP+"/32", ""), h.addRoute("eth0", OutsideIP6+"/128", ""))
	}
	return d.NS, errors.Join(errs...)
}
