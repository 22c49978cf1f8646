package control

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/internal/testing/skip"
)

func TestSourceLimiter(t *testing.T) {
	l := newSourceLimiter(20, 50*time.Millisecond)
	now := time.Unix(1000, 0)
	busy, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	for i := range 20 + 99 {
		want := max(0, time.Duration(i-19)*50*time.Millisecond)
		if d, err := l.take(now, busy); d.Round(time.Millisecond) != want || err != nil {
			t.Fatalf("handshake %d: wait %v, want %v, %v", i, d, want, err)
		}
	}
	_, _ = l.take(now, busy)
	if d, err := l.take(now, busy); err == nil {
		t.Fatalf("one too many: wait %v", d)
	}
	if d, err := l.take(now.Add(time.Second), busy); err != nil { // refused handshakes used no tokens
		t.Fatalf("a second later: wait %v, %v", d, err)
	}
	if d, err := l.take(now, other); d != 0 || err != nil {
		t.Errorf("another source: wait %v, %v", d, err)
	}
	if d, err := l.take(now.Add(time.Hour), busy); d != 0 || err != nil {
		t.Errorf("after an hour: wait %v, %v", d, err)
	}
}

func TestSources(t *testing.T) {
	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"192.0.2.1", "::ffff:192.0.2.1", true},
		{"192.0.2.1", "192.0.2.2", false},
		{"2001:db8::1", "2001:db8::ffff:1", true},
		{"2001:db8::1", "2001:db8:0:1::1", false},
		{"fe80::1%eth0", "fe80::1%eth1", true},
	} {
		if same := sourceOf(netip.MustParseAddr(c.a)) == sourceOf(netip.MustParseAddr(c.b)); same != c.same {
			t.Errorf("%s and %s: same is %v", c.a, c.b, same)
		}
	}
}

// A table full of one-time sources makes room for new ones, and stays bounded while it cannot.
func TestSourceTableIsBounded(t *testing.T) {
	skip.UnderRace(t)
	l := newSourceLimiter(2, time.Second)
	now := time.Unix(1000, 0)
	for i := range 2 * maxSources {
		_, _ = l.take(now, netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}))
	}
	if len(l.buckets) != maxSources {
		t.Fatalf("%d sources in the table", len(l.buckets))
	}
	_, _ = l.take(now.Add(time.Minute), netip.MustParseAddr("192.0.2.1"))
	if len(l.buckets) != 1 {
		t.Errorf("%d sources after a minute", len(l.buckets))
	}
}

func TestHalfOpenMakesRoomAtTheBusiestSource(t *testing.T) {
	h := halfOpen{limit: 3}
	honest, busy := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	conns := make([]net.Conn, 4)
	for i := range conns {
		conns[i], _ = net.Pipe()
	}
	for i, from := range []netip.Addr{honest, busy, busy} {
		if old := h.add(conns[i], from); old != nil {
			t.Fatalf("connection %d: one was closed below the limit", i)
		}
	}
	if old := h.add(conns[3], busy); old != conns[1] {
		t.Errorf("closed %v, want the oldest of the busy source", old)
	}
}

// Connections that close without sending, like health checks, do not use up the rate limit.
func TestHealthChecksDelayNobody(t *testing.T) {
	b := start(t, Config{Private: key("b"), Limits: Limits{Burst: 1, Interval: time.Hour}})
	for range 100 {
		if err := tcpDial(t, b).Close(); err != nil {
			t.Fatal(err)
		}
	}
	join(start(t, Config{Private: key("a")}), b)
	if n := b.Stats().Limited; n != 0 {
		t.Errorf("%d handshakes limited", n)
	}
}

// A source that starts too many handshakes is refused while others are served.
func TestBusySource(t *testing.T) {
	b := start(t, Config{Private: key("b"), Limits: Limits{Burst: 1, Interval: time.Hour}})
	join(start(t, Config{Private: key("a")}), b)
	over := tcpDial(t, b)
	if _, err := over.Write(preface{min: 1, max: 1}.append(nil)); err != nil {
		t.Fatal(err)
	}
	if said := ended(t, over); len(said) != 0 {
		t.Errorf("told a busy source %q", said)
	}
	if n := b.Stats().Limited; n != 1 {
		t.Errorf("%d handshakes limited", n)
	}
	join(start(t, Config{Private: key("c"), Source: netip.MustParseAddr("127.0.0.2")}), b)
}
