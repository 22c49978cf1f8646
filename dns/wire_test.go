package dns

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/gossip"
)

var (
	alice = peer.Name{2, 0, 0, 0, 0, 1}
	bob   = peer.Name{2, 0, 0, 0, 0, 2}
	start = time.Unix(1_700_000_000, 0)
)

const local Domain = "weave.local"

func rec(name, ownerID, addr string) Record {
	return Record{Name: name, OwnerID: ownerID, Addr: netip.MustParseAddr(addr)}
}

func newCore(n peer.Name, run uint64) *Core {
	return New(Config{Name: n, Incarnation: run, Domain: local, Rand: rand.NewPCG(run, uint64(n[5]))})
}

func TestMessageRefuses(t *testing.T) {
	for name, spoil := range map[string]func(*Record){
		"another domain":   func(r *Record) { r.Name = "a.example.com" },
		"an empty label":   func(r *Record) { r.Name = "a..weave.local" },
		"a strange letter": func(r *Record) { r.Name = "a b.weave.local" },
		"no holder":        func(r *Record) { r.OwnerID = "" },
		"no address":       func(r *Record) { r.Addr = netip.Addr{} },
		"port 0":           func(r *Record) { r.Services = []Service{{Proto: "tcp"}} },
		"a strange health": func(r *Record) { r.Health = "ill\n" },
		"a strange host":   func(r *Record) { r.Hosts = []string{"a b.weave.local"} },
		"nothing":          nil,
	} {
		c := newCore(bob, 1)
		c.Step(start, Reachable{Peers: peersOf(alice, 1)})
		d := goldenDelta()
		if spoil != nil {
			spoil(d.Delta.Entries[0].Value)
		}
		c.Step(start, Message{From: alice, Data: gossip.Marshal(d, writeEntry)})
		if taken := c.Index().Len() == 1; taken != (spoil == nil) || (c.log.Counters().Bad == 0) != taken {
			t.Errorf("%s: taken %v, %+v", name, taken, c.log.Counters())
		}
	}
}
