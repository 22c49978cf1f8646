package netlink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// statusDNAT is a connection's whose destination was changed: IPS_DST_NAT (include/uapi/linux/netfilter/nf_conntrack_common.h).
const statusDNAT = 1 << 5

// KeepApart has the containers on a bridge reach the host, what is behind it, and published ports, but not each other: neither within the
// bridge nor by way of the host. netns is a container's network namespace, inner its interface there, bridge that of this process's namespace
// with its other end. The rule is in a table of the bridge's name.
func KeepApart(netns, inner, bridge string) error {
	host, err := vnl.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer host.Close()
	s, err := openSpace(netns)
	if err != nil {
		return err
	}
	defer s.close()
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
	return changeApart(bridge, func(conn *nftables.Conn, table *nftables.Table) {
		chain := conn.AddChain(&nftables.Chain{
			Name: "forward", Table: table, Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter,
		})
		conn.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: unix.NFT_REG_1}, equal(ifname(bridge)),
			&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: unix.NFT_REG_1}, equal(ifname(bridge)),
			&expr.Ct{Key: expr.CtKeySTATUS, Register: unix.NFT_REG_1},
			&expr.Bitwise{
				SourceRegister: unix.NFT_REG_1, DestRegister: unix.NFT_REG_1, Len: 4,
				Mask: binary.NativeEndian.AppendUint32(nil, statusDNAT), Xor: make([]byte, 4),
			},
			equal(make([]byte, 4)), &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictDrop},
		}})
	})
}

// ForgetApart removes the rule of KeepApart once the bridge is gone.
func ForgetApart(bridge string) error {
	if _, err := os.Stat("/sys/class/net/" + bridge); err == nil {
		return nil
	}
	return changeApart(bridge, nil)
}

// changeApart writes the bridge's table anew; without fill it is gone.
func changeApart(bridge string, fill func(*nftables.Conn, *nftables.Table)) error {
	conn, err := libraryConn(0)
	if err != nil {
		return err
	}
	defer func() { _ = conn.CloseLasting() }()
	table := &nftables.Table{Name: bridge, Family: nftables.TableFamilyINet}
	conn.AddTable(table) // so that it can be removed
	conn.DelTable(table)
	if fill != nil {
		fill(conn, conn.AddTable(table))
	}
	if err := conn.Flush(); err != nil {
		return fmt.Errorf("keep the containers of %s apart: %w", bridge, err)
	}
	return nil
}

// RemoveLink removes an interface from a network namespace. That either is not there is no error.
func RemoveLink(netns, name string) error {
	s, err := openSpace(netns)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.close()
	link, err := s.LinkByName(name)
	if gone(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return s.LinkDel(link)
}
