package clients

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"weave.example/weave/peer"
)

type tb interface {
	Helper()
	Fatalf(string, ...any)
}

// network is a few cores that exchange their messages at once, under one clock.
type network struct {
	t     tb
	now   time.Time
	hosts []*host
	ids   int
}

type host struct {
	*Core
	name  peer.Name
	side  int // hosts reach those on the same side
	disk  map[string][]byte
	saves int
	boots uint64
}

func newNetwork(t tb, hosts int) *network {
	n := &network{t: t, now: time.UnixMilli(1_800_000_000_000)}
	for i := range hosts {
		n.hosts = append(n.hosts, &host{name: peer.Name{2, 5: byte(i + 1)}, disk: map[string][]byte{}})
		n.boot(n.hosts[i])
	}
	n.connect()
	return n
}

// boot gives a host a new core with what it has saved.
func (n *network) boot(h *host) {
	h.boots++
	h.Core = New(Config{Name: h.name, Incarnation: h.boots, Rand: rand.NewPCG(uint64(h.name[5]), h.boots)})
	for _, value := range h.disk {
		if err := h.Restore(value); err != nil {
			n.t.Fatalf("%v", err)
		}
	}
}

// connect tells each host which others it reaches.
func (n *network) connect() {
	for _, h := range n.hosts {
		peers := map[peer.Name]uint64{}
		for _, o := range n.hosts {
			if o.side == h.side {
				peers[o.name] = o.boots
			}
		}
		n.step(h, Reachable{Peers: peers})
	}
}

func (n *network) step(h *host, in Input) *Reply {
	fx := h.Step(n.now, in)
	for _, s := range fx.Save {
		h.saves++
		if h.disk[s.Key] = s.Value; s.Value == nil {
			delete(h.disk, s.Key)
		}
	}
	for _, m := range fx.Send {
		for _, o := range n.hosts {
			if o != h && o.side == h.side && (m.To.IsZero() || m.To == o.name) {
				n.step(o, Message{From: h.name, Data: m.Data})
			}
		}
	}
	return fx.Reply
}

// pass advances the clock, and ticks the cores at their deadlines.
func (n *network) pass(d time.Duration) {
	for end := n.now.Add(d); n.now.Before(end); {
		next := end
		for _, h := range n.hosts {
			next = earlier(next, h.Deadline())
		}
		if next.After(n.now) {
			n.now = next
		}
		for _, h := range n.hosts {
			if at := h.Deadline(); !at.IsZero() && !at.After(n.now) {
				n.step(h, Tick{})
			}
		}
	}
}

// client returns a new client. The number gives it its key and address.
func (n *network) client(name string, number byte, routes ...string) Client {
	n.ids++
	return Client{
		ID: fmt.Sprintf("%032x", n.ids), Name: name, Key: [32]byte{number}, Routes: prefixes(routes), Resolver: netip.MustParseAddr("10.32.0.0"),
		Addrs: []netip.Prefix{netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 32, 0, number}), 12)}, Secret: 7,
	}
}

// must passes a request and expects a fault that contains the text, or none if the text is empty.
func (n *network) must(h *host, in Input, fault string) Client {
	n.t.Helper()
	r := n.step(h, in)
	if !strings.Contains(r.Fault, fault) || fault == "" && r.Fault != "" {
		n.t.Fatalf("%+v: fault %q, want %q", in, r.Fault, fault)
	}
	return r.Client
}

func (n *network) visit(h *host, id string, stamp byte, turn uint64) {
	n.step(h, Report{map[string]Visit{id: {
		Claim: Claim{Stamp: [12]byte{stamp}, Turn: turn, Host: h.name}, Endpoint: netip.MustParseAddrPort("192.0.2.9:5000"), Handshake: n.now,
	}}})
}

