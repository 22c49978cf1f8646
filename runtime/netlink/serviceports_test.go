package netlink

import (
	"errors"
	"maps"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// smallSockets gives sockets the buffers that root in a user namespace has with the usual net.core.wmem_max.
func smallSockets(t *testing.T) {
	was := batchBuffer
	batchBuffer = 212992
	t.Cleanup(func() { batchBuffer = was })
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
func hasPorts(t *testing.T, h *Host, list []runtime.Forwarding) {
	t.Helper()
	want := map[string]int{}
	for _, c := range runtime.PortChains(list) {
		want[c.Name()] = c.Len() + 1
	}
	got, err := h.listPortChains()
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
			expose(t, h, nil, "10.2.1.10/24", "fd00:1::10/64")
			hasPorts(t, h, list)
			for _, list := range [][]runtime.Forwarding{forwardings(1001, 81), forwardings(1, 81), nil} {
				must(t, h.Forward(list))
				hasPorts(t, h, list)
			}
		})
	}
}

// The rules of a port stay while other ports and the host's addresses change, and come back when somebody removes them.
func TestForwardKeepsOtherPorts(t *testing.T) {
	h := host(t)
	expose(t, h, nil, "10.2.1.10/24")
	must(t, h.Forward(forwardings(2, 80)))
	chain := &nftables.Chain{Table: h.table(), Name: runtime.PortChains(forwardings(2, 80))[1].Name()}
	inKernel := func(do func(*nftables.Conn)) {
		conn, err := h.netfilter()
		must(t, err)
		do(conn)
		must(t, errors.Join(conn.Flush(), conn.CloseLasting()))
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
	expose(t, h, nil, "10.2.1.10/24", "10.2.2.10/24")
	hasPorts(t, h, list)
	if handle() != before {
		t.Error("the chain of an unchanged port was written again")
	}
	for _, damage := range []func(*nftables.Conn){
		func(conn *nftables.Conn) { conn.FlushChain(chain) },
		func(conn *nftables.Conn) { conn.FlushSet(&nftables.Set{Table: chain.Table, Name: portsMap.name}) },
		func(conn *nftables.Conn) { conn.FlushTable(chain.Table) },
		(*nftables.Conn).FlushRuleset,
	} {
		inKernel(damage)
		must(t, h.keepRules())
		hasPorts(t, h, list)
	}
}

// Guards and virtual addresses, which also grow with the network, fit a small socket.
func TestOtherLargeTables(t *testing.T) {
	smallSockets(t)
	h := host(t)
	h.guards = map[string]guard{}
	var services []runtime.VirtualService
	for i := range 2000 {
		a := netip.AddrFrom4([4]byte{10, 2, byte(i >> 8), byte(i)})
		h.guards["v"+a.String()] = guardOf(runtime.MAC{2, 0, 0, 0, byte(i >> 8), byte(i)}, []netip.Prefix{netip.PrefixFrom(a, 16)})
		services = append(services, runtime.VirtualService{Address: a, Targets: []netip.Addr{a.Next()}})
	}
	must(t, h.writeGuards())
	must(t, h.LeadVirtual(resolved(t, h, newNamespace(t)), services))
}

// Elements of any size are spread over messages, and a batch that must not be cut names the limit that it exceeds.
func TestBatchLimits(t *testing.T) {
	smallSockets(t)
	h := host(t)
	table := func(n int) *batch {
		b := &batch{table: "large"}
		b.newTable()
		chain := strings.Repeat("c", 60)
		b.newChain(chain)
		b.newSet(setSpec{name: "marks", keyType: nftTypeMark, keyLen: 4, flags: unix.NFT_SET_MAP})
		var list []element
		for i := range n {
			list = append(list, element{key: native32(uint32(i)), call: chain})
		}
		b.elements(unix.NFT_MSG_NEWSETELEM, "marks", list)
		return b
	}
	must(t, h.commit(table(1000)))
	if chains, err := h.listChains("large"); err != nil || len(chains) != 1 || chains[0].uses != 1000 {
		t.Errorf("1000 elements name a chain, but the kernel has %v, %v", chains, err)
	}
	if err := h.commit(table(5000)); !errors.Is(err, unix.EMSGSIZE) || !strings.Contains(err.Error(), "net.core.wmem_max") {
		t.Errorf("a batch that is too large: %v", err)
	}
}
