package server

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// container is a Client in the network app, in which it sees the first address of web.
type container struct {
	yields, served, sealed bool
	strays                 bool // it asks a server other than its own
	unsettled              atomic.Bool
}

func (*container) Addr() netip.Addr              { return netip.MustParseAddr("10.0.0.9") }
func (*container) Suffixes() []string            { return []string{"app"} }
func (*container) Sees(a netip.Addr) bool        { return a == netip.MustParseAddr("10.0.0.1") }
func (c *container) Settled(string) bool         { return !c.unsettled.Load() }
func (c *container) Served(_, _ netip.Addr) bool { return c.served }
func (c *container) Forwards() bool              { return !c.sealed }

func (c *container) Barred(string) bool { return false }

func (c *container) Has(netip.Addr) bool                    { return false }
func (c *container) Uses(netip.Addr) bool                   { return !c.strays }
func (c *container) Denies(_ netip.Addr, qtype uint16) bool { return qtype == mdns.TypeMX }

func (c *container) Means(name, suffix string) (string, func(netip.Addr) bool) {
	if (name == "web" || name == "link" || name == "example.org") && (suffix == "app" || suffix == "" && !c.yields) {
		return "web", c.Sees
	}
	return "", nil
}

// The codes of a client's own server, which weave never uses, and of the host's.
const theirs, hosts = mdns.RcodeNotAuth, mdns.RcodeSuccess

func answering(t *testing.T, rcode int) netip.AddrPort {
	return upstream(t, func(w mdns.ResponseWriter, q *mdns.Msg) { _ = w.WriteMsg(new(mdns.Msg).SetRcode(q, rcode)) })
}

func queryOf(t *testing.T, m *mdns.Msg) Query {
	t.Helper()
	msg, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return Query{Message: msg}
}

// concluded returns what a client gets for a verdict.
func concluded(t *testing.T, answer []byte, v Verdict) *mdns.Msg {
	t.Helper()
	got := &mdns.Msg{Rcode: theirs}
	if v != Pass && got.Unpack(answer) != nil {
		t.Fatalf("the verdict %d has the answer %x", v, answer)
	}
	return got
}

