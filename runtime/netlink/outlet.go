package netlink

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// KeepApart has the containers on a bridge reach the host, what is behind it, and published ports, but not each other: neither within the
// bridge nor by way of the host. path is a container's network namespace, inner its interface there, bridge that of this process's namespace
// with its other end. The rule is in a table of the bridge's name.
func KeepApart(path, inner, bridge string) error {
	host, err := vnl.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer host.Close()
	s, err := netns.Open(path)
	if err != nil {
		return err
	}
	defer s.Close()
	link, err := s.LinkByName(inner)
	if err != nil {
		return fmt.Errorf("find %s in the container: %w", inner, err)
	}
	port, err := host.LinkByIndex(link.Attrs().ParentIndex)
	if err != nil {
		return fmt.Errorf("find the other end of %s: %w", inner, err)
	}
	if err := host.LinkSetIsolated(port, true); err != nil {
		return fmt.Errorf("isolate %s: %w", port.Attrs().Name, err)
	}
	return firewall.SetApart(bridge, true)
}

// ForgetApart removes the rule of KeepApart once the bridge is gone.
func ForgetApart(bridge string) error {
	if _, err := os.Stat("/sys/class/net/" + bridge); err == nil {
		return nil
	}
	return firewall.SetApart(bridge, false)
}

// RemoveLink removes an interface from a network namespace. That either is not there is no error.
func RemoveLink(path, name string) error {
	s, err := netns.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.Close()
	return s.DeleteLink(name)
}
