package wiring

import (
	"fmt"
	"testing"

	"weave.example/weave/runtime"
)

// The kernel cannot forward loopback addresses, so they are relayed, for clients of either family. So is a port that asks for it.
func TestSplitLoopback(t *testing.T) {
	port := func(at, target string) HostPort { return HostPort{Forwarding: tcpPort(at, target)} }
	forwarded, relayed := splitPorts([]HostPort{
		port("0.0.0.0:8080", "10.32.0.5:80"),
		port("[::]:8080", "[fd00::5]:80"),
		port("192.168.1.1:8081", "10.32.0.5:80"),
		port("127.0.0.1:8082", "10.32.0.5:80"),
		port("10.32.0.1:5432", "127.0.0.1:5432"),
		{Forwarding: tcpPort("[::]:8083", "[fd00::5]:80"), Relayed: true},
	})
	want := "[{tcp 0.0.0.0:8080 [10.32.0.5:80]} {tcp [::]:8080 [[fd00::5]:80]} {tcp 192.168.1.1:8081 [10.32.0.5:80]}]"
	if got := fmt.Sprint(forwarded); got != want {
		t.Errorf("the kernel forwards %s, want %s", got, want)
	}
	var carried []runtime.Forwarding
	for _, p := range relayed {
		carried = append(carried, p.Forwarding)
	}
	want = "[{tcp 127.0.0.1:8080 [10.32.0.5:80 [fd00::5]:80]} {tcp [::1]:8080 [10.32.0.5:80 [fd00::5]:80]}" +
		" {tcp 127.0.0.1:8082 [10.32.0.5:80]} {tcp 10.32.0.1:5432 [127.0.0.1:5432]} {tcp [::]:8083 [[fd00::5]:80]}]"
	if got := fmt.Sprint(carried); got != want {
		t.Errorf("carried are %s, want %s", got, want)
	}
}
