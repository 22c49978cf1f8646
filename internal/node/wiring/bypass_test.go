package wiring

import (
	"fmt"
	"net/netip"
	"testing"

	"weave.example/weave/runtime"
)

func tcpPort(at, target string) runtime.Forwarding {
	return runtime.Forwarding{Proto: "tcp", At: netip.MustParseAddrPort(at), Targets: []netip.AddrPort{netip.MustParseAddrPort(target)}}
}

// The kernel gets no port with a PROXY header, and the relay has it on all of its addresses.
func TestSplitPorts(t *testing.T) {
	forwarded, relayed := splitPorts([]HostPort{
		{Forwarding: tcpPort("0.0.0.0:80", "10.32.0.5:80"), ProxyProtocol: true},
		{Forwarding: tcpPort("0.0.0.0:81", "10.32.0.5:81")},
	})
	want := "[{tcp 0.0.0.0:81 [10.32.0.5:81]}] [{{tcp 0.0.0.0:80 [10.32.0.5:80]} true false} {{tcp 127.0.0.1:81 [10.32.0.5:81]} false false}]"
	if got := fmt.Sprint(forwarded, relayed); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestBypasses(t *testing.T) {
	b := bypasses{
		proxied:   []runtime.Forwarding{tcpPort("0.0.0.0:80", "10.32.0.5:80"), tcpPort("192.168.1.1:81", "10.32.0.5:81")},
		forwarded: []runtime.Forwarding{tcpPort("10.32.0.1:80", "192.0.2.7:80")},
		local:     func(a netip.Addr) bool { return a != netip.MustParseAddr("10.96.0.1") },
	}
	for _, c := range []struct {
		what, to, target string
		want             bool
	}{
		{"the port", "192.168.1.1:80", "10.32.0.5:80", true},
		{"a former target", "192.168.1.1:80", "10.32.0.6:80", true},
		{"a former address", "192.168.2.1:81", "10.32.0.5:81", true},
		{"a client of the relay", "192.168.1.1:80", "192.168.1.1:80", false},
		{"the relay's own connection", "10.32.0.5:80", "10.32.0.5:80", false},
		{"another port", "192.168.1.1:82", "10.32.0.5:80", false},
		{"another IP version", "[fd00::1]:80", "[fd00::7]:80", false},
		{"an engine's port on another address", "192.168.2.1:81", "172.17.0.2:81", false},
		{"an import", "10.32.0.1:80", "192.0.2.7:80", false},
		{"a cluster's address", "10.96.0.1:80", "10.32.0.9:80", false},
	} {
		if got := b.match(netip.MustParseAddrPort(c.to), netip.MustParseAddrPort(c.target)); got != c.want {
			t.Errorf("%s is selected: %v, want %v", c.what, got, c.want)
		}
	}
}
