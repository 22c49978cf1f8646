package server

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"weave.example/weave/dns"
)

// replicated returns a server whose clients see all addresses but 10.9.0.0/16. The holders whose IDs begin with "here" are on its host.
func replicated(t *testing.T) *Server {
	t.Helper()
	cfg := dns.Config{Incarnation: 1, Domain: local, Rand: rand.NewPCG(1, 1)}
	cfg.Name[5] = 1
	c := dns.New(cfg)
	for _, r := range []struct {
		name, owner, addr, health string
		serves                    bool
	}{
		{"web", "here1", "10.0.0.1", "", true},
		{"web", "here1-pod", "10.0.0.1", "", false},
		{"web", "here1", "fd00::1", "", false},
		{"web", "here2", "10.0.0.2", "", false},
		{"web", "here3", "10.0.0.3", "unhealthy", true},
		{"web", "there", "10.0.1.1", "", true},
		{"web", "there", "fd00::11", "", false},
		{"four", "here1", "10.0.0.1", "", false},
		{"four", "there", "10.0.1.1", "", true},
		{"four", "there", "fd00::11", "", false},
		{"sick", "here3", "10.0.0.3", "unhealthy", false},
		{"sick", "there", "10.0.1.1", "", false},
		{"apart", "here9", "10.9.0.1", "", false},
		{"apart", "there", "10.0.1.1", "", false},
		{"hidden", "here9", "10.9.0.1", "", false},
		{"real", "here1", "10.0.0.1", "", false},
		{"nearest.real", "there", "10.0.1.1", "", false},
		{"nearest.web", "there9", "10.9.1.1", "", false},
		{"example.org", "here1", "10.0.0.1", "", false},
		{"example.org", "there", "10.0.1.1", "", false},
		{"app", "here1", "10.0.0.1", "", false},
		{"nearest", "there", "10.0.1.1", "", false},
	} {
		record := dns.Record{Name: r.name + ".weave.local", OwnerID: r.owner, Addr: netip.MustParseAddr(r.addr), Health: r.health}
		if r.serves {
			record.Services = []dns.Service{{Name: "http", Proto: "tcp", Port: 80}}
		}
		if fault := c.Step(time.Unix(1, 0), dns.Add{Records: []dns.Record{record}}).Reply.Fault; fault != "" {
			t.Fatal(fault)
		}
	}
	networks := map[string][]netip.Prefix{"app": {netip.MustParsePrefix("10.0.0.0/16"), netip.MustParsePrefix("fd00::/64")}}
	return New(Config{
		Index: c.Index(), Domain: local,
		Visible:  func(_, a netip.Addr) bool { return !otherNetwork.Contains(a) },
		Local:    func(o dns.Owned) bool { return strings.HasPrefix(o.OwnerID, "here") },
		Networks: func(netip.Addr) map[string][]netip.Prefix { return networks },
	})
}

var otherNetwork = netip.MustParsePrefix("10.9.0.0/16")

// member is a Client of replicated in the network app.
type member struct {
	container
	index   *dns.Index
	own     netip.Addr
	bridged string
}

func (*member) Sees(a netip.Addr) bool     { return !otherNetwork.Contains(a) }
func (m *member) Has(a netip.Addr) bool    { return a == m.own }
func (m *member) Bridged(name string) bool { return name == m.bridged }

func (m *member) Means(name, suffix string) (string, func(netip.Addr) bool) {
	set := m.index.Name([]byte(name + ".weave.local"))
	known := set != nil && slices.ContainsFunc(set.Entries, func(o dns.Owned) bool { return m.Sees(o.Addr) })
	if !known || !slices.Contains([]string{"app", string(local)}, suffix) && (suffix != "" || strings.Contains(name, ".")) {
		return "", nil
	}
	return name, m.Sees
}