func TestRefusals(t *testing.T) {
	n := newNetwork(t, 2)
	a, b := n.hosts[0], n.hosts[1]
	n.pass(time.Second)
	first := n.must(a, Add{n.client("office", 1, "192.168.7.0/24")}, "")
	for fault, c := range map[string]Client{
		"there is a client office":          n.client("office", 2),
		"has this public key":               n.client("twin", 1),
		"overlaps 192.168.7.0/24":           n.client("shop", 2, "192.168.0.0/16"),
		"should be 192.168.8.0/24":          n.client("shop", 2, "192.168.8.1/24"),
		"cannot be a site":                  n.client("shop", 2, "128.0.0.0/1"),
		"give only the larger":              n.client("shop", 2, "172.20.0.0/16", "172.20.1.0/24"),
		"needs a network with IPv6":         n.client("shop", 2, "fd07::/64"),
		`name of a client "-x"`:             n.client("-x", 2),
		`name of a client "a.b"`:            n.client("a.b", 2),
		`name of a client "sixteen-letters`: n.client("sixteen-letters1", 2),
	} {
		n.must(b, Add{c}, fault)
	}
	for _, in := range []Input{Remove{"phone"}, Disable{"phone"}, Enable{Name: "phone"}} {
		n.must(b, in, `there is no client "phone"`)
	}
	if second := n.must(b, Add{n.client("phone", 2)}, ""); second.Identity() != first.Identity() {
		t.Error("two clients of one password connect to different identities")
	}
}

func TestNetworks(t *testing.T) {
	n := newNetwork(t, 2)
	a, b := n.hosts[0], n.hosts[1]
	n.pass(time.Second)
	front, both := []Grant{{"front", prefixes([]string{"10.9.1.0/24"})}}, []Grant{{Name: "back"}, {Name: DefaultNetwork}}
	c := n.client("laptop", 1)
	c.Networks = front
	added := n.must(a, Add{c}, "")
	for _, networks := range [][]Grant{front, both, front} {
		n.must(a, Enable{Name: c.Name, Networks: networks}, "")
		got := b.view.Clients[0]
		if !reflect.DeepEqual(got.Networks, networks) || got.Secret != c.Secret || got.Creator != a.name || got.Era != added.Era {
			t.Errorf("with %v: %+v", networks, got)
		}
		var w WireItem
		if err := proto.Unmarshal(b.disk[c.ID], &w); err != nil || (w.Client.Secret == 0 && peer.Name(w.Client.Creator) != a.name) != got.Apart() {
			t.Errorf("with %v, the record is stored as %v, %v", networks, w.Client, err)
		}
	}
	n.must(b, Add{n.client("office", 2, "192.168.7.0/24")}, "")
	n.must(b, Enable{Name: "office", Networks: front}, "add --network weave")
	n.must(b, Enable{Name: "office", Networks: slices.Repeat(both, MaxNetworks)}, "at most 16 networks")
}

func TestMoves(t *testing.T) {
	for _, c := range []struct {
		ports string // of the endpoint, one after the other
		gap   time.Duration
		want  bool
	}{
		{"12121", 25 * time.Second, true},
		{"1122112211", time.Minute, true},
		{"1212", time.Second, false},
		{"123456", time.Second, false},
		{"121213", time.Second, false},
		{"1212121", time.Hour, false},
		{"1212111111", 2 * time.Minute, false},
	} {
		v, now := Visit{}, time.UnixMilli(1)
		for _, port := range c.ports {
			to := netip.AddrPortFrom(netip.IPv6Loopback(), uint16(port))
			now = now.Add(c.gap)
			v = Visit{Endpoint: to, Moves: v.After(to, now)}
		}
		if v.Moves.Alternates(now) != c.want {
			t.Errorf("%+v: %+v", c, v.Moves)
		}
	}
}

