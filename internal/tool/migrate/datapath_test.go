//go:build vm

package migrate

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"

	"weave.example/weave/internal/testing/area"
)

func TestTunnelAndDatapath(t *testing.T) {
	area.In(t, area.Kernel)
	k := newKernelTest(t)
	state := func(from, to, spi, reqid uint32) {
		k.run(fmt.Sprintf("ip xfrm state add src 192.0.2.%d dst 192.0.2.%d proto esp spi %#x reqid %d replay-window 256 flag esn aead rfc4106(gcm(aes)) 0x%s 128",
			from, to, spi, reqid, strings.Repeat("ab", 36)), "")
	}
	const policy = "ip xfrm policy add src 192.0.2.1 dst 192.0.2.2 proto udp dir out "
	state(1, 2, 0x1000, 0x77000001)
	state(2, 1, 0x1001, 0)
	k.run(policy+"tmpl proto esp reqid 0x77000001", "")
	k.run("ip link add other type vxlan id 1 dstport 4789", "")
	links := k.run("ip link", "")

	const create = 1
	k.must(ovsCall("ovs_datapath", create, 0, nl.NewRtAttr(ovsDatapathName, nl.ZeroTerminated(ovsDevice)), nl.NewRtAttr(2, nl.Uint32Attr(0))))
	index, err := ovsIndex()
	k.must(err)
	addVXLAN := func() {
		const kind, device, options, upcall, vxlan, udpPort = 2, 3, 4, 5, 4, 1
		k.must(ovsCall("ovs_vport", create, index, nl.NewRtAttr(kind, nl.Uint32Attr(vxlan)), nl.NewRtAttr(device, nl.ZeroTerminated("vxlan-6784")),
			nl.NewRtAttr(upcall, nl.Uint32Attr(0)), nl.NewRtAttr(options, nl.NewRtAttr(udpPort, nl.Uint16Attr(6784)).Serialize())))
	}
	bind := func() error {
		c, err := net.ListenPacket("udp4", ":6784")
		if err == nil {
			c.Close()
		}
		return err
	}
	describe := func() string { return k.run("ip -batch -", "link\nxfrm state\nxfrm policy\n") + k.save("legacy") }
	k.restore("legacy", rulesOfIPsec, " -")
	want := describe()

	addVXLAN()
	state(2, 1, 0xa0000001, 0)
	state(1, 2, 0xa0000002, 0)
	k.run(policy+"mark 0x20000 mask 0x20000 tmpl src 192.0.2.1 dst 192.0.2.2 proto esp spi 0xa0000002", "")
	k.restore("legacy", rulesOfIPsec, " -i")
	if bind() == nil {
		t.Fatal("the VXLAN device does not hold its port")
	}
	handle, err := vnl.NewHandle()
	k.must(err)
	defer handle.Close()
	changes, states := make(chan vnl.LinkUpdate, 100), make(chan int, 1)
	k.must(vnl.LinkSubscribe(changes, t.Context().Done()))
	go func() {
		defer close(states)
		for c := range changes {
			if c.Attrs().Name == "vxlan-6784" && c.Attrs().Flags&net.FlagUp == 0 {
				all, _ := handle.XfrmStateList(vnl.FAMILY_V4)
				states <- len(all)
				return
			}
		}
	}()
	for range 2 {
		start := time.Now()
		k.must(freeTunnel())
		k.must(bind())
		t.Log("freeTunnel took", time.Since(start))
		k.same(want, describe())
	}
	if n := <-states; n != 2 {
		t.Errorf("%d states when the port closed, want only the two of others", n)
	}
	addVXLAN() // as Weave Net does when it starts again
	for range 2 {
		k.must(removeDatapath())
		k.same(links, k.run("ip link", ""))
	}
	k.must(removeRules(6783))
}