// summary returns the sorted data of an answer's records, or its code if it has none. It returns "elsewhere" without an answer.
func summary(t *testing.T, answer []byte) string {
	t.Helper()
	if answer == nil {
		return "elsewhere"
	}
	m := concluded(t, answer, Answer)
	var all []string
	for _, rr := range slices.Concat(m.Answer, m.Extra) {
		all = append(all, mdns.Field(rr, mdns.NumField(rr)))
	}
	if all == nil {
		return mdns.RcodeToString[m.Rcode]
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// The server gives the same answers on its own and behind a Front.
func TestNearest(t *testing.T) {
	t.Parallel()
	s := replicated(t)
	const near, far, unfit = "10.0.0.1 10.0.0.2", "10.0.1.1", "10.0.0.3"
	for _, c := range []struct {
		name       string
		qtype      uint16
		from, want string
	}{
		{"nearest.web.weave.local.", mdns.TypeA, "", near},
		{"Nearest.WEB.", mdns.TypeA, "", near},
		{"nearest.web.app.", mdns.TypeA, "", near},
		{"nearest.web.", mdns.TypeAAAA, "", "fd00::1"},
		{"nearest.web.", mdns.TypeTXT, "", "elsewhere"},
		{"nearest.web.weave.local.", mdns.TypeTXT, "", "NOERROR"},
		{"nearest.web.", mdns.TypeA, unfit, near},
		{"web.", mdns.TypeA, "", near + " " + far},
		{"nearest.four.", mdns.TypeA, "", "10.0.0.1"},
		{"nearest.four.", mdns.TypeAAAA, "", "NOERROR"},
		{"nearest.sick.", mdns.TypeA, "", far},
		{"nearest.sick.", mdns.TypeA, unfit, unfit + " " + far},
		{"nearest.apart.", mdns.TypeA, "", far},
		{"nearest.hidden.", mdns.TypeA, "", "elsewhere"},
		{"nearest.hidden.weave.local.", mdns.TypeA, "", "NXDOMAIN"},
		{"nearest.nobody.weave.local.", mdns.TypeA, "", "NXDOMAIN"},
		{"nearest.tasks.web.weave.local.", mdns.TypeA, "", "NXDOMAIN"},
		{"nearest.real.weave.local.", mdns.TypeA, "", far},
		{"nearest.real.", mdns.TypeA, "", "elsewhere"},
		{"nearest.weave.local.", mdns.TypeA, "", far},
		{"nearest.app.", mdns.TypeA, "", far},
		{"nearest.example.org.", mdns.TypeA, "", "elsewhere"},
		{"nearest.example.org.weave.local.", mdns.TypeA, "", "10.0.0.1"},
		{"_http._tcp.nearest.web.weave.local.", mdns.TypeSRV, "", "10.0.0.1 nearest.web.weave.local."},
		{"_http._tcp.nearest.four.weave.local.", mdns.TypeSRV, "", far + " four.weave.local."},
		{"_tcp.nearest.web.weave.local.", mdns.TypeSRV, "", "NOERROR"},
		{"_imap._tcp.nearest.web.weave.local.", mdns.TypeSRV, "", "NXDOMAIN"},
	} {
		q := queryOf(t, new(mdns.Msg).SetQuestion(c.name, c.qtype))
		from, _ := netip.ParseAddr(c.from)
		plain, _ := (&worker{s: s, client: from}).respond(q.Message, 0)
		fronted, _ := s.Front(&member{index: s.cfg.Index, own: from}).Handle(q)
		for way, answer := range map[string][]byte{"on its own": plain, "behind a Front": fronted} {
			if got := summary(t, answer); got != c.want {
				t.Errorf("%s %s from %q %s: %s, want %s", c.name, mdns.TypeToString[c.qtype], c.from, way, got, c.want)
			}
		}
	}
}

func TestNearestBehindAFront(t *testing.T) {
	t.Parallel()
	s := replicated(t)
	f := s.Front(&member{index: s.cfg.Index, bridged: "nearest.four"})
	for _, c := range []struct {
		name  string
		qtype uint16
		want  string
	}{
		{"_http._tcp.nearest.web.", mdns.TypeSRV, "10.0.0.1 nearest.web.weave.local."},
		{"_imap._tcp.nearest.web.", mdns.TypeSRV, "elsewhere"},
		{"nearest.four.", mdns.TypeA, "elsewhere"},
		{"nearest.four.weave.local.", mdns.TypeA, "10.0.0.1"},
	} {
		answer, _ := f.Handle(queryOf(t, new(mdns.Msg).SetQuestion(c.name, c.qtype)))
		if got := summary(t, answer); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// A query for a name that may still become known waits, unless it is for a site.
func TestNearestWaits(t *testing.T) {
	t.Parallel()
	s := replicated(t)
	s.cfg.Known = func() bool { return false }
	for name, want := range map[string]bool{"nearest.later.": true, "nearest.example.com.": false} {
		q := queryOf(t, new(mdns.Msg).SetQuestion(name, mdns.TypeA))
		w := &worker{s: s}
		w.q.parse(q.Message)
		_, early := w.resolveOutsideDomain(0)
		if got := fmt.Sprint(early, MayClaim(q.Message, nil)); got != fmt.Sprint(want, want) {
			t.Errorf("%s waits at the server and in a queue: %s, want %v", name, got, want)
		}
	}
}

func TestNearestDoesNotAllocate(t *testing.T) {
	s := replicated(t)
	s.cfg.Networks = nil
	w := &worker{s: s}
	for _, name := range []string{"web.weave.local.", "nearest.web.weave.local.", "nearest.web.", "nearest.sick."} {
		for _, qtype := range []uint16{mdns.TypeA, mdns.TypeAAAA} {
			msg := queryOf(t, new(mdns.Msg).SetQuestion(name, qtype)).Message
			if n := testing.AllocsPerRun(100, func() { w.respond(msg, 0) }); n != 0 {
				t.Errorf("%s %s: %v allocations", name, mdns.TypeToString[qtype], n)
			}
		}
	}
}
