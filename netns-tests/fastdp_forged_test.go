package netnstests

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Users and containers of a member put no frame on the kernel path, in the network weave or a created one, with or without a daemon. As a
// control, all of their frames arrive once the rules are gone:
//
//	forger ── host1 ═══ host2
func TestFastdpForged(t *testing.T) {
	area.In(t, area.Hosts, area.Kernel)
	t.Parallel()
	needs(t, "nft")
	for name, v6 := range map[string]bool{"IPv4": false, "IPv6": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t, lab.Config{Hosts: 2})
			h := l.Hosts
			addr := func(h *lab.Host) string { return map[bool]string{false: h.IP, true: h.IP6}[v6] }
			launch(t, h[0], "--host", addr(h[0]))
			launch(t, h[1], "--host", addr(h[1]), addr(h[0]))
			forger, err := h[0].NewForger()
			must(t, err)
			vnis := []uint32{vni, 0x577007}
			var senders []*lab.Tap // host1's, in each network
			var got [2][]*copies   // in each network, on each host
			for i, at := range h {
				created, err := at.NewContainer()
				must(t, err)
				cidr := fmt.Sprintf("10.2.1.%d/24", i+1)
				plug(t, at.RunDir, "POST", created.Path(), 7, cidr)
				for n, c := range []*lab.Container{container(t, at, cidr), created} {
					s := stationOn(t, c.NS, i+1, 7*n, cidr)
					got[n], senders = append(got[n], countOn(t, c.NS, s.dev, s.mac)), append(senders, s.tap)
				}
			}
			onFast(t, h...)

			// arrived sends in all ways, waits for a container's frame behind them, and reports for each way whether it has arrived.
			round := 0
			arrived := func(n int) (ways, came []string) {
				round++
				text := func(way string) string { return fmt.Sprintf("%02d%-14.14s", round, way) }
				frame := func(way string) []byte {
					return lab.Frame(lab.Broadcast(), net.HardwareAddr{2, 1, 2, 3, 4, 5}, countedType, append([]byte(text(way)), make([]byte, 40)...))
				}
				for range 3 { // the first may wait for a neighbour
					ways, err = forger.Send(h[1], v6, func(way string) []byte { return lab.VXLAN(vnis[n], frame(way)) })
					must(t, err)
					before := got[n][1].of(text("control"))
					eventually(t, soon, func() error {
						if must(t, senders[n].Send(frame("control"))); got[n][1].of(text("control")) == before {
							return errors.New("the frame of a container did not come")
						}
						return nil
					})
				}
				return ways, slices.DeleteFunc(slices.Clone(ways), func(way string) bool { return got[n][0].of(text(way))+got[n][1].of(text(way)) == 0 })
			}
			none := func(when string) {
				for n := range vnis {
					if _, came := arrived(n); len(came) > 0 {
						t.Errorf("%s: frames came into network %d from %q", when, 7*n, came)
					}
				}
			}
			none("with a daemon")
			run(t, h[0], "stop")
			none("without a daemon")

			good(t, h[0].Run(t.Context(), nil, "", "nft", "delete table inet weave-fastdp"))
			for n := range vnis {
				eventually(t, soon, func() error {
					if ways, came := arrived(n); !slices.Equal(ways, came) {
						return fmt.Errorf("without rules, frames came into network %d only from %q", 7*n, came)
					}
					return nil
				})
			}
		})
	}
}

// A member still carries the kernel path between two other machines whose router it is:
//
//	host2 ═══ host1 ═══ machine
func TestFastdpPassesRouter(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	router, member := l.Hosts[0], l.Hosts[1]
	onFast(t, l.Hosts...)
	machine, err := router.NewContainer()
	must(t, err, lab.Veth(router.NS, "eth1", machine.NS, "eth0", 1500), router.AddAddr("eth1", "10.98.0.1/24"), machine.AddAddr("eth0", "10.98.0.2/24"),
		router.Sysctl("net/ipv4/ip_forward", "1"))
	good(t, machine.Run(t.Context(), nil, "", "ip", "route", "add", "default", "via", "10.98.0.1"))
	good(t, member.Run(t.Context(), nil, "", "ip", "route", "add", "10.98.0.0/24", "via", router.IP))
	seen, err := member.Sniff("eth0", "routed VXLAN")
	must(t, err)
	defer seen.Stop()
	eventually(t, soon, func() error {
		if vxlan(t, machine.NS, member.IP, []byte("routed VXLAN")); seen.Seen().Marked == 0 {
			return errors.New("the router drops it")
		}
		return nil
	})
}

// The daemon reaches a peer by UDP although NAT has given that peer the number of the kernel path's port.
func TestFastdpPortOfPeer(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := newLab(t, lab.Config{Hosts: 2})
	must(t, l.Hosts[1].NAT(vxlanPort))
	launch(t, l.Hosts[0], "--host", l.Hosts[0].IP)
	launch(t, l.Hosts[1], l.Hosts[0].IP)
	shows(t, l.Hosts[0], settle, "established", fmt.Sprintf("direct %s:%d", l.Hosts[1].IP, vxlanPort))
}
