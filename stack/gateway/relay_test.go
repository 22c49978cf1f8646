package gateway

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"weave.example/weave/peer/wire"
	"weave.example/weave/stack"
)

var webMAC = stack.MAC{2, 0, 0, 0, 0, 9}

// The links to two separate networks.
var front, back = LinkTo(1), LinkTo(2)

// rig is a Relay with five stations, and its Sink. laptop is connected to another host, and guest is in another subnet. phone is also in
// front and back, office is also in front, and tablet is only there.
type rig struct {
	Relay
	phone, office, laptop, guest, tablet *Station

	events []string
	frames [][]byte // on any link
	ips    [][]byte // to any client
}

func prefixes(texts string) (out []netip.Prefix) {
	for _, text := range strings.Fields(texts) {
		out = append(out, netip.MustParsePrefix(text))
	}
	return out
}

func newRig() *rig {
	resolver := netip.MustParseAddr("10.32.0.0")
	r := &rig{
		phone:  &Station{Addrs: prefixes("10.32.0.1/24 fd00::1/120"), Resolver: resolver},
		office: &Station{Addrs: prefixes("10.32.0.2/24"), Routes: prefixes("192.168.7.0/24"), Resolver: resolver, Exit: true},
		laptop: &Station{Addrs: prefixes("10.32.0.3/24"), Resolver: resolver},
		tablet: &Station{Addrs: prefixes("10.32.0.4/24"), Resolver: resolver},
		guest:  &Station{Addrs: prefixes("10.32.1.1/24"), Resolver: resolver},
	}
	for _, s := range []*Station{r.phone, r.office, r.guest, r.tablet} {
		s.Present.Store(true)
	}
	seats := map[*Station][]Seat{r.tablet: {{Link: front, Addrs: prefixes("10.9.1.4/24")}}}
	for _, s := range []*Station{r.phone, r.office, r.laptop, r.guest} {
		seats[s] = []Seat{{Link: Network, Addrs: s.Addrs}}
	}
	seats[r.phone] = append(seats[r.phone], Seat{Link: front, Addrs: prefixes("10.9.1.1/24 fd09:1::1/64")}, Seat{Link: back, Addrs: prefixes("10.9.2.1/24")})
	seats[r.office] = append(seats[r.office], Seat{Link: front, Addrs: prefixes("10.9.1.2/24")})
	r.Relay = Relay{Table: NewTable(seats), Neighbours: &Neighbours{}, Sink: r, NetworkMTU: 1376}
	return r
}

func (r *rig) ToLink(l Link, packet []byte) {
	f := stack.Frame(bytes.Clone(packet[wire.VnetLen:]))
	text := fmt.Sprint("frame to ", f.Dst())
	if m, ok := stack.ParseResolution(f); ok && m.Answer {
		text = fmt.Sprint(m.Sender, " is at ", m.MAC)
	} else if ok {
		text = fmt.Sprint("who has ", m.Target, " asks ", m.Sender)
	}
	r.events, r.frames = append(r.events, map[Link]string{Network: "network: ", Service: "service: ", front: "front: ", back: "back: "}[l]+text), append(r.frames, f)
}

func (r *rig) ToClient(s *Station, ip []byte) {
	r.events, r.ips = append(r.events, fmt.Sprint(len(ip), " bytes to ", s.Addrs[0].Addr())), append(r.ips, bytes.Clone(ip))
}

func (r *rig) Drop(why Drop) {
	r.events = append(r.events, [Drops]string{"malformed", "spoofed", "destination", "neighbour", "too big"}[why])
}

// expect compares the events since the last call.
func (r *rig) expect(t *testing.T, want ...string) {
	t.Helper()
	if !slices.Equal(r.events, want) {
		t.Errorf("got %q, want %q", r.events, want)
	}
	r.events = nil
}

func (r *rig) from(s *Station, ip []byte) {
	r.FromClient(s, ip)
	r.Flush()
}

