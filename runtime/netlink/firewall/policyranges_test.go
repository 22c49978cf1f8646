package firewall

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// flood sends datagrams to port 80 of 10.2.1.255 through a port of the bridge, until the test ends.
func flood(t *testing.T, h *Firewall) {
	t.Helper()
	bridge, err := h.ns.LinkByName(h.bridge)
	must(t, err)
	must(t, h.ns.LinkAdd(&vnl.Veth{Name: "vethwe1", MasterIndex: bridge.Attrs().Index, PeerName: "far"}))
	links, err := h.ns.LinkList()
	must(t, err)
	for _, l := range links {
		must(t, h.ns.LinkSetUp(l))
	}
	must(t, h.ns.AddrAdd(bridge, &vnl.Addr{IPNet: &net.IPNet{IP: net.IP{10, 2, 1, 1}, Mask: net.CIDRMask(24, 32)}}))
	var c net.Conn
	must(t, h.ns.Do(func() (err error) {
		c, err = net.Dial("udp4", "10.2.1.255:80")
		return err
	}))
	t.Cleanup(wait.Alongside(t.Context(), func(ctx context.Context) {
		defer c.Close()
		for ctx.Err() == nil {
			_, _ = c.Write(nil) // the counters show whether any was sent
		}
	}))
}

// denyingFlood returns a policy whose last rule denies the flood, behind a map of ports and a set of subnets. Both differ for each version.
func denyingFlood(version int) *runtime.Policy {
	p := crowd(40)
	to := runtime.Side{Text: fmt.Sprint("nets ", version)}
	for i := range fewNets {
		to.Nets = append(to.Nets, netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(2 * i), 0, 0}), 16))
	}
	p.Rules = append(p.Rules, runtime.PolicyRule{
		Text: "deny", From: len(p.Sides), To: len(p.Sides) + 1, Protos: []uint8{unix.IPPROTO_UDP}, Ports: []runtime.PortRange{{First: 80, Last: 80}},
	})
	p.Allow, p.Sides, p.Members = true, append(p.Sides, runtime.Side{Any: true}, to), append(p.Members, nil, nil)
	return p
}

// No packet gets past its rule while the table is written. One that reached the default would also be remembered as an allowed flow.
func TestPolicyHoldsWhileWritten(t *testing.T) {
	for name, before := range map[string]func(*Firewall) error{
		"as a change":  func(*Firewall) error { return nil },
		"as the first": func(h *Firewall) error { return h.SetPolicy(nil) },
		"after a restart": func(h *Firewall) error {
			h.policy.written, h.policy.sides = nil, sideNumbers{}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := host(t)
			flood(t, h)
			for version := range 20 {
				must(t, before(h))
				must(t, h.SetPolicy(denyingFlood(version)))
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				var counts map[string]runtime.PolicyCount
				judged := wait.Until(ctx, time.Millisecond, func() bool {
					counts, _ = h.PolicyCounts() // a failure shows as no packets
					return counts["deny"].Packets+counts[countDefault].Packets > 0
				})
				if cancel(); !judged || counts[countDefault].Packets > 0 {
					t.Fatalf("version %d: %d packets were denied, and %d reached the default", version, counts["deny"].Packets, counts[countDefault].Packets)
				}
			}
		})
	}
}

// Rules that the kernel refuses leave no sets behind, which would pile up with each retry. A foreign table is still replaced.
func TestRefusedPolicyLeavesNoSets(t *testing.T) {
	h := host(t)
	foreign := h.policy.table().Batch()
	foreign.AddTable()
	foreign.AddSet(nft.Set{Name: "flows4", KeyType: nft.TypePort, KeyLen: 2})
	must(t, h.commit(foreign))
	seen, err := nft.Inspect(h.ns, h.policy.table())
	must(t, err)
	h.policy.policy = denyingFlood(0)
	if h.policy.writeSupported(seen, false) == nil {
		t.Fatal("the kernel accepts the rules with a foreign set")
	}
	if seen, err = nft.Inspect(h.ns, h.policy.table()); err != nil || len(seen.Sets) != 1 {
		t.Errorf("the table has the sets %v, %v; want only flows4", seen.Sets, err)
	}
	must(t, h.SetPolicy(denyingFlood(0)))
	if ok, err := h.policy.intact(); err != nil || !ok || h.policy.plain {
		t.Errorf("after the replacement, intact: %t, %v; linear rules: %t", ok, err, h.policy.plain)
	}
}
