package networks

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/peer"
)

// world simulates a few hosts under one clock. Messages are lost or delayed, and hosts crash.
type world struct {
	t     testing.TB
	now   time.Time
	rand  *rand.Rand
	loss  float64
	crash float64 // chance that a step that saves is the last one
	hosts []*host
	mail  []mail
}

type host struct {
	core        *Core
	incarnation uint64
	part        int
	disk        map[string][]byte
	view        *View
	use         map[string]int // outlives the core, as containers do
}

type mail struct {
	at       time.Time
	from, to int
	data     []byte
}

func hostName(i int) peer.Name { return peer.Name{2, 0, 0, 0, 0, byte(i + 1)} }

func newWorld(t testing.TB, n int, seed uint64) *world {
	w := &world{t: t, now: time.Unix(1.8e9, 0), rand: rand.New(rand.NewPCG(seed, 1)), hosts: make([]*host, n)}
	for i := range n {
		w.hosts[i] = &host{disk: map[string][]byte{}, use: map[string]int{}}
		w.start(i)
	}
	w.meet()
	return w
}

func (w *world) start(i int) {
	h := w.hosts[i]
	h.incarnation++
	h.core = New(Config{
		Name: hostName(i), Nickname: fmt.Sprint("host", i), Incarnation: h.incarnation, Rand: rand.NewPCG(w.rand.Uint64(), 1),
		Range: netip.MustParsePrefix("10.32.0.0/12"), Shared: netip.MustParsePrefix("10.32.0.0/12"),
	})
	for _, value := range h.disk {
		if err := h.core.Restore(value); err != nil {
			w.t.Fatal(err)
		}
	}
	for id, n := range h.use {
		w.step(i, Use{ID: id, Containers: n})
	}
}

// meet tells every host which peers it can reach.
func (w *world) meet() {
	for i, h := range w.hosts {
		in := Reachable{Peers: map[peer.Name]Peer{}}
		for j, o := range w.hosts {
			if o.part == h.part {
				in.Peers[hostName(j)] = Peer{o.incarnation, fmt.Sprint("host", j)}
			}
		}
		w.step(i, in)
	}
}

// step returns the reply to a request, unless the host crashes first.
func (w *world) step(i int, in Input) *Reply {
	h := w.hosts[i]
	fx := h.core.Step(w.now, in)
	if err := h.core.Check(); err != nil {
		w.t.Fatal(err)
	}
	crash := len(fx.Save) > 0 && w.rand.Float64() < w.crash
	if !crash || w.rand.IntN(2) == 0 {
		for _, s := range fx.Save {
			if h.disk[s.ID] = s.Value; s.Value == nil {
				delete(h.disk, s.ID)
			}
		}
	}
	if crash {
		w.start(i)
		w.meet()
		return nil
	}
	if fx.Publish != nil {
		h.view = fx.Publish
	}
	for _, s := range fx.Send {
		for j := range w.hosts {
			if j != i && (s.To.IsZero() || s.To == hostName(j)) && w.rand.Float64() >= w.loss {
				w.mail = append(w.mail, mail{w.now.Add(time.Duration(w.rand.IntN(100)) * time.Millisecond), i, j, s.Data})
			}
		}
	}
	return fx.Reply
}

// pass lets time pass.
func (w *world) pass(d time.Duration) {
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(50 * time.Millisecond) {
		list := w.mail
		w.mail = nil
		for _, m := range list {
			if m.at.After(w.now) {
				w.mail = append(w.mail, m)
			} else if w.hosts[m.from].part == w.hosts[m.to].part {
				w.step(m.to, Message{From: hostName(m.from), Data: m.data})
			}
		}
		for i, h := range w.hosts {
			if at := h.core.Deadline(); !at.IsZero() && !at.After(w.now) {
				w.step(i, Tick{})
			}
		}
	}
}