func (r *rig) hear(link Link, answer bool, sender, target string) {
	m := stack.Resolution{Answer: answer, MAC: webMAC, Sender: netip.MustParseAddr(sender), Target: netip.MustParseAddr(target)}
	r.FromLink(link, m.Append(withHeader(nil), r.phone.MAC()))
}

// udp returns an IP packet of size bytes that may be fragmented, with the highest hop limit.
func udp(src, dst string, size int) []byte {
	from, to, ip := netip.MustParseAddr(src), netip.MustParseAddr(dst), make([]byte, size)
	if from.Is4() {
		copy(ip, slices.Concat([]byte{0x45, 0, byte(size >> 8), byte(size), 0, 0, 0, 0, 255, 17, 0, 0}, from.AsSlice(), to.AsSlice()))
	} else {
		copy(ip, slices.Concat([]byte{0x60, 0, 0, 0, byte((size - 40) >> 8), byte(size - 40), 17, 255}, from.AsSlice(), to.AsSlice()))
	}
	return ip
}

func unfragmentable(ip []byte) []byte {
	ip[6] = 0x40
	return ip
}

// framed returns an IP packet as it comes from a link.
func framed(to stack.MAC, ip []byte) []byte {
	kind := []byte{8, 0}
	if ip[0]>>4 == 6 {
		kind = []byte{0x86, 0xdd}
	}
	return withHeader(slices.Concat(to[:], webMAC[:], kind, ip))
}

func TestWhereAClientsPacketGoes(t *testing.T) {
	const service = "service: frame to 0e:77:00:00:00:00"
	for _, c := range []struct{ by, src, dst, want string }{
		{"phone", "10.32.0.1", "10.32.0.9", "network: who has 10.32.0.9 asks 10.32.0.1"},
		{"phone", "fd00::1", "fd00::9", "network: who has fd00::9 asks fd00::1"},
		{"phone", "10.32.0.1", "10.32.0.0", service},
		{"phone", "10.32.0.1", "10.32.0.3", "network: frame to 0e:77:0a:20:00:03"},
		{"phone", "10.32.0.1", "192.168.7.5", "network: frame to 0e:77:0a:20:00:02"},
		{"office", "192.168.7.5", "10.32.0.9", "network: who has 10.32.0.9 asks 10.32.0.2"},
		{"office", "10.32.0.2", "198.51.100.1", service},
		{"phone", "10.32.0.1", "198.51.100.1", "destination"},
		{"phone", "10.32.0.1", "10.32.1.9", "destination"},
		{"office", "10.32.0.2", "10.32.1.1", "destination"},
		{"office", "10.32.0.2", "192.168.7.5", "destination"},
		{"guest", "10.32.1.1", "192.168.7.5", "destination"},
		{"office", "10.32.0.2", "224.0.0.251", "destination"},
		{"office", "10.32.0.2", "255.255.255.255", "destination"},
		{"office", "10.32.0.2", "169.254.64.53", "destination"},
		{"phone", "fe80::1", "ff02::2", "destination"},
		{"phone", "10.32.0.3", "10.32.0.9", "spoofed"},
		{"phone", "192.168.7.5", "10.32.0.0", "spoofed"},
		{"phone", "::ffff:10.32.0.1", "fd00::9", "spoofed"},
		{"phone", "10.32.0.1", "10.9.1.9", "front: who has 10.9.1.9 asks 10.9.1.1"},
		{"phone", "fd00::1", "fd09:1::9", "front: who has fd09:1::9 asks fd09:1::1"},
		{"phone", "10.32.0.1", "10.9.2.9", "back: who has 10.9.2.9 asks 10.9.2.1"},
		{"phone", "10.32.0.1", "10.9.1.4", "front: frame to 0e:77:0a:09:01:04"},
		{"phone", "10.32.0.1", "10.32.0.4", "destination"},
		{"phone", "10.9.1.9", "10.9.2.9", "spoofed"},
		{"office", "192.168.7.5", "10.9.1.9", "destination"},
		{"office", "10.32.0.2", "10.32.0.4", "destination"},
		{"tablet", "10.32.0.4", "10.32.0.0", service},
		{"tablet", "10.32.0.4", "10.32.0.9", "destination"},
		{"tablet", "10.32.0.4", "10.32.0.1", "destination"},
		{"tablet", "10.32.0.4", "10.9.2.1", "destination"},
		{"tablet", "10.32.0.4", "192.168.7.5", "destination"},
	} {
		t.Run(c.src+" to "+c.dst, func(t *testing.T) {
			r := newRig()
			r.from(map[string]*Station{"phone": r.phone, "office": r.office, "guest": r.guest, "tablet": r.tablet}[c.by], udp(c.src, c.dst, 100))
			r.expect(t, c.want)
		})
	}
}

