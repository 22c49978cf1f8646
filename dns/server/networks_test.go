package server

import (
	"net/netip"
	"sync/atomic"
	"testing"

	mdns "github.com/miekg/dns"
)

// A query for NAME.NETWORK waits until the catalogue is known, because a client would cache the upstream server's denial for long.
func TestNameInNetworkWaits(t *testing.T) {
	var looks atomic.Int32
	known := func() bool { return looks.Load() > 3 }
	at := serve(t, Config{Index: names(0), Domain: local, Known: known, Networks: func(netip.Addr) map[string][]netip.Prefix {
		if looks.Add(1); !known() {
			return map[string][]netip.Prefix{"front": nil}
		}
		return map[string][]netip.Prefix{"front": {netip.MustParsePrefix("10.0.0.2/32")}}
	}})
	if r := ask(t, "udp", at, "web.front.", mdns.TypeA, 0); len(r.Answer) != 1 || r.Answer[0].(*mdns.A).A.String() != "10.0.0.2" {
		t.Errorf("got %v, want 10.0.0.2", r)
	}
}