// agree checks that all hosts have the same consistent view.
func (w *world) agree(when string) []Network {
	w.t.Helper()
	all := w.hosts[0].view.Networks
	for i, h := range w.hosts {
		if !reflect.DeepEqual(h.view.Networks, all) {
			w.t.Fatalf("%s: host%d shows\n%v, host0\n%v", when, i, h.view.Networks, all)
		}
		for id, value := range h.disk {
			if string(value) != string(w.hosts[0].disk[id]) {
				w.t.Fatalf("%s: host%d has another record of %s", when, i, id)
			}
		}
	}
	segments := map[uint16]bool{}
	for i, s := range all {
		if segments[s.Segment] || s.Shared != (s.Segment == 0) {
			w.t.Fatalf("%s: segment %d of %q is taken", when, s.Segment, s.Name)
		}
		segments[s.Segment] = !s.Shared
		clash := false
		for _, o := range all[:i] {
			clash = clash || o.Name == s.Name || o.Subnet.Overlaps(s.Subnet) && !(o.Shared && s.Shared)
		}
		if clash != (s.Fault != "") {
			w.t.Fatalf("%s: of\n%v\nthe fault of %q is %q", when, all, s.Name, s.Fault)
		}
	}
	logged := map[string]int{}
	for i, h := range w.hosts {
		for k := range h.core.log.Entries(hostName(i)) {
			if !k.use {
				logged[k.id]++
			}
		}
	}
	for id := range w.hosts[0].disk {
		if logged[id] != 1 {
			w.t.Fatalf("%s: %d hosts have %s in their logs", when, logged[id], id)
		}
	}
	return all
}

// Loss, partitions, and crashes before and after every save: once it is quiet, all hosts show the same networks, and no promise is
// broken.
func TestCataloguesConverge(t *testing.T) {
	drawn, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // none: 0
	for seed := range uint64(25) {
		w := newWorld(t, 4, drawn+seed)
		w.loss, w.crash = 0.2, 0.1
		promised, tried, removed := map[string]bool{}, map[string]bool{}, map[string]bool{}
		for range 60 {
			i := w.rand.IntN(len(w.hosts))
			h := w.hosts[i]
			var id string
			if list := h.view.Networks; len(list) > 0 {
				id = list[w.rand.IntN(len(list))].ID
			}
			switch w.rand.IntN(10) {
			case 0:
				h.part = 1 - h.part
				w.meet()
			case 1, 2:
				tried[id] = true
				if s := h.view.Networks.Get(id); s != nil {
					for _, alias := range s.Aliases {
						tried[alias] = true
					}
				}
				r := w.step(i, Remove{ID: id})
				removed[id] = removed[id] || r != nil && r.Fault == ""
			case 3, 4:
				if id == "" {
					continue
				}
				if h.use[id] = w.rand.IntN(3); h.use[id] == 0 {
					delete(h.use, id)
				}
				w.step(i, Use{ID: id, Containers: h.use[id]})
			default:
				n := Network{Name: string(rune('a' + w.rand.IntN(8))), Engine: "docker", Shared: w.rand.IntN(4) == 0}
				if w.rand.IntN(3) == 0 && !n.Shared {
					n.Subnet = netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 60, byte(16 * w.rand.IntN(4)), 0}), 20+w.rand.IntN(2))
				}
				if r := w.step(i, Create{Network: n}); r != nil && r.Fault == "" && !r.Joined {
					promised[r.Network.ID] = true
				}
			}
			w.pass(time.Duration(w.rand.IntN(2000)) * time.Millisecond)
		}
		w.loss, w.crash = 0, 0
		for i, h := range w.hosts {
			for id := range h.use {
				w.step(i, Use{ID: id})
			}
			clear(h.use)
			h.part = 0
		}
		w.meet()
		w.pass(5 * time.Minute)
		all := w.agree(fmt.Sprint("seed ", seed))
		for id := range promised {
			there := slices.ContainsFunc(all, func(s Network) bool { return s.ID == id || slices.Contains(s.Aliases, id) })
			if there && removed[id] || !there && !tried[id] {
				t.Fatalf("seed %d: network %s is there: %v, removed: %v", seed, id, there, removed[id])
			}
		}
	}
}

func create(t *testing.T, w *world, i int, c Create) Network {
	t.Helper()
	r := w.step(i, c)
	if r.Fault != "" {
		t.Fatal(r.Fault)
	}
	return r.Network
}