func TestAnswersOnlyForPresentStations(t *testing.T) {
	r := newRig()
	r.hear(Network, false, "10.32.0.9", "10.32.0.1")
	r.hear(Network, false, "fe80::9", "fd00::1")
	r.hear(Service, false, "10.32.0.0", "192.168.7.5")
	r.expect(t, "network: 10.32.0.1 is at 0e:77:0a:20:00:01", "network: fd00::1 is at 0e:77:0a:20:00:01", "service: 192.168.7.5 is at 0e:77:0a:20:00:02")
	for _, target := range []string{"10.32.0.3", "10.32.0.7", "192.168.7.5"} {
		r.hear(Network, false, "10.32.0.9", target)
	}
	r.FromLink(Network, framed(r.laptop.MAC(), udp("10.32.0.9", "10.32.0.3", 100)))
	r.FromLink(Network, framed(webMAC, udp("10.32.0.9", "10.32.0.1", 100)))
	r.FromLink(Network, framed(stack.MAC{255, 255, 255, 255, 255, 255}, udp("10.32.0.9", "10.32.0.255", 100)))
	r.expect(t)
	r.FromLink(Network, framed(r.office.MAC(), udp("10.32.0.9", "192.168.7.5", 100)))
	r.expect(t, "100 bytes to 10.32.0.2")
}

func TestNetworksStayApart(t *testing.T) {
	r := newRig()
	r.hear(front, false, "10.9.1.9", "10.9.1.1")
	r.FromLink(front, framed(macOf(prefixes("10.9.1.1/24")), udp("10.9.1.9", "10.9.1.1", 100)))
	r.expect(t, "front: 10.9.1.1 is at 0e:77:0a:09:01:01", "100 bytes to 10.32.0.1")
	if _, dst, _ := addresses(framed(webMAC, r.ips[0])[wire.VnetLen:]); dst != r.phone.Addrs[0].Addr() {
		t.Errorf("the client gets a packet for %v", dst)
	}

	r.hear(back, false, "10.9.2.9", "10.9.1.1")
	r.hear(front, false, "10.9.1.9", "10.32.0.1")
	r.hear(Network, false, "10.32.0.9", "10.32.0.4")
	r.FromLink(front, framed(r.phone.MAC(), udp("10.9.1.9", "10.32.0.1", 100)))
	r.FromLink(Network, framed(r.tablet.MAC(), udp("10.32.0.9", "10.32.0.4", 100)))
	r.expect(t)

	r.FromLink(front, framed(macOf(prefixes("10.9.1.1/24")), udp("10.9.2.9", "10.9.1.1", 100)))
	r.FromLink(front, framed(macOf(prefixes("10.9.1.1/24")), udp("10.32.0.0", "10.9.1.1", 100)))
	r.FromLink(Network, framed(r.phone.MAC(), udp("10.9.2.9", "10.32.0.1", 100)))
	r.expect(t, "spoofed", "spoofed", "spoofed")

	r.from(r.phone, udp("10.32.0.1", "10.9.2.9", 100))
	r.hear(front, true, "10.9.2.9", "10.9.1.1") // does not get the waiting packet
	r.expect(t, "back: who has 10.9.2.9 asks 10.9.2.1")
}

