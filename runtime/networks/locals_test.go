package networks

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

func localsOf(subnets ...string) (list []Local) {
	for _, s := range subnets {
		list = append(list, Local{netip.MustParsePrefix(s), "a route through eth0"})
	}
	return list
}

// A chosen subnet avoids the local subnets of other hosts, and an explicit one causes a warning for as long as the overlap lasts.
func TestLocalSubnets(t *testing.T) {
	w := newWorld(t, 3, 1)
	w.step(1, Locals{localsOf("10.0.0.0/8", "10.48.0.0/13", "10.56.0.0/14", "fd00:1::/48")})
	w.step(2, Locals{localsOf("10.60.0.0/15", "10.62.0.0/16", "10.63.0.0/17", "10.63.128.0/18", "10.63.192.0/19", "10.63.224.0/20", "10.63.240.9/32")})
	w.pass(time.Second)
	if r := w.step(0, Create{Network: Network{Name: "wide"}}); !strings.Contains(r.Fault, "name one with --subnet") {
		t.Errorf("without a free /20: %+v", r)
	}
	small := Create{Network: Network{Name: "small", Subnet: netip.MustParsePrefix("0.0.0.0/21")}}
	if r := w.step(0, small); r.Network.Subnet.String() != "10.63.248.0/21" {
		t.Errorf("the only free /21: %+v", r)
	}
	n := w.step(0, Create{Network: Network{Name: "six", Subnet: netip.MustParsePrefix("172.20.0.0/24"), Subnet6: netip.MustParsePrefix("fd00:1:0:2::/64")}}).Network
	w.pass(time.Second)
	if r := w.step(1, small); !r.Joined {
		t.Errorf("the same request on another host: %+v", r)
	}
	const want = `the subnet fd00:1:0:2::/64 of the network "six" overlaps fd00:1::/48, which host1 uses for a route through eth0. `
	for i, h := range w.hosts {
		if got := h.view.Collision(&n); !strings.HasPrefix(got, want) || len(h.view.Networks) != 2 || len(h.view.Networks[1].Use) > 0 {
			t.Errorf("host%d: %q, %+v", i, got, h.view.Networks)
		}
	}
	w.step(1, Locals{})
	w.hosts[2].part = 1
	w.meet()
	w.pass(linger + time.Second)
	if v := w.hosts[0].view; v.Collision(&n) != "" || len(v.Hosts) > 0 {
		t.Errorf("left: %+v", v.Hosts)
	}
}

func TestReduce(t *testing.T) {
	got := Reduce(append(localsOf("192.168.1.7/32", "10.50.0.0/16", "192.168.1.9/24", "10.0.0.0/8", "10.0.0.0/8", "10.50.1.0/24"), Local{}))
	if want := localsOf("10.0.0.0/8", "10.50.0.0/16", "192.168.1.0/24"); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	many := localsOf("192.168.1.7/32")
	for i := range 1000 {
		many = append(many, Local{netip.PrefixFrom(netip.AddrFrom4([4]byte{11, byte(i >> 8), byte(i), 0}), 24), strings.Repeat("é\n", maxUser)})
	}
	got = Reduce(many)
	if read, ok := readLocals(writeLocals(got)); len(got) != maxLocals || got[maxLocals-1] != many[0] || !ok || !slices.Equal(read, got) {
		t.Errorf("of many remain %d, the last %v; readable: %v", len(got), got[len(got)-1], ok)
	}
}

// The entry has the form of one container in a network that does not exist.
func TestGoldenLocals(t *testing.T) {
	e := entry{Key: localsKey, Version: 1, Value: &item{containers: 1, locals: []Local{{netip.MustParsePrefix("10.0.0.0/8"), "x"}}}}
	want := "0801" + "1a40" + strings.Repeat("30", 64) + "2801" + "320f" + "0a0a31302e302e302e302f38" + "120178"
	data := writeEntry(e)
	if got, err := readEntry(data); hex.EncodeToString(data) != want || err != nil || !got.Value.equal(e.Value) {
		t.Errorf("%x is read as %+v, %v", data, got, err)
	}
	if _, err := readEntry([]byte(strings.Replace(string(data), "0/8", "0/x", 1))); err == nil {
		t.Error("an invalid subnet is accepted")
	}
}

// BenchmarkLocals measures the choice of a subnet and the warning about a network, among 300 hosts with 20 local subnets each.
func BenchmarkLocals(b *testing.B) {
	var v View
	for i := range 300 {
		h := HostLocals{Name: peer.Name{2, byte(i >> 8), byte(i)}}
		for j := range 20 {
			h.Locals = append(h.Locals, localsOf(fmt.Sprintf("10.%d.%d.0/24", 100+j+20*(i>>8), i&255))...)
		}
		v.Hosts = append(v.Hosts, h)
	}
	for b.Loop() {
		if v.Collision(&Network{Subnet: v.FreeSubnet(0, PoolBits, nil)}) != "" {
			b.Fatal("a free subnet collides")
		}
	}
}