// The same network created on two hosts is one, at once or apart.
func TestCreateTwice(t *testing.T) {
	w := newWorld(t, 2, 1)
	w.pass(time.Second)
	a := create(t, w, 0, Create{Network: Network{Name: "web"}, IPv6: true})
	if a.Segment == 0 || !netip.MustParsePrefix(DefaultPool).Overlaps(a.Subnet) || a.Subnet.Bits() != PoolBits || a.Subnet6.Bits() != 64 || a.Host != "host0" {
		t.Errorf("%+v", a)
	}
	w.pass(time.Second)
	if r := w.step(1, Create{Network: Network{Name: "web"}}); !r.Joined || r.Network.ID != a.ID {
		t.Errorf("%+v", r)
	}
	w.hosts[1].part = 1
	w.meet()
	b := create(t, w, 0, Create{Network: Network{Name: "db"}})
	w.now = w.now.Add(time.Second)
	c := create(t, w, 1, Create{Network: Network{Name: "db", Internal: true}})
	same := [2]Network{create(t, w, 0, Create{Network: Network{Name: "same"}}), create(t, w, 1, Create{Network: Network{Name: "same"}})}
	if b.Subnet != c.Subnet || b.Segment != c.Segment || b.ID == c.ID {
		t.Errorf("%+v\n%+v", b, c)
	}
	w.step(1, Use{ID: same[1].ID, Containers: 1})
	w.step(0, Use{ID: same[0].ID, Containers: 1})
	w.hosts[1].part = 0
	w.meet()
	w.pass(time.Minute)
	w.agree("together")
	v := w.hosts[1].view
	if s := v.Networks.Get(c.ID); s.Winner != b.ID || !strings.Contains(s.Fault, `another network "db", created earlier on host0`) || s.Segment == b.Segment || s.Subnet != c.Subnet {
		t.Errorf("%+v", s)
	}
	if s := v.Networks.Get(same[0].ID); s != v.Networks.Get(same[1].ID) || s.Fault != "" || len(s.Use) != 2 || s.Segment != same[0].Segment {
		t.Errorf("%+v", s)
	}
	if r := w.step(1, Remove{ID: same[1].ID}); !strings.Contains(r.Fault, "1 on host0, 1 on host1") {
		t.Errorf("%+v", r)
	}
	w.step(0, Use{ID: same[0].ID})
	w.step(1, Use{ID: same[1].ID})
	w.pass(time.Second)
	if r := w.step(1, Remove{ID: same[1].ID}); r.Fault != `the network "same" is still wanted on host0` {
		t.Errorf("%+v", r)
	}
	w.pass(time.Second)
	if r := w.step(0, Remove{ID: same[1].ID}); r.Fault != "" {
		t.Error(r.Fault)
	}
	w.pass(time.Minute)
	if all := w.agree("removed"); len(all) != 3 {
		t.Errorf("%+v", all)
	}
	if s := v.Networks.Get("db"); s == nil || s.ID != b.ID || s.Segment != b.Segment || v.Networks.Get("nobody") != nil {
		t.Errorf("%+v", s)
	}
}

func TestRefusals(t *testing.T) {
	w := newWorld(t, 2, 1)
	prefix := netip.MustParsePrefix
	web := create(t, w, 0, Create{Network: Network{Name: "web", Subnet: prefix("192.168.0.0/24"), Options: map[string]string{"a": "b"}}})
	w.step(1, Use{ID: web.ID, Containers: 2})
	w.pass(time.Second)
	if joined := create(t, w, 1, Create{Network: Network{Name: "web", Options: map[string]string{"com.example.owner": "x"}}}); joined.ID != web.ID {
		t.Errorf("a foreign option leads to another network: %+v", joined)
	}
	for _, c := range []struct {
		in   Input
		want string
	}{
		{Create{Network: Network{Name: "web", Subnet: prefix("192.168.1.0/24")}}, "is different: it has the subnet 192.168.0.0/24"},
		{Create{Network: Network{Name: "web", Internal: true}}, "internal false. Ask for the same, or first remove it on host0, host1. To change it without"},
		{Create{Network: Network{Name: "web", Options: map[string]string{"a": "c"}}}, `the option a "b"`},
		{Create{Network: Network{Name: "x", Subnet: prefix("192.168.0.128/25")}}, `overlaps 192.168.0.0/24 of the network "web", created earlier on host0`},
		{Create{Network: Network{Name: "x", Subnet: prefix("10.32.1.0/24")}}, "overlaps 10.32.0.0/12"},
		{Create{Network: Network{Name: "x", Subnet: prefix("10.32.1.0/24"), Internal: true}}, "outside that range, or share the default network's Ethernet"},
		{Create{Network: Network{Name: "x", Subnet: prefix("10.1.1.0/24"), Shared: true}}, "should be part of 10.32.0.0/12"},
		{Create{Network: Network{Name: "x", Subnet: prefix("10.1.1.1/24")}}, "no host bits"},
		{Create{Network: Network{Name: "x", Range: prefix("10.1.1.0/24")}}, "the address range"},
		{Create{Network: Network{Name: "x", Gateway: netip.MustParseAddr("10.1.1.1")}}, "the gateway"},
		{Create{Network: Network{Name: "x", Subnet6: prefix("fd00::1/64")}}, "the IPv6 subnet"},
		{Create{Network: Network{Name: "x", Labels: map[string]string{"a": strings.Repeat("b", MaxBytes)}}}, "bytes of both"},
		{Create{Network: Network{Name: "x", Labels: map[string]string{"a": "\xff"}}}, "not valid text"},
		{Create{Network: Network{Name: "x y"}}, "letters, digits"},
		{Create{Network: Network{Name: "x"}, Avoid: []netip.Prefix{prefix("10.48.0.0/12")}}, "no free subnet"},
		{Remove{ID: web.ID}, `the network "web" still has containers: 2 on host1. Stop them`},
		{Remove{ID: "web"}, "there is no network"},
	} {
		if r := w.step(0, c.in); !strings.Contains(r.Fault, c.want) {
			t.Errorf("%+v: %q, not %q", c.in, r.Fault, c.want)
		}
	}
	w.step(1, Use{ID: web.ID})
	w.step(1, Want{ID: web.ID})
	w.pass(time.Second)
	if r := w.step(0, Remove{ID: web.ID}); r.Fault != "" {
		t.Error(r.Fault)
	}
	w.pass(2 * sweepDelay)
	if all := w.agree("removed"); len(all) != 0 {
		t.Errorf("%+v", all)
	}
}

