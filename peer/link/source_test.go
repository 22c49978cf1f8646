package link

import (
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// A socket on all addresses answers from the one that was contacted, also with a run of datagrams.
func TestReplyFromContactedAddress(t *testing.T) {
	for network, contacted := range map[string]netip.Addr{"udp4": netip.MustParseAddr("127.0.0.9"), "udp6": netip.IPv6Loopback()} {
		t.Run(network, func(t *testing.T) {
			server, client := open(t, network, Config{Bind: netip.AddrPortFrom(unspecified(contacted.Is6()), 0)}), open(t, network, Config{})
			at, in, data := netip.AddrPortFrom(contacted, server.LocalPort()), server.NewReceiver(1), fill(2500, 1)
			destination := func() netip.Addr {
				x := client.NewSender(1)
				x.Add(at, data[:100], 0)
				x.Flush()
				_ = server.Control(func(fd uintptr) { poll(int(fd), unix.POLLIN, 5*time.Second) })
				if n, err := in.TryReceive(); n != 1 {
					t.Fatalf("received %d runs: %v", n, err)
				}
				return in.Destination(0)
			}
			if got := destination(); got.IsValid() {
				t.Errorf("destination %v without ReportDestinations", got)
			}
			if err := server.ReportDestinations(); err != nil {
				t.Fatal(err)
			}
			if got := destination(); got != contacted {
				t.Errorf("destination %v, want %v", got, contacted)
			}
			x := server.NewSender(1)
			x.AddFrom(contacted, client.LocalAddr(), data, 1000)
			if r := x.Flush(); r.Sent != 3 {
				t.Fatalf("%+v", r)
			}
			if got := collect(t, client.NewReceiver(4), at, 3); !equal(got, cut(data, 1000)) {
				t.Error("the reply differs")
			}
		})
	}
}
