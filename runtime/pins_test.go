package runtime

import (
	"fmt"
	"net/netip"
	"testing"
	"time"
)

func TestPins(t *testing.T) {
	route := func(to, device string) Route { return Route{Prefix: netip.MustParsePrefix(to), Device: device} }
	trusted := []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	vpn := route("10.0.0.0/8", "tun0")
	private := route("10.1.2.0/24", "eth1")
	now := time.Unix(1e9, 0)
	var pins []Pin
	for _, step := range []struct {
		after  time.Duration
		routes []Route
		used   string // for the private link's subnet
		want   string
	}{
		{0, []Route{vpn, private}, "eth7", "10.1.2.0/24 ; 10.1.0.0/16 tun0; "},
		{0, []Route{vpn, route("192.0.2.0/24", "eth0"), private}, "eth1", "10.1.2.0/24 eth1; 10.1.0.0/16 tun0; "},
		{time.Hour, []Route{vpn, private}, "eth0", "10.1.2.0/24 eth1; 10.1.0.0/16 tun0; "},
		{PinLife - time.Second, []Route{vpn}, "tun0", "10.1.2.0/24 eth1; 10.1.0.0/16 tun0; "},
		{time.Second, []Route{vpn}, "tun0", "10.1.0.0/16 tun0; "},
		{0, []Route{vpn, private, route("10.1.2.0/24", "eth2")}, "eth1", "10.1.2.0/24 ; 10.1.0.0/16 tun0; "},
	} {
		now = now.Add(step.after)
		chosen := func(a netip.Addr) string {
			if private.Prefix.Contains(a) {
				return step.used
			}
			return vpn.Device
		}
		pins = Pins(trusted, step.routes, chosen, pins, now)
		got := ""
		for _, p := range pins {
			got += fmt.Sprintf("%s %s; ", p.To, p.Device)
		}
		if got != step.want {
			t.Errorf("with %v: %q, want %q", step.routes, got, step.want)
		}
	}
}