func TestExpiry(t *testing.T) {
	n := newNetwork(t, 1)
	h, c := n.hosts[0], n.client("phone", 1)
	c.Expires = n.now.Add(time.Hour)
	n.must(h, Add{c}, "")
	for _, admitted := range []bool{true, false} {
		if n.pass(time.Hour - time.Millisecond); h.view.Clients[0].Admitted() != admitted {
			t.Fatalf("admitted is not %v at %v", admitted, n.now)
		}
	}
	n.must(h, Enable{Name: "phone"}, "has expired")
	n.must(h, Enable{Name: "phone", Expires: &time.Time{}}, "")
	if s := h.view.Clients[0]; !s.Admitted() || s.Era != 1 {
		t.Errorf("%+v", s)
	}
}

// A client outlives its creator, and so does its removal.
func TestRemovalReachesAHostThatWasAway(t *testing.T) {
	n := newNetwork(t, 3)
	a, b, c := n.hosts[0], n.hosts[1], n.hosts[2]
	n.must(a, Add{n.client("phone", 1)}, "")
	n.pass(5 * time.Second)
	a.side = 1
	n.connect()
	if n.pass(10 * time.Second); b.view.Clients[0].Keeper == c.view.Clients[0].Keeper {
		t.Error("not exactly one of the remaining hosts speaks for the client")
	}
	n.must(b, Remove{"phone"}, "")
	n.must(a, Enable{Name: "phone"}, "")
	n.must(a, Enable{Name: "phone"}, "") // a higher revision does not beat a removal
	a.side, b.side = 0, 1
	n.connect()
	if n.pass(10 * time.Second); len(a.view.Clients) != 0 {
		t.Errorf("the removed client is back: %+v", a.view.Clients)
	}
}

func TestLatestVisitWins(t *testing.T) {
	n := newNetwork(t, 3)
	a, b, c := n.hosts[0], n.hosts[1], n.hosts[2]
	id := n.must(a, Add{n.client("phone", 1)}, "").ID
	n.pass(time.Second)
	for _, step := range []struct {
		by     *host
		stamp  byte
		turn   uint64
		winner *host
	}{{b, 2, 1, b}, {a, 1, 9, b}, {a, 2, 2, a}, {b, 3, 1, b}} {
		if n.visit(step.by, id, step.stamp, step.turn); c.view.Clients[0].Visit.Host != step.winner.name {
			t.Errorf("after stamp %d and turn %d, the client is at %v", step.stamp, step.turn, c.view.Clients[0].Visit.Host)
		}
	}
	own, other := b.saves, c.saves
	if n.visit(b, id, 4, 2); b.saves != own+1 || c.saves != other {
		t.Errorf("a renewed handshake was saved %d times by its host and %d times by another", b.saves-own, c.saves-other)
	}
}

func TestHostsAgree(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := newNetwork(t, 3)
		removed := map[string]bool{}
		for range rapid.IntRange(1, 30).Draw(t, "steps") {
			h, name := rapid.SampledFrom(n.hosts).Draw(t, "host"), rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "name")
			named := slices.DeleteFunc(slices.Clone(h.view.Clients), func(s Status) bool { return s.Name != name })
			switch rapid.IntRange(0, 7).Draw(t, "what") {
			case 0, 1:
				n.step(h, Add{n.client(name, rapid.ByteRange(1, 4).Draw(t, "number"))})
			case 2:
				for _, s := range named {
					removed[s.ID] = true
				}
				n.step(h, Remove{name})
			case 3:
				n.step(h, rapid.SampledFrom([]Input{Disable{name}, Enable{Name: name}}).Draw(t, "change"))
			case 4:
				for _, s := range named {
					n.visit(h, s.ID, rapid.Byte().Draw(t, "stamp"), 1)
				}
			case 5:
				h.side = 1 - h.side
				n.connect()
			case 6:
				n.boot(h)
				n.connect()
			case 7:
				n.pass(time.Duration(rapid.IntRange(1, 5000).Draw(t, "ms")) * time.Millisecond)
			}
		}
		for _, h := range n.hosts {
			h.side = 0
		}
		n.connect()
		n.pass(2 * time.Minute)
		var views [][]Status
		for _, h := range n.hosts {
			all, used := slices.Clone(h.view.Clients), map[any]bool{}
			for i, s := range all {
				if removed[s.ID] || s.Fault == "" && (used[s.Name] || used[s.Key]) {
					t.Fatalf("%v has %+v", h.name, s)
				}
				if all[i].Keeper = false; s.Fault == "" {
					used[s.Name], used[s.Key] = true, true
				}
			}
			if views = append(views, all); h.Check() != nil || !reflect.DeepEqual(all, views[0]) {
				t.Fatalf("%v has %+v, but another host %+v: %v", h.name, all, views[0], h.Check())
			}
		}
	})
}

