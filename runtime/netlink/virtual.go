package netlink

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// What a container sends to virtual addresses is led by a table of its namespace:
//
//	table ip weave-virtual {
//		chain output {
//			type nat hook output priority dstnat; policy accept;
//			ip daddr 10.0.1.2 numgen random mod 2 0 dnat to 10.0.1.5
//			ip daddr 10.0.1.2                       dnat to 10.0.1.6
//		}
//	}
//
// It decides about new connections only: others go on as they began.
const virtualTable = "weave-virtual"

// LeadVirtual has a namespace reach these services, and no others.
func (h *Host) LeadVirtual(t runtime.Target, services []runtime.VirtualService) error {
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.close()
	conn, err := s.nftConn()
	if err != nil {
		return err
	}
	defer conn.Close()
	b := &batch{table: virtualTable, family: unix.NFPROTO_IPV4}
	b.newTable()
	b.newBaseOfType("output", nftables.ChainTypeNAT, unix.NF_INET_LOCAL_OUT, int32(*nftables.ChainPriorityNATDest))
	b.flushRules("output")
	for _, v := range services {
		for i, to := range v.Targets {
			b.ruleOf("output", "", leadOne(v.Address, to, len(v.Targets)-i))
			b.mayCut()
		}
	}
	if err := b.send(conn); err != nil {
		return fmt.Errorf("lead virtual addresses: %w", err)
	}
	if err := s.run(func() error {
		_, err := vnl.ConntrackDeleteFilters(vnl.ConntrackTable, unix.AF_INET, misled(services))
		return errors.Join(err, s.letGo(services))
	}); err != nil {
		h.log.Debug("connections that began before their service was known will fail", "target", t.Text, "err", err)
	}
	return nil
}

// letGo sends packets away that wait for the hardware address of a virtual address, which nobody has. TCP repeats none that still waits, and gives
// up when nobody answers; what it repeats now is led.
func (s *space) letGo(services []runtime.VirtualService) error {
	list, err := s.NeighList(0, vnl.FAMILY_V4)
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range list {
		at, _ := netip.AddrFromSlice(n.IP)
		if n.State&vnl.NUD_INCOMPLETE == 0 || !slices.ContainsFunc(services, func(v runtime.VirtualService) bool { return v.Address == at.Unmap() && len(v.Targets) > 0 }) {
			continue
		}
		link, err := s.LinkByIndex(n.LinkIndex)
		if err == nil {
			n.HardwareAddr, n.State = link.Attrs().HardwareAddr, vnl.NUD_STALE // its own: the bridge sends it nowhere
			err = s.NeighSet(&n)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// misled are the connections that the rules would lead elsewhere, and which lose nothing by it: those to an address where nobody is, which began
// before there was a rule, and datagrams to a target that is none any more. The kernel decides again about their next packet.
type misled []runtime.VirtualService

// MatchConntrackFlow implements vnl.CustomConntrackFilter.
func (m misled) MatchConntrackFlow(flow *vnl.ConntrackFlow) bool {
	to, _ := netip.AddrFromSlice(flow.Forward.DstIP)
	who, _ := netip.AddrFromSlice(flow.Reverse.SrcIP)
	to, who = to.Unmap(), who.Unmap()
	for _, v := range m {
		if v.Address == to {
			return who == to || flow.Forward.Protocol == unix.IPPROTO_UDP && !slices.Contains(v.Targets, who)
		}
	}
	return false
}

// leadOne leads one of so many new connections, by chance.
func leadOne(from, to netip.Addr, oneIn int) []expr.Any {
	rule := within(ipDest, netip.PrefixFrom(from, from.BitLen()))
	if oneIn > 1 {
		rule = append(
			rule, &expr.Numgen{Register: unix.NFT_REG_1, Modulus: uint32(oneIn), Type: unix.NFT_NG_RANDOM},
			&expr.Cmp{Op: expr.CmpOpEq, Register: unix.NFT_REG_1, Data: binaryutil.NativeEndian.PutUint32(0)},
		)
	}
	return append(rule, &expr.Immediate{Register: unix.NFT_REG_1, Data: to.AsSlice()},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: unix.NFT_REG_1})
}

// WithinTarget calls f on a thread that is in a target's network namespace: sockets that it makes are in there.
func (h *Host) WithinTarget(t runtime.Target, f func() error) error {
	s, err := h.enter(t)
	if err != nil {
		return err
	}
	defer s.close()
	return s.run(f)
}
