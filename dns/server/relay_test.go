package server

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"testing"

	mdns "github.com/miekg/dns"
)

// relayTo runs a relay and returns its address, and a function that ends it.
func relayTo(t *testing.T, r Relay) (at netip.AddrPort, end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	packets, streams, err := Listen(ctx, netip.MustParseAddrPort("127.0.0.1:0"), 1)
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { New(Config{Index: names(1), Domain: local}).RunRelay(ctx, r, packets[0], streams[0]) })
	t.Cleanup(running.Wait)
	return packets[0].LocalAddr().(*net.UDPAddr).AddrPort(), cancel
}

func dialer(at netip.AddrPort) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, network string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, at.String())
	}
}

// A relay answers the names that its client may see, and leaves all others to the client's own server.
func TestRelay(t *testing.T) {
	t.Parallel()
	const theirs = mdns.RcodeNotAuth // weave never answers with it
	own := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) { _ = w.WriteMsg(new(mdns.Msg).SetRcode(q, theirs)) })
	r := Relay{Visible: netip.MustParsePrefix("10.0.0.0/31").Contains, Dial: dialer(own)}
	at, _ := relayTo(t, r)
	r.Yields = func(name string) bool { return name == "web" }
	yielding, _ := relayTo(t, r)
	for _, c := range []struct {
		at             netip.AddrPort
		name           string
		qtype          uint16
		rcode, answers int
	}{
		{at, "WEB.", mdns.TypeA, mdns.RcodeSuccess, 1},
		{at, "web.", mdns.TypeMX, mdns.RcodeSuccess, 0},
		{at, "web.weave.local.", mdns.TypeA, mdns.RcodeSuccess, 1},
		{at, "1.0.0.10.in-addr.arpa.", mdns.TypePTR, mdns.RcodeSuccess, 1},
		{at, "nobody.weave.local.", mdns.TypeA, mdns.RcodeNameError, 0},
		{at, "many.weave.local.", mdns.TypeA, mdns.RcodeNameError, 0},
		{at, "many.", mdns.TypeA, theirs, 0},
		{at, "nobody.", mdns.TypeA, theirs, 0},
		{at, "local.", mdns.TypeA, theirs, 0},
		{at, "web.", mdns.TypeSOA, theirs, 0},
		{at, "web.app.", mdns.TypeA, theirs, 0},
		{at, "2.0.0.10.in-addr.arpa.", mdns.TypePTR, theirs, 0},
		{at, ".", mdns.TypeNS, theirs, 0},
		{yielding, "Web.", mdns.TypeA, theirs, 0},
		{yielding, "web.weave.local.", mdns.TypeA, mdns.RcodeSuccess, 1},
	} {
		for _, network := range []string{"udp", "tcp"} {
			if got := ask(t, network, c.at, c.name, c.qtype, 0); got.Rcode != c.rcode || len(got.Answer) != c.answers {
				t.Errorf("%s %s: got %v, want the code %d and %d records", network, c.name, got, c.rcode, c.answers)
			}
		}
	}
}

func TestRelayWithoutServer(t *testing.T) {
	t.Parallel()
	at, _ := relayTo(t, Relay{Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("no route") }})
	if got := ask(t, "udp", at, "example.com.", mdns.TypeA, 0); got.Rcode != mdns.RcodeServerFailure {
		t.Errorf("got %v, want SERVFAIL", got)
	}
}

// A query that is pending when the relay ends still gets its answer.
func TestRelayDrains(t *testing.T) {
	t.Parallel()
	ends := make(chan func(), 1)
	own := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) {
		(<-ends)()
		_ = w.WriteMsg(new(mdns.Msg).SetReply(q))
	})
	at, end := relayTo(t, Relay{Dial: dialer(own)})
	ends <- end
	if got := ask(t, "udp", at, "example.com.", mdns.TypeA, 0); got.Rcode != mdns.RcodeSuccess {
		t.Errorf("got %v, want the server's answer", got)
	}
}