func TestResolution(t *testing.T) {
	const ask, sent = "network: who has 10.32.0.9 asks 10.32.0.1", "network: frame to 02:00:00:00:00:09"
	r := newRig()
	send := func(after time.Duration) {
		r.Now += after
		r.from(r.phone, udp("10.32.0.1", "10.32.0.9", 100))
	}
	send(0)
	send(0)
	send(askEvery)
	r.expect(t, ask, ask)
	r.hear(Network, true, "10.32.0.9", "10.32.0.1")
	r.expect(t, sent, sent, sent)
	send(trustFor - 1)
	r.expect(t, sent)
	send(1) // an old MAC is used while it is checked
	r.expect(t, ask, sent)
	send(awaitFor + time.Second)
	r.expect(t, ask)
}

func TestScanIsBounded(t *testing.T) {
	r := newRig()
	r.phone.Addrs[0] = netip.MustParsePrefix("10.32.0.1/12") // also that of its seat
	a := netip.MustParseAddr("10.33.0.0")
	for range 5000 {
		a = a.Next()
		r.from(r.phone, udp("10.32.0.1", a.String(), 1280))
	}
	if len(r.frames) != asksPerSecond || len(r.Neighbours.known) != asksPerSecond {
		t.Errorf("%d questions and %d entries in one second", len(r.frames), len(r.Neighbours.known))
	}
	r.events = nil
	r.from(r.office, udp("10.32.0.2", "10.32.0.9", 100))
	r.expect(t, "network: who has 10.32.0.9 asks 10.32.0.2")
	if r.Neighbours.sweep(awaitFor + 1); len(r.Neighbours.known) != 0 || r.Neighbours.waiting != 0 {
		t.Errorf("%d entries and %d bytes are left", len(r.Neighbours.known), r.Neighbours.waiting)
	}
}

func TestMTU(t *testing.T) {
	const toLaptop, toWeb = "network: frame to 0e:77:0a:20:00:03", "network: frame to 02:00:00:00:00:09"
	r := newRig()
	r.FromLink(Network, framed(r.phone.MAC(), udp("10.32.0.9", "10.32.0.1", 1281)))
	r.expect(t, "1276 bytes to 10.32.0.1", "25 bytes to 10.32.0.1")
	r.FromLink(Network, framed(r.phone.MAC(), unfragmentable(udp("10.32.0.9", "10.32.0.1", 1281))))
	r.FromLink(Network, framed(r.phone.MAC(), udp("fd00::9", "fd00::1", 1281)))
	r.expect(t, "too big", toWeb, "too big", toWeb)
	if got := binary.BigEndian.Uint16(r.frames[0][stack.HeaderLen+26:]); got != MTU {
		t.Errorf("the error reports an MTU of %d", got)
	}
	r.from(r.phone, udp("10.32.0.1", "10.32.0.3", 1400))
	r.expect(t, toLaptop, toLaptop)
	r.from(r.phone, unfragmentable(udp("10.32.0.1", "10.32.0.3", 1400)))
	r.expect(t, "too big", "56 bytes to 10.32.0.1")
}

func TestMSS(t *testing.T) {
	syn := func(src, dst string) []byte {
		ip := udp(src, dst, 44)
		ip[9], ip[32], ip[33] = 6, 6<<4, 2
		copy(ip[40:], []byte{2, 4, 0x05, 0xb4})
		return ip
	}
	r := newRig()
	r.from(r.phone, syn("10.32.0.1", "10.32.0.3"))
	r.FromLink(Network, framed(r.phone.MAC(), syn("10.32.0.9", "10.32.0.1")))
	for _, ip := range [][]byte{r.frames[0][stack.HeaderLen:], r.ips[0]} {
		if got := binary.BigEndian.Uint16(ip[42:]); got != MTU-40 {
			t.Errorf("MSS %d", got)
		}
	}
}

