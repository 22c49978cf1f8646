package names

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
)

// A daemon that serves names on all addresses forwards to none of them, nor to the containers' service address.
func TestNamesAreNotAskedOfOurselves(t *testing.T) {
	l := &Server{ServerConfig: ServerConfig{
		Name: peer.Name{2, 5: 1}, Cfg: config.NameConfig{Domain: "weave.local", Listen: netip.MustParseAddrPort("0.0.0.0:0")},
		Own: runtime.ServiceAddress(), Log: slog.New(slog.DiscardHandler),
	}}
	if err := l.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := l.streams[0].Addr().(*net.TCPAddr).AddrPort().Port()
	at := func(a string, port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.MustParseAddr(a), port) }
	other := at("192.0.2.1", port)
	l.upstreams.Fixed = []netip.AddrPort{at("127.0.0.1", port), at("::1", port), l.address, other}
	if got := l.upstreams.Servers(); len(got) != 1 || got[0] != other {
		t.Errorf("asked are %v", got)
	}
}

func TestAdvertisedAddresses(t *testing.T) {
	for listen, want := range map[string]string{
		"":             "[169.254.64.53:53 169.254.64.54:53]",
		"0.0.0.0:5353": "[169.254.64.53:5353 169.254.64.54:5353]",
		"[::]:53":      "[169.254.64.53:53 169.254.64.54:53]",
		"192.0.2.1:54": "[192.0.2.1:54 192.0.2.1:54]",
	} {
		at, _ := netip.ParseAddrPort(listen)
		containers, host := advertised(at, runtime.HostServiceAddress(1))
		expect(t, listen, []netip.AddrPort{containers, host}, want)
	}
}
