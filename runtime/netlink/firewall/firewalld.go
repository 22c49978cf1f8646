package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/godbus/dbus/v5"
	vnl "github.com/vishvananda/netlink"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// Since version 2.2, firewalld owns its table and takes changes only by D-Bus; see firewalld.dbus(5). It applies its default zone to an
// interface without one, but forwards only between those that it was told of. weave therefore adds the bridge to that zone. Unlike the
// zone trusted, this opens no port of the host to containers. The binding is not permanent, and is made again after each reload.

var firewalldTable = nft.Table{Family: nft.FamilyInet, Name: "firewalld"}

const (
	firewalldName    = "org.fedoraproject.FirewallD1"
	firewalldPath    = "/org/fedoraproject/FirewallD1"
	firewalldTimeout = 10 * time.Second
	trustedZone      = "trusted"

	// wayBackMetric ranks a route of addWayBack behind that of an exposed address.
	wayBackMetric = 4096
)

// askFirewalld calls a method of the object at a path below firewalld's. It returns the result, which is a zone's name.
func askFirewalld(ctx context.Context, path, method string, args ...any) (zone string, err error) {
	ctx, cancel := context.WithTimeout(ctx, firewalldTimeout)
	defer cancel()
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err == nil {
		defer bus.Close()
		object := bus.Object(firewalldName, dbus.ObjectPath(firewalldPath+path))
		err = object.CallWithContext(ctx, firewalldName+"."+method, dbus.FlagNoAutoStart, args...).Store(&zone)
	}
	if err != nil {
		return "", fmt.Errorf("weave cannot ask firewalld by D-Bus: %w", err)
	}
	return zone, nil
}

// joinZone adds the bridge to firewalld's default zone, unless it has one. It returns the bridge's zone.
func (fw *Firewall) joinZone(ctx context.Context) (string, error) {
	zone, err := askFirewalld(ctx, "", "zone.getZoneOfInterface", fw.bridge)
	if err != nil || zone != "" {
		return zone, err
	}
	if zone, err = askFirewalld(ctx, "", "zone.addInterface", "", fw.bridge); err == nil {
		fw.log.Info("added the bridge to firewalld's default zone", "zone", zone)
	}
	return zone, err
}

// leaveZone undoes joinZone. A zone that the administrator has chosen permanently stays.
func (fw *Firewall) leaveZone(ctx context.Context) error {
	chosen, err := askFirewalld(ctx, "/config", "config.getZoneOfInterface", fw.bridge)
	if err != nil || chosen != "" {
		return err
	}
	zone, err := askFirewalld(ctx, "", "zone.getZoneOfInterface", fw.bridge)
	if zone != "" {
		_, err = askFirewalld(ctx, "", "zone.removeInterface", zone, fw.bridge)
	}
	return err
}

// addWayBack routes the containers' IPv6 subnet to the bridge. firewalld drops an IPv6 packet that has no route back, even a bridged one.
func (fw *Firewall) addWayBack(subnet netip.Prefix) error {
	link, err := fw.ns.LinkByName(fw.bridge)
	if err == nil {
		err = fw.ns.RouteReplace(&vnl.Route{LinkIndex: link.Attrs().Index, Dst: netns.IPNet(subnet), Priority: wayBackMetric})
	}
	if err != nil {
		return fmt.Errorf("weave cannot add a route to %s: %w", subnet, err)
	}
	return nil
}

// firewalldAdvice says how to let firewalld forward all packets of the bridge.
func (fw *Firewall) firewalldAdvice() string {
	return fmt.Sprintf("firewalld forwards the packets of the interface %[1]s at most within its zone. To accept all, also for this host's ports: "+
		"firewall-cmd --permanent --zone=%[2]s --change-interface=%[1]s; firewall-cmd --reload", fw.bridge, trustedZone)
}