func TestClientCannotSendNeighbourDiscovery(t *testing.T) {
	r := newRig()
	r.hear(Network, false, "fd00::9", "fd00::1")
	forged := stack.Resolution{Answer: true, MAC: r.phone.MAC(), Sender: netip.MustParseAddr("fd00::1"), Target: netip.MustParseAddr("fd00::9")}
	r.events = nil
	r.from(r.phone, forged.Append(nil, webMAC)[stack.HeaderLen:])
	r.expect(t, "network: frame to 02:00:00:00:00:09") // not recognised as an advertisement
}

// check verifies the output for any input: frames carry their station's addresses, packets fit, and the cache counts its bytes.
func (r *rig) check(t interface{ Errorf(string, ...any) }) {
	for _, f := range r.frames {
		_, resolves := stack.ParseResolution(f)
		if src, _, ok := addresses(f); ok && !resolves && (r.Table.seatAt(src) == nil || !r.Table.seatAt(src).station.Present.Load()) {
			t.Errorf("a frame has the source %v", src)
		}
	}
	if slices.ContainsFunc(r.ips, func(ip []byte) bool { return len(ip) > MTU }) {
		t.Errorf("a packet for a client exceeds the MTU")
	}
	waiting := 0
	for _, e := range r.Neighbours.known {
		waiting += len(slices.Concat(e.waiting...))
	}
	if waiting != r.Neighbours.waiting {
		t.Errorf("%d bytes wait, counted as %d", waiting, r.Neighbours.waiting)
	}
}

func TestAnyTraffic(t *testing.T) {
	families := [][]string{{"10.32.0.0", "10.32.0.1", "10.32.0.2", "10.32.0.3", "10.32.0.9", "192.168.7.5", "198.51.100.1", "10.9.1.1", "10.9.1.9"}, {"fd00::1", "fd00::9", "fd09:1::9", "ff02::1"}}
	rapid.Check(t, func(t *rapid.T) {
		r := newRig()
		for range 50 {
			address := rapid.SampledFrom(rapid.SampledFrom(families).Draw(t, "family"))
			src, dst, s := address.Draw(t, "src"), address.Draw(t, "dst"), rapid.SampledFrom([]*Station{r.phone, r.office}).Draw(t, "station")
			ip, link := udp(src, dst, rapid.IntRange(48, 3000).Draw(t, "size")), rapid.SampledFrom([]Link{Network, Service, front}).Draw(t, "link")
			switch r.Now += time.Duration(rapid.IntRange(0, 2000).Draw(t, "ms")) * time.Millisecond; rapid.IntRange(0, 2).Draw(t, "what") {
			case 0:
				r.from(s, ip)
			case 1:
				r.FromLink(link, framed(s.MAC(), ip))
			case 2:
				r.hear(link, rapid.Bool().Draw(t, "answer"), src, dst)
			}
		}
		r.check(t)
	})
}

func FuzzRelay(f *testing.F) {
	f.Add(udp("10.32.0.1", "10.32.0.3", 1400), framed(newRig().phone.MAC(), udp("10.32.0.9", "10.32.0.1", 1300)))
	f.Add(udp("fd00::1", "fd00::9", 60), framed(newRig().phone.MAC(), udp("fd00::9", "fd00::1", 1300)))
	f.Add(udp("fd00::1", "fd09:1::9", 60), framed(macOf(prefixes("10.9.1.1/24")), udp("10.9.1.9", "10.9.1.1", 1300)))
	f.Fuzz(func(t *testing.T, plain, packet []byte) {
		r := newRig()
		r.from(r.phone, plain)
		r.FromLink(Network, bytes.Clone(packet))
		r.FromLink(front, bytes.Clone(packet))
		r.check(t)
	})
}
