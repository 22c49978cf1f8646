package fastdp

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// meterTable returns the table that counts each peer's traffic, which a VXLAN device does not. It exists only while somebody watches:
//
//	table inet weave-meter {
//		set sent4 { type ipv4_addr; flags dynamic }            likewise sent6, received4 and received6
//		chain sent { type filter hook output priority 0; udp dport 6784 add @sent4 { ip daddr counter } }
//		chain received { type filter hook input priority 0; udp dport 6784 add @received4 { ip saddr counter } }
//	}
//
// The guard table comes first, so strangers add no elements.
func meterTable(bridge string) nft.Table {
	return nft.Table{Family: nft.FamilyInet, Name: bridge + "-meter"}
}

const maxMetered = 4096 // addresses in each set

// Meter starts counting each peer's traffic on the kernel path. Counting ends when all callers have called stop.
func (d *Devices) Meter() (stop func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.meters++; d.meters == 1 {
		d.writeMeter()
	}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.meters--; d.meters == 0 {
			d.removeMeter()
		}
	}
}

// writeMeter replaces the table. A failure only leaves the rates of the kernel path at zero.
func (d *Devices) writeMeter() {
	if d.rules.port == 0 {
		return
	}
	b := meterTable(d.bridge).Batch()
	b.DropTable()
	b.AddTable()
	for name, hook := range map[string]uint32{"sent": nft.Output, "received": nft.Input} {
		b.AddBaseChain(name, nft.Hook{Num: hook})
		for _, ip := range nft.IPs {
			b.AddSet(nft.Set{Name: name + ip.Suffix, KeyType: ip.Type, KeyLen: ip.Size, Flags: unix.NFT_SET_EVAL, Size: maxMetered})
			b.Rule(name, ip.UDPPeer(uint16(d.rules.port), hook == nft.Input), nft.CountBy(name+ip.Suffix))
		}
	}
	if err := nft.Commit(d.ns, b); err != nil {
		d.log.Debug("cannot count the kernel path's traffic", "err", err)
	}
}

func (d *Devices) removeMeter() {
	if err := nft.Remove(d.ns, meterTable(d.bridge)); err != nil {
		d.log.Debug("cannot remove the kernel path's counters", "err", err)
	}
}

// Metered returns the traffic with each address of the kernel path since counting began.
func (d *Devices) Metered() map[netip.Addr]runtime.Traffic {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.meters == 0 || d.rules.port == 0 {
		return nil
	}
	conn, err := nft.Open(d.ns)
	if err != nil {
		return nil
	}
	defer conn.Close()
	sent, errSent := conn.AddrCounters(meterTable(d.bridge), "sent")
	received, errReceived := conn.AddrCounters(meterTable(d.bridge), "received")
	if errSent != nil || errReceived != nil { // another program has flushed the rules
		d.writeMeter()
		return nil
	}
	all := map[netip.Addr]runtime.Traffic{}
	for _, counted := range []map[netip.Addr]nft.Counter{sent, received} {
		for a := range counted {
			all[a] = runtime.Traffic{Sent: frameBytes(a, sent[a]), Received: frameBytes(a, received[a])}
		}
	}
	return all
}

// frameBytes returns a counter's bytes without the headers of IP, UDP and VXLAN.
func frameBytes(a netip.Addr, c nft.Counter) uint64 {
	headers := uint64(20 + 8 + 8)
	if a.Is6() {
		headers += 20
	}
	return c.Bytes - min(c.Bytes, headers*c.Packets)
}
