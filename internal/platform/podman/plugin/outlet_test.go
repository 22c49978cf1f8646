package plugin

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/runtime/netavark"
	"weave.example/weave/runtime/netlink"
)

// An outlet is torn down with the subnet that it had. An earlier release recorded none.
func TestRecordedOutlets(t *testing.T) {
	var c outletChange
	c.caller.Outlets.Subnet = netip.MustParsePrefix("10.63.224.0/21")
	const text = `{"old":{"Address":"10.63.224.2","Namespace":"/n","Networks":["a"]},"new":{"Address":"10.9.0.2","Subnet":"10.9.0.0/24","IPv6":true}}`
	if err := json.Unmarshal([]byte(text), &c.all); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]netavark.Outlets{"old": c.caller.Outlets, "new": {Subnet: netip.MustParsePrefix("10.9.0.0/24"), IPv6: true}} {
		if got := c.callerFor(c.all[id]).Outlets; got != want {
			t.Errorf("%s: got %v, want %v", id, got, want)
		}
	}
}

func TestOutletSettings(t *testing.T) {
	var o outlet
	for i, mtu := range []string{"1300", "", "1400"} {
		var net netavark.Network
		net.Name = fmt.Sprint(i)
		net.Options = map[string]string{"mtu": mtu}
		o.Members = append(o.Members, memberOf(net, []netip.Prefix{netip.MustParsePrefix("10.0." + net.Name + ".2/24")}))
	}
	for left, want := range map[string]string{"0": "[10.0.1.2 10.0.2.2] 1400", "1": "[10.0.0.2 10.0.2.2] 1300"} {
		s := o.without(left).settings(nil)
		if got := fmt.Sprint(s.Addresses, s.MTU); got != want {
			t.Errorf("without %s: got %s, want %s", left, got, want)
		}
	}
}

// An address leads to the outlet of the container that has it now, even if the teardown of its last holder never ran.
func TestDetoursFollowAddresses(t *testing.T) {
	detour := func(from, to string) []netlink.Detour {
		return []netlink.Detour{{From: netip.MustParseAddr(from), To: netip.MustParseAddr(to)}}
	}
	all := outlets{"stale": {Detours: detour("10.32.0.1", "10.63.232.2")}, "new": {}}
	if got := fmt.Sprint(all.setDetours("new", detour("10.32.0.1", "10.63.232.3"))); got != "[{10.32.0.1 10.63.232.3}]" {
		t.Errorf("the detours are %s", got)
	}
	delete(all, "new")
	if got := all.setDetours("new", nil); len(got) > 0 || len(all) != 1 {
		t.Errorf("after the teardown there are the detours %v of %v", got, all)
	}
}
