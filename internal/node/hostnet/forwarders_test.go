package hostnet

import (
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/runtime"
)

// The kernel cannot forward loopback addresses, so they are relayed. So is the wildcard of IPv6, but not an address that the user names.
func TestSplitLoopback(t *testing.T) {
	at := netip.MustParseAddrPort
	four := []netip.AddrPort{at("10.32.0.5:80")}
	six := []netip.AddrPort{at("[fd00::5]:80")}
	forwarded, relayed := splitLoopback([]runtime.Forwarding{
		{Proto: "tcp", At: at("0.0.0.0:8080"), Targets: four},
		{Proto: "tcp", At: at("[::]:8080"), Targets: six},
		{Proto: "tcp", At: at("192.168.1.1:8081"), Targets: four},
		{Proto: "tcp", At: at("[2001:db8::1]:8081"), Targets: six},
		{Proto: "tcp", At: at("127.0.0.1:8082"), Targets: four},
		{Proto: "tcp", At: at("10.32.0.1:5432"), Targets: []netip.AddrPort{at("127.0.0.1:5432")}},
	})
	want := "[{tcp 0.0.0.0:8080 [10.32.0.5:80]} {tcp 192.168.1.1:8081 [10.32.0.5:80]} {tcp [2001:db8::1]:8081 [[fd00::5]:80]}]"
	if got := fmt.Sprint(forwarded); got != want {
		t.Errorf("the kernel forwards %s, want %s", got, want)
	}
	want = "[{tcp 127.0.0.1:8080 [10.32.0.5:80 [fd00::5]:80]} {tcp [::]:8080 [[fd00::5]:80]}" +
		" {tcp 127.0.0.1:8082 [10.32.0.5:80]} {tcp 10.32.0.1:5432 [127.0.0.1:5432]}]"
	if got := fmt.Sprint(relayed); got != want {
		t.Errorf("carried are %s, want %s", got, want)
	}
}
