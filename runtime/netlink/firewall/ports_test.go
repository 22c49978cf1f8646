package firewall

import (
	"maps"
	"net/netip"
	"testing"

	"github.com/google/nftables"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// smallSockets gives sockets the buffers that root in a user namespace has with the usual net.core.wmem_max.
func smallSockets(t *testing.T) {
	was := nft.BufferSize
	nft.BufferSize = 212992
	t.Cleanup(func() { nft.BufferSize = was })
}

// forwardings returns n ports of both families, all with one port of their targets.
func forwardings(n int, to uint16) (list []runtime.Forwarding) {
	for i := range n {
		for _, pair := range [][2]string{{"0.0.0.0", "10.2.1.1"}, {"::", "fd00:1::1"}} {
			at, target := netip.MustParseAddr(pair[0]), netip.MustParseAddr(pair[1])
			list = append(list, runtime.Forwarding{
				Proto: "tcp", At: netip.AddrPortFrom(at, uint16(10000+i)), Targets: []netip.AddrPort{netip.AddrPortFrom(target, to)},
			})
		}
	}
	return list
}

// hasPorts checks that the kernel has the chains of these forwardings, and no others.
func hasPorts(t *testing.T, h *Firewall, list []runtime.Forwarding) {
	t.Helper()
	want := map[string]int{}
	for _, c := range runtime.PortChains(list) {
		want[c.Name()] = c.Len() + 1
	}
	conn, err := nft.Open(h.ns)
	must(t, err)
	defer conn.Close()
	got, err := h.listPortChains(conn)
	must(t, err)
	if !maps.Equal(got, want) {
		t.Fatalf("the kernel has %d chains of ports, which are not the %d that are wanted", len(got), len(want))
	}
}

func TestForwardManyPorts(t *testing.T) {
	for _, sockets := range []string{"large", "small"} {
		t.Run(sockets, func(t *testing.T) {
			if sockets == "small" {
				smallSockets(t)
			}
			h := host(t)
			list := forwardings(1000, 80)
			must(t, h.Forward(list)) // before Expose, as after a reboot
			expose(t, h, "10.2.1.10/24", "fd00:1::10/64")
			hasPorts(t, h, list)
			for _, list := range [][]runtime.Forwarding{forwardings(1001, 81), forwardings(1, 81), nil} {
				must(t, h.Forward(list))
				hasPorts(t, h, list)
			}
		})
	}
}

// A port's rules stay while other ports and the host's addresses change, and are restored if another program removes them.
func TestForwardKeepsOtherPorts(t *testing.T) {
	h := host(t)
	expose(t, h, "10.2.1.10/24")
	must(t, h.Forward(forwardings(2, 80)))
	chain := &nftables.Chain{Table: libraryTable(h.table()), Name: runtime.PortChains(forwardings(2, 80))[1].Name()}
	inKernel := func(do func(*nftables.Conn)) {
		conn := library(t, h.ns)
		do(conn)
		must(t, conn.Flush())
	}
	handle := func() (n uint64) {
		inKernel(func(conn *nftables.Conn) {
			rules, err := conn.GetRules(chain.Table, chain)
			must(t, err)
			n = rules[0].Handle
		})
		return n
	}
	before := handle()
	list := append(forwardings(1, 81), forwardings(3, 80)[2:]...)
	must(t, h.Forward(list))
	expose(t, h, "10.2.1.10/24", "10.2.2.10/24")
	hasPorts(t, h, list)
	if handle() != before {
		t.Error("the chain of an unchanged port was written again")
	}
	for _, damage := range []func(*nftables.Conn){
		func(conn *nftables.Conn) { conn.FlushChain(chain) },
		func(conn *nftables.Conn) { conn.FlushSet(&nftables.Set{Table: chain.Table, Name: portsMap.Name}) },
		func(conn *nftables.Conn) { conn.FlushTable(chain.Table) },
		(*nftables.Conn).FlushRuleset,
	} {
		inKernel(damage)
		must(t, h.RepairRules())
		hasPorts(t, h, list)
	}
}

// Guards and virtual addresses, which also grow with the network, fit a small socket.
func TestOtherLargeTables(t *testing.T) {
	smallSockets(t)
	h := host(t)
	var services []runtime.VirtualService
	for i := range 2000 {
		a := netip.AddrFrom4([4]byte{10, 2, byte(i >> 8), byte(i)})
		h.guards["v"+a.String()] = guardOf(runtime.MAC{2, 0, 0, 0, byte(i >> 8), byte(i)}, []netip.Prefix{netip.PrefixFrom(a, 16)})
		services = append(services, runtime.VirtualService{Address: a, Targets: []netip.Addr{a.Next()}})
	}
	must(t, h.writeGuards())
	must(t, SetVirtual(namespace(t), services))
}
