package attach

import "testing"

func TestOwnRoutes(t *testing.T) {
	const (
		head   = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
		weaves = "ethwe\t00000000\t0100200A\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
		subnet = "eth0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n"
		others = "eth0\t00000000\t010011AC\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
	)
	if some, all := ownRoutes(head+others+subnet, "eth0"); some || all {
		t.Error("the routes of weave's eth0 count as the container's own")
	}
	for table, want := range map[string][2]bool{"": {}, head + weaves: {}, head + weaves + subnet: {true, false}, head + others + subnet: {true, true}} {
		if some, all := ownRoutes(table); [2]bool{some, all} != want {
			t.Errorf("%q: %v, %v; want %v", table, some, all, want)
		}
	}
}
