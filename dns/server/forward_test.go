package server

import (
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

func record(text string) mdns.RR {
	rr, err := mdns.NewRR(text)
	if err != nil {
		panic(err)
	}
	return rr
}

func TestForwardAndCache(t *testing.T) {
	var asked atomic.Int64
	up := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) {
		asked.Add(1)
		r := new(mdns.Msg).SetReply(q)
		switch q.Question[0].Name {
		case "there.example.":
			r.Answer = append(r.Answer, record("there.example. 60 IN A 192.0.2.1"))
		case "absent.example.":
			r.Rcode = mdns.RcodeNameError
			r.Ns = append(r.Ns, record("example. 60 IN SOA a. b. 1 2 3 4 30"))
		case "brief.example.":
			r.Answer = append(r.Answer, record("brief.example. 0 IN A 192.0.2.1"))
		case "nosoa.example.":
			r.Rcode = mdns.RcodeNameError
		}
		_ = w.WriteMsg(r)
	})
	at := serve(t, Config{Index: names(0), Domain: local, TTL: time.Second, Upstreams: &Upstreams{Fixed: []netip.AddrPort{up}}})
	for _, c := range []struct {
		name                  string
		rcode, answers, times int
	}{
		{"there.example.", 0, 1, 1},
		{"absent.example.", mdns.RcodeNameError, 0, 1},
		{"brief.example.", 0, 1, 3},
		{"nosoa.example.", mdns.RcodeNameError, 0, 3},
	} {
		asked.Store(0)
		for range 3 {
			r := ask(t, "udp", at, c.name, mdns.TypeA, 1232)
			if r.Rcode != c.rcode || len(r.Answer) != c.answers || r.Authoritative || !r.RecursionAvailable || r.IsEdns0() == nil {
				t.Errorf("%s: %v", c.name, r)
			}
		}
		if n := asked.Load(); n != int64(c.times) {
			t.Errorf("%s was asked for %d times, not %d", c.name, n, c.times)
		}
	}
	asked.Store(0)
	for _, name := range []string{"nobody.weave.local.", "web.weave.local.", "nobody.", "1.0.0.10.in-addr.arpa."} {
		ask(t, "udp", at, name, mdns.TypeMX, 0)
	}
	if asked.Load() != 0 {
		t.Error("names of ours were asked for elsewhere")
	}
}

// An old server without EDNS answers FORMERR and omits the question. It is asked again without EDNS.
func TestUpstreamLeavesTheQuestionOut(t *testing.T) {
	c, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	go func() {
		buf := make([]byte, 1500)
		for {
			n, from, err := c.ReadFrom(buf)
			if err != nil {
				return
			}
			var q mdns.Msg
			_ = q.Unpack(buf[:n])
			out := []byte{buf[0], buf[1], 0x80, rcodeFormErr, 11: 0}
			if q.IsEdns0() == nil {
				r := new(mdns.Msg).SetReply(&q)
				r.Answer = append(r.Answer, record("x.example. 60 IN A 192.0.2.1"))
				out, _ = r.Pack()
			}
			_, _ = c.WriteTo(out, from)
		}
	}()
	up := c.LocalAddr().(*net.UDPAddr).AddrPort()
	at := serve(t, Config{Index: names(0), Domain: local, TTL: time.Second, Upstreams: &Upstreams{Fixed: []netip.AddrPort{up}, Fallback: time.Minute}})
	if r := ask(t, "udp", at, "x.example.", mdns.TypeA, 1232); len(r.Answer) != 1 {
		t.Errorf("answer: %v", r)
	}
}

// A silent server causes a short delay and a failing one none. Truncated answers are fetched over TCP.
func TestSeveralUpstreams(t *testing.T) {
	silent := upstream(t, func(mdns.ResponseWriter, *mdns.Msg) {})
	failing := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) {
		_ = w.WriteMsg(new(mdns.Msg).SetRcode(q, mdns.RcodeServerFailure))
	})
	good := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) {
		r := new(mdns.Msg).SetReply(q)
		for i := range 100 {
			r.Answer = append(r.Answer, record(fmt.Sprintf("%s 1 IN A 192.0.2.%d", q.Question[0].Name, i+1)))
		}
		if w.LocalAddr().Network() == "udp" {
			r.Answer, r.Truncated = nil, true
		}
		_ = w.WriteMsg(r)
	})
	at := serve(t, Config{
		Index: names(0), Domain: local, TTL: time.Second,
		Upstreams: &Upstreams{Fixed: []netip.AddrPort{failing, silent, good}},
	})
	began := time.Now()
	if r := ask(t, "tcp", at, "big.example.", mdns.TypeA, 0); len(r.Answer) != 100 || r.Truncated {
		t.Errorf("over TCP: %d records", len(r.Answer))
	}
	if took := time.Since(began); took > 3*time.Second {
		t.Errorf("an answer took %v", took)
	}
	if r := ask(t, "udp", at, "big2.example.", mdns.TypeA, 0); len(r.Answer) == 0 || !r.Truncated {
		t.Errorf("over UDP: %d records, truncated %v", len(r.Answer), r.Truncated)
	}
	dead := serve(t, Config{
		Index: names(0), Domain: local, TTL: time.Second,
		Upstreams: &Upstreams{Fixed: []netip.AddrPort{failing, silent}, Fallback: time.Second},
	})
	if r := ask(t, "udp", dead, "x.example.", mdns.TypeA, 0); r.Rcode != mdns.RcodeServerFailure {
		t.Errorf("nobody answers: %v", r)
	}
}

// An upstream NXDOMAIN, fresh or cached, does not deny weave's names below the queried one.
func TestForwardedDenialOfOurAncestors(t *testing.T) {
	up := upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) {
		r := new(mdns.Msg).SetRcode(q, mdns.RcodeNameError)
		r.Ns = append(r.Ns, record(". 60 IN SOA a. b. 1 2 3 4 30"))
		_ = w.WriteMsg(r)
	})
	at := serve(t, Config{Index: names(0), Domain: "weave.corp.internal", TTL: time.Second, Upstreams: &Upstreams{Fixed: []netip.AddrPort{up}}})
	for _, c := range []struct {
		name  string
		qtype uint16
		rcode int
	}{
		{"corp.internal.", mdns.TypeA, 0},
		{"internal.", mdns.TypeNS, 0},
		{"0.0.10.in-addr.arpa.", mdns.TypeNS, 0},
		{"1.0.0.10.in-addr.arpa.", mdns.TypeSOA, 0},
		{"d.f.ip6.arpa.", mdns.TypeNS, 0},
		{"internal.", mdns.TypeDS, mdns.RcodeNameError},
		{"orp.internal.", mdns.TypeA, mdns.RcodeNameError},
		{"1.0.10.in-addr.arpa.", mdns.TypeNS, mdns.RcodeNameError},
	} {
		for _, network := range []string{"udp", "udp", "tcp"} {
			if r := ask(t, network, at, c.name, c.qtype, 1232); r.Rcode != c.rcode || len(r.Answer) != 0 || len(r.Ns) != 1 {
				t.Errorf("%s %s: %v", c.name, mdns.TypeToString[c.qtype], r)
			}
		}
	}
}