// A Front answers the names that its client may see, and leaves all others to the client's own server.
func TestFront(t *testing.T) {
	t.Parallel()
	own := answering(t, theirs)
	s := New(Config{Index: names(1), Domain: local, Upstreams: &Upstreams{Fixed: []netip.AddrPort{answering(t, hosts)}}})
	plain, yielding, served, sealed := &container{}, &container{yields: true}, &container{served: true}, &container{served: true, sealed: true}
	for _, c := range []struct {
		client         *container
		name           string
		qtype          uint16
		iterates       bool
		rcode, answers int
	}{
		{plain, "WEB.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "web.", mdns.TypeMX, false, mdns.RcodeSuccess, 0},
		{plain, "web.", mdns.TypeAAAA, false, mdns.RcodeSuccess, 0},
		{plain, "web.app.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "_http._tcp.web.", mdns.TypeSRV, false, mdns.RcodeSuccess, 1},
		{plain, "_http._tcp.web.app.", mdns.TypeSRV, false, mdns.RcodeSuccess, 1},
		{plain, "_http._tcp.web.com.", mdns.TypeSRV, false, theirs, 0},
		{plain, "web.app.", mdns.TypeAAAA, false, mdns.RcodeSuccess, 0},
		{plain, "web.weave.local.", mdns.TypeA, true, mdns.RcodeSuccess, 1},
		{plain, "1.0.0.10.in-addr.arpa.", mdns.TypePTR, false, mdns.RcodeSuccess, 1},
		{plain, "nobody.weave.local.", mdns.TypeA, false, mdns.RcodeNameError, 0},
		{plain, "many.weave.local.", mdns.TypeA, false, mdns.RcodeNameError, 0},
		{plain, "many.", mdns.TypeA, false, theirs, 0},
		{plain, "nobody.", mdns.TypeA, false, theirs, 0},
		{plain, "nobody.app.", mdns.TypeA, false, theirs, 0},
		{plain, "local.", mdns.TypeA, false, theirs, 0},
		{plain, "web.", mdns.TypeSOA, false, theirs, 0},
		{plain, "web.", mdns.TypeA, true, theirs, 0},
		{plain, "web.com.", mdns.TypeA, false, theirs, 0},
		{plain, "2.0.0.10.in-addr.arpa.", mdns.TypePTR, false, theirs, 0},
		{plain, ".", mdns.TypeNS, false, theirs, 0},
		{plain, "link.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "tasks.web.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "tasks.web.", mdns.TypeAAAA, false, mdns.RcodeSuccess, 0},
		{plain, "tasks.web.app.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "tasks.web.weave.local.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "tasks.nobody.", mdns.TypeA, false, theirs, 0},
		{plain, "nearest.web.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "nearest.link.app.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "nearest.web.weave.local.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "nearest.nobody.", mdns.TypeA, false, theirs, 0},
		{plain, "nearest.example.org.", mdns.TypeA, false, theirs, 0},
		{yielding, "nearest.web.", mdns.TypeA, false, theirs, 0},
		{plain, "example.org.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{plain, "example.org.", mdns.TypeTXT, false, theirs, 0},
		{plain, "tasks.example.org.", mdns.TypeA, false, theirs, 0},
		{plain, "_imap._tcp.example.org.", mdns.TypeSRV, false, theirs, 0},
		{plain, "_http._tcp.example.org.", mdns.TypeTLSA, false, theirs, 0},
		{&container{strays: true}, "example.org.", mdns.TypeA, false, theirs, 0},
		{&container{strays: true}, "web.weave.local.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{yielding, "Web.", mdns.TypeA, false, theirs, 0},
		{yielding, "web.weave.local.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{served, "web.app.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{served, "many.", mdns.TypeA, false, mdns.RcodeNameError, 0},
		{served, "web.com.", mdns.TypeA, false, hosts, 0},
		{sealed, "web.", mdns.TypeA, false, mdns.RcodeSuccess, 1},
		{sealed, "web.com.", mdns.TypeA, false, mdns.RcodeNameError, 0},
	} {
		m := new(mdns.Msg).SetQuestion(c.name, c.qtype)
		m.RecursionDesired = !c.iterates
		f, q := s.Front(c.client), queryOf(t, m)
		answer, v := f.Handle(q)
		if v == Pending {
			answer, v = f.Finish(t.Context(), q)
		}
		near, far := net.Pipe()
		var serving sync.WaitGroup
		server, err := net.Dial("tcp", own.String())
		if err != nil {
			t.Fatal(err)
		}
		serving.Go(func() { s.ServeStream(t.Context(), c.client, far, server, netip.Addr{}) })
		_ = writeFrame(near, q.Message)
		streamed, _ := readFrame(near)
		_ = near.Close()
		serving.Wait()
		for network, got := range map[string]*mdns.Msg{"udp": concluded(t, answer, v), "tcp": concluded(t, streamed, Answer)} {
			if got.Rcode != c.rcode || len(got.Answer) != c.answers {
				t.Errorf("%s %s: got %v, want the code %d and %d records", network, c.name, got, c.rcode, c.answers)
			}
		}
	}
	if s.waiting.total != 0 {
		t.Errorf("%d queries still count as pending", s.waiting.total)
	}
}

// Other protocols on the port of DNS pass, whichever side speaks first.
func TestFrontCopiesOtherStreams(t *testing.T) {
	t.Parallel()
	for _, first := range []int{0, 1} {
		client, far := net.Pipe()
		own, server := net.Pipe()
		go New(Config{Index: names(0), Domain: local}).ServeStream(t.Context(), &container{}, far, own, netip.Addr{})
		ends := []net.Conn{client, server}
		for i, text := range []string{"GET / HTTP/1.0\r\n\r\n", "hello", "bye"} {
			from, to := ends[(first+i)%2], ends[(first+i+1)%2]
			go func() { _, _ = io.WriteString(from, text) }()
			got := make([]byte, len(text))
			_ = to.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := io.ReadFull(to, got); string(got) != text {
				t.Fatalf("got %q, %v; want %q", got, err, text)
			}
		}
	}
}

// Until the catalogue is known, the queries wait that it may answer later. They stay pending when the Front ends.
func TestFrontWaits(t *testing.T) {
	t.Parallel()
	var known atomic.Bool
	client := &container{}
	f := New(Config{Index: names(0), Domain: local, Known: known.Load}).Front(client)
	query := func(name string) Query { return queryOf(t, new(mdns.Msg).SetQuestion(name, mdns.TypeA)) }
	for name, want := range map[string]Verdict{
		"web.": Answer, "example.com.": Pass, "db.": Pending, "db.app.": Pending, "db.weave.local.": Pending, "7.0.0.10.in-addr.arpa.": Pending,
	} {
		if _, got := f.Handle(query(name)); got != want {
			t.Errorf("%s: the verdict %d, want %d", name, got, want)
		}
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if _, got := f.Finish(ended, query("db.")); got != Pending {
		t.Errorf("after the end: the verdict %d", got)
	}
	known.Store(true)
	if _, got := f.Finish(t.Context(), query("db.app.")); got != Pass {
		t.Errorf("once it is known: the verdict %d", got)
	}
	client.unsettled.Store(true)
	if _, got := f.Handle(query("web.")); got != Pending {
		t.Errorf("before the client's local names are known: the verdict %d", got)
	}
}

// The server denies no name before the catalogue is known, and asks no upstream server for a client that may not.
func TestServerHoldsBack(t *testing.T) {
	t.Parallel()
	var asked atomic.Int64
	at := serve(t, Config{
		Index: names(0), Domain: local, Upstreams: &Upstreams{Fixed: []netip.AddrPort{answering(t, hosts)}},
		Known: func() bool { return asked.Add(1) > 3 }, Forwards: func(netip.Addr) bool { return false },
	})
	for _, network := range []string{"udp", "tcp"} {
		asked.Store(0)
		if got := ask(t, network, at, "db.weave.local.", mdns.TypeA, 0); got.Rcode != mdns.RcodeNameError || asked.Load() <= 3 {
			t.Errorf("%s: got %v after %d looks at the catalogue, which is known from the fourth", network, got, asked.Load())
		}
		if got := ask(t, network, at, "example.com.", mdns.TypeA, 0); got.Rcode != mdns.RcodeNameError {
			t.Errorf("%s: got %v, want NXDOMAIN", network, got)
		}
	}
}