// A network that is removed while an unreachable host has containers in it stays as long as they do.
func TestRemovedInUse(t *testing.T) {
	w := newWorld(t, 2, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	w.pass(time.Second)
	w.hosts[1].part = 1
	w.meet()
	w.step(1, Use{ID: web.ID, Containers: 1})
	w.pass(time.Second)
	if r := w.step(0, Remove{ID: web.ID}); r.Fault != "" {
		t.Fatal(r.Fault)
	}
	w.hosts[1].part = 0
	w.meet()
	w.pass(time.Minute)
	s := w.hosts[1].view.Networks.Get(web.ID)
	if s == nil || s.Fault != `the network "web" was removed on host0, and these containers are still in it: 1 on host1` {
		t.Fatalf("%+v", s)
	}
	if next := create(t, w, 0, Create{Network: Network{Name: "web"}}); next.Segment == web.Segment || next.Subnet == web.Subnet {
		t.Errorf("%+v is that of running containers", next)
	}
	w.step(1, Use{ID: web.ID})
	w.pass(time.Second)
	if s := w.hosts[0].view.Networks.Get(web.ID); s != nil {
		t.Errorf("%+v", s)
	}
}

// The containers of an unreachable host count for as long as it answers on the kernel path.
func TestUsedOnKernelPath(t *testing.T) {
	w := newWorld(t, 2, 1)
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	w.pass(time.Second)
	w.step(1, Use{ID: web.ID, Containers: 1})
	w.pass(time.Second)
	w.step(0, Carried{Peers: peer.Carried{hostName(1): true}})
	w.hosts[1].part = 1
	w.meet()
	w.pass(2 * linger)
	if r := w.step(0, Remove{ID: web.ID}); r.Fault == "" {
		t.Fatal("removed while in use")
	}
	w.step(0, Carried{Peers: peer.Carried{hostName(1): false}})
	if r := w.step(0, Remove{ID: web.ID}); r.Fault != "" {
		t.Fatal(r.Fault)
	}
}

// Networks outlive the host that created them, also for hosts that join later. Removed ones are eventually forgotten.
func TestHostsComeAndGo(t *testing.T) {
	w := newWorld(t, 4, 1)
	late := w.hosts[3]
	late.part = 1
	w.meet()
	web := create(t, w, 0, Create{Network: Network{Name: "web"}})
	old := create(t, w, 0, Create{Network: Network{Name: "old"}})
	w.step(0, Remove{ID: old.ID})
	w.pass(time.Second)
	w.hosts[0].part = 2
	w.meet()
	w.pass(10 * time.Second)
	late.part = 0
	w.meet()
	w.pass(time.Second)
	if s := late.view.Networks.Get("web"); s == nil || s.ID != web.ID {
		t.Errorf("%+v", late.view)
	}
	w.hosts[0].part = 0
	w.now = w.now.Add(keepRemoved)
	w.meet()
	w.pass(time.Minute)
	for i, h := range w.hosts {
		if !slices.Equal(slices.Collect(maps.Keys(h.disk)), []string{web.ID}) {
			t.Errorf("host%d has %d records", i, len(h.disk))
		}
	}
}
