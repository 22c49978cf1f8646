package dns

import (
	"net/netip"
	"strings"
	"testing"
)

func resolver() *Index {
	c := newCore(alice, 1)
	web := rec("Web.weave.local", "c1", "10.0.0.1")
	web.Services = []Service{{"http", "tcp", 80}}
	c.Step(start, Add{Records: []Record{
		web, rec("web.weave.local", "c1", "fd00::1"), rec("web.weave.local", "c2", "10.0.0.2"),
		rec("foo.sub.weave.local", "c3", "10.0.0.2"), rec("_odd._tcp.weave.local", "c3", "10.0.0.3"),
	}})
	return c.Index()
}

func TestResolve(t *testing.T) {
	x := resolver()
	for _, q := range []struct {
		name    string
		qtype   uint16
		verdict Verdict
		addrs   int // bytes
	}{
		{"web.weave.local", TypeA, Answered, 8},
		{"web", TypeA, Answered, 8},
		{"web.weave.local", TypeAAAA, Answered, 16},
		{"foo.sub.weave.local", TypeAAAA, Nothing, 0},
		{"web.weave.local", 15, Nothing, 0},
		{"weave.local", 6, Nothing, 0},
		{"nobody.weave.local", TypeA, Unknown, 0},
		{"nobody", TypeAAAA, Unknown, 0},
		{"com", 43, Forward, 0},
		{"web", 48, Forward, 0},
		{"com", 2, Forward, 0},
		{"com", 6, Forward, 0},
		{"nobody.weave.local", 43, Unknown, 0},
		{strings.Repeat("x", 63), TypeA, Unknown, 0},
		{"_odd._tcp.weave.local", TypeA, Answered, 4},
		{"_http._tcp.web.weave.local", TypeSRV, Answered, 0},
		{"_80._tcp.web.weave.local", TypeSRV, Answered, 0},
		{"_80._tcp.web.weave.local", TypeA, Nothing, 0},
		{"_80._udp.web.weave.local", TypeSRV, Unknown, 0},
		{"1.0.0.10.in-addr.arpa", TypePTR, Nothing, 0},
		{"2.0.0.10.in-addr.arpa", TypePTR, Nothing, 0},
		{"1.0.0.10.in-addr.arpa", TypeA, Nothing, 0},
		{"9.0.0.10.in-addr.arpa", TypePTR, Forward, 0},
		{"9.0.0.10.in-addr.arpa", TypeA, Forward, 0},
		{"10.in-addr.arpa", 43, Forward, 0},
		{"1.0.0.10.in-addr.arpa", 43, Forward, 0},
		{"0.10.in-addr.arpa", TypePTR, Nothing, 0},
		{"0.0.10.in-addr.arpa", TypeA, Nothing, 0},
		{"1.10.in-addr.arpa", TypePTR, Forward, 0},
		{"00.10.in-addr.arpa", TypePTR, Forward, 0},
		{"10in-addr.arpa", TypePTR, Forward, 0},
		{"1.1.0.0.10.in-addr.arpa", TypePTR, Forward, 0},
		{"0.d.f.ip6.arpa", TypeA, Nothing, 0},
		{"1.d.f.ip6.arpa", TypeA, Forward, 0},
		{"arpa", TypeA, Nothing, 0},
		{"local", TypeA, Nothing, 0},
		{"sub.weave.local", TypeA, Nothing, 0},
		{"sub.weave.local", typeNS, Nothing, 0},
		{"sub", TypeA, Nothing, 0},
		{"ub.weave.local", TypeA, Unknown, 0},
		{"x.foo.sub.weave.local", TypeA, Unknown, 0},
		{"_tcp.weave.local", TypeSRV, Nothing, 0},
		{"_tcp.web.weave.local", TypeSRV, Nothing, 0},
		{"_udp.web.weave.local", TypeSRV, Unknown, 0},
		{"1.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa", TypePTR, Nothing, 0},
		{"example.com", TypeA, Forward, 0},
		{"xweave.local", TypeA, Forward, 0},
		{"", 2, Forward, 0},
	} {
		a := x.Resolve(local, []byte(q.name), q.qtype)
		if a.Verdict != q.verdict || len(a.Addrs) != q.addrs {
			t.Errorf("%s %d: %+v", q.name, q.qtype, a)
		}
	}
	a := x.Resolve(local, []byte("_http._tcp.web.weave.local"), TypeSRV)
	if len(a.Targets) != 1 || a.Targets[0] != (Target{"Web.weave.local", netip.MustParseAddr("10.0.0.1"), 80, false}) {
		t.Errorf("SRV: %+v", a.Targets)
	}
}

// An empty non-terminal name disappears with the last name below it.
func TestEmptyNonTerminalEnds(t *testing.T) {
	c := newCore(alice, 1)
	c.Step(start, Add{Records: []Record{rec("a.b.Prod.weave.local", "c1", "10.0.0.1"), rec("c.prod.weave.local", "c2", "10.0.1.1")}})
	for _, step := range []struct {
		gone string
		want [4]Verdict
	}{
		{"nobody", [4]Verdict{Nothing, Nothing, Nothing, Nothing}},
		{"c1", [4]Verdict{Unknown, Nothing, Forward, Nothing}},
		{"c2", [4]Verdict{Unknown, Unknown, Forward, Forward}},
	} {
		c.Step(start, Remove{OwnerID: step.gone})
		for i, name := range []string{"b.prod.weave.local", "prod.weave.local", "0.0.10.in-addr.arpa", "0.10.in-addr.arpa"} {
			if got := c.Index().Resolve(local, []byte(name), TypeA).Verdict; got != step.want[i] {
				t.Errorf("without %s, %s has the verdict %d, want %d", step.gone, name, got, step.want[i])
			}
		}
	}
}

func TestResolveDoesNotAllocate(t *testing.T) {
	x, name := resolver(), []byte("web.weave.local")
	if n := testing.AllocsPerRun(100, func() { x.Resolve(local, name, TypeA) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