// The stored forms and the derivation of the key must never change: clients' files depend on them.
const (
	goldenRecord = "0a20616161616161616161616161616161616161616161616161616161616161616112950108011a066f6666696365222001000000000000000000000000" +
		"000000000000000000000000000000000000002a0c31302e33322e302e312f31322a0b666430303a3a312f313038320e3139322e3136382e372e302f3234" +
		"3a0931302e33322e302e3040014907000000000000005210020000000000000000000000000000005a060200000000016080a0f1c2b1346880fdccc4b134"
	goldenVisit = "0a2061616161616161616161616161616161616161616161616161616161616161611a370801120c40000000000000000000000018022206020000000001" +
		"2803320e3139322e302e322e393a353030303880a0f1c2b13440044805"
	goldenKey = "31904ef9156a59ce0cf431c59da341e73628431d8a87f909c27d14881633ebc9"
)

func TestGolden(t *testing.T) {
	at := time.UnixMilli(1_800_000_000_000)
	c := Client{
		ID: strings.Repeat("a", 32), Name: "office", Key: [32]byte{1}, Addrs: prefixes([]string{"10.32.0.1/12", "fd00::1/108"}), Routes: prefixes([]string{"192.168.7.0/24"}),
		Resolver: netip.MustParseAddr("10.32.0.0"), Exit: true, Secret: 7, Salt: [16]byte{2}, Creator: peer.Name{2, 5: 1}, Created: at, Expires: at.Add(time.Hour),
	}
	v := Visit{Claim{1, [12]byte{0x40}, 2, c.Creator}, 3, netip.MustParseAddrPort("192.0.2.9:5000"), at, 4, 5, nil, Moves{}}
	record, _ := newRecord(c)
	visit, _ := newVisit(c.ID, v)
	private := c.Identity().Private([32]byte{3})
	for want, got := range map[string][]byte{goldenRecord: []byte(record.data), goldenVisit: []byte(visit.data), goldenKey: private[:]} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x want %s", got, want)
		}
	}
	if !reflect.DeepEqual(record.client, c) || !reflect.DeepEqual(visit.session, v) {
		t.Errorf("parsed as %+v and %+v", record.client, visit.session)
	}
	const later = "\xf8\x06\x01" // field 111, as a later release may add
	extended, err := parse([]byte(record.data + later))
	if err != nil || !strings.HasSuffix(extended.change(func(*WireClient) {}).data, later) {
		t.Errorf("an unknown field was not kept: %v", err)
	}
}

func FuzzItem(f *testing.F) {
	for _, text := range []string{goldenRecord, goldenVisit} {
		data, _ := hex.DecodeString(text)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		n := newNetwork(t, 2)
		h := n.hosts[0]
		if n.step(h, Message{From: n.hosts[1].name, Data: data}); h.Restore(data) != nil {
			return
		}
		h.publish()
		for _, s := range h.view.Clients {
			n.must(h, Remove{s.Name}, "")
		}
		if len(h.view.Clients) > 0 || h.Check() != nil {
			t.Errorf("cannot remove %+v: %v", h.view.Clients, h.Check())
		}
	})
}
