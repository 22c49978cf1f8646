package capture

import (
	"cmp"
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/runtime"
)

const (
	// surveyDelay is how long packets of an unknown station wait for the survey to name it.
	surveyDelay = 1500 * time.Millisecond
	maxEntries  = 1 << 16 // of each map in a labeller
)

// A labeller names the ends of packets. It keeps the names of containers that have ended, because their packets may still be under way.
type labeller struct {
	changed chan struct{}

	mu        sync.Mutex
	stations  map[station]string
	addresses map[address]owner

	// Only annotate uses these.
	segments  []uint16 // by interface
	announced map[netip.Addr]string
	awaited   map[station]bool
	patience  *rate.Limiter // for waits in vain, which a container could cause by forging addresses
}

type address struct {
	segment uint16
	ip      netip.Addr
}

// An owner has an address. Its MAC address is zero if the survey does not tell it.
type owner struct {
	name string
	mac  [6]byte
}

func newLabeller(s api.Survey) *labeller {
	d := &labeller{
		changed: make(chan struct{}, 1), stations: map[station]string{}, addresses: map[address]owner{},
		announced: map[netip.Addr]string{}, awaited: map[station]bool{}, patience: rate.NewLimiter(rate.Every(20*surveyDelay), 3),
	}
	d.update(s.Hosts, &s.Catalogue)
	return d
}

// update learns the names in a change of the survey. The catalogue may be nil.
func (d *labeller) update(hosts []api.Host, catalogue *api.Catalogue) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range hosts {
		d.learn(h.Label(), 0, h.Name, h.Addresses) // a host's name is its MAC address
		for _, c := range h.Joined {
			d.learn(h.Label(), c.Segment, c.MAC, c.Addresses)
		}
		for _, c := range h.Containers {
			d.learn(c.Name+"@"+h.Label(), c.Segment, c.MAC, c.Addresses)
		}
	}
	if catalogue != nil {
		for _, c := range catalogue.Clients {
			for _, ip := range c.Addresses {
				put(d.addresses, address{0, ip}, owner{name: limited(c.Name)})
			}
		}
	}
	queue.Wake(d.changed)
}

func (d *labeller) learn(name string, segment uint16, mac string, prefixes []netip.Prefix) {
	o := owner{name: limited(name)}
	if parsed, _ := net.ParseMAC(mac); len(parsed) == len(o.mac) {
		o.mac = [6]byte(parsed)
		put(d.stations, station{segment, o.mac}, o.name)
	}
	for _, p := range prefixes {
		put(d.addresses, address{segment, p.Addr()}, o)
	}
}

// put sets an entry of a map, unless that would make it too large.
func put[K comparable, V any](m map[K]V, key K, value V) {
	if _, has := m[key]; has || len(m) < maxEntries {
		m[key] = value
	}
}

// An end is the source or destination of a frame. Its IP address is invalid if the frame has none.
type end struct {
	station
	ip netip.Addr
}

// endsOf returns the ends of a frame, or false if it is too short.
func endsOf(segment uint16, frame []byte) (src, dst end, ok bool) {
	const header = 14
	if len(frame) < header {
		return src, dst, false
	}
	src.station, dst.station = station{segment, [6]byte(frame[6:])}, station{segment, [6]byte(frame)}
	var from, to, size int
	switch binary.BigEndian.Uint16(frame[12:]) {
	case 0x0800: // IPv4
		from, to, size = 12, 16, 4
	case 0x0806: // ARP
		from, to, size = 14, 24, 4
	case 0x86dd: // IPv6
		from, to, size = 8, 24, 16
	}
	if packet := frame[header:]; len(packet) >= to+size {
		src.ip, _ = netip.AddrFromSlice(packet[from:][:size])
		dst.ip, _ = netip.AddrFromSlice(packet[to:][:size])
	}
	return src, dst, true
}

// lookup returns the names of an end's IP address and of its station, or "". settled is false if the survey may be behind.
func (d *labeller) lookup(e end) (ofIP, ofStation string, settled bool) {
	if e.ip == runtime.ServiceAddress() {
		return "weave-dns", "", true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	o, ofStation := d.addresses[address{e.segment, e.ip}], d.stations[e.station]
	return o.name, ofStation, ofStation != "" || e.mac[0]&1 != 0 || o.name != "" && o.mac == [6]byte{}
}

// await is like lookup, but gives the survey time to report a container that has just started. Its address may have been another's.
func (d *labeller) await(ctx context.Context, e end) (ofIP, ofStation string) {
	ofIP, ofStation, settled := d.lookup(e)
	if settled || d.awaited[e.station] || d.patience.Tokens() < 1 {
		return ofIP, ofStation
	}
	put(d.awaited, e.station, true)
	ctx, cancel := context.WithTimeout(ctx, surveyDelay)
	defer cancel()
	for !settled {
		select {
		case <-d.changed:
			ofIP, ofStation, settled = d.lookup(e)
		case <-ctx.Done():
			d.patience.Allow()
			return ofIP, ofStation
		}
	}
	return ofIP, ofStation
}

// describe returns an end for a comment, and the name of its IP address if it has one.
func (d *labeller) describe(ctx context.Context, e end) (text, name string) {
	ofIP, ofStation := d.await(ctx, e)
	switch {
	case ofIP != "":
		return ofIP, ofIP
	case ofStation != "" && e.ip.IsGlobalUnicast():
		return e.ip.String() + " via " + ofStation, ""
	case ofStation != "":
		return ofStation, ""
	case e.ip.IsValid():
		return e.ip.String(), ""
	}
	return net.HardwareAddr(e.mac[:]).String(), ""
}

// annotate names interfaces and packets, and adds the names of addresses before their first use.
func (d *labeller) annotate(ctx context.Context, events []api.CaptureEvent) (out []api.CaptureEvent) {
	for _, e := range events {
		if i := e.Opened; i != nil {
			d.segments = append(d.segments, i.Segment)
			if i.ID != "" {
				_, name := d.await(ctx, end{station: station{i.Segment, i.MAC}})
				i.Name = cmp.Or(name, i.ID+"@"+i.Name)
			}
		}
		if e.Packet != nil {
			if names := d.comment(ctx, e.Packet); names != nil {
				out = append(out, api.CaptureEvent{Names: names})
			}
		}
		out = append(out, e)
	}
	return out
}

// comment sets a packet's comment, and returns the names that the reader does not have yet.
func (d *labeller) comment(ctx context.Context, p *api.CapturedPacket) (names map[netip.Addr]string) {
	describe := func(e end) string {
		text, name := d.describe(ctx, e)
		if name != "" && d.announced[e.ip] != name {
			if put(d.announced, e.ip, name); names == nil {
				names = map[netip.Addr]string{}
			}
			names[e.ip] = name
		}
		return text
	}
	p.Comment = ""
	if src, dst, ok := endsOf(d.segments[p.Interface], p.Data); ok {
		p.Comment = describe(src) + " -> " + describe(dst)
	}
	return names
}
