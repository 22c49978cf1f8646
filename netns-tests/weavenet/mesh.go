package weavenet

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

const (
	greeting    = "weave\x01\x02" // the original's first bytes: its protocol, and the range of versions
	gossipEvery = 100 * time.Millisecond
	redialAfter = 2 * time.Second
)

// A member identifies a peer.
type member struct{ Name, NickName string }

// A peer is a member with its connections, as the report shows it.
type peer struct {
	member
	Connections []connection
}

type connection struct {
	member
	Address               netip.AddrPort
	Outbound, Established bool
}

// gossip is all that one peer tells another.
type gossip struct {
	peer
	Password string
	Ring     []part
	Wants    netip.Prefix
	Names    []entry
}

// A link is a TCP connection with the latest gossip from it.
type link struct {
	gossip
	remote   netip.AddrPort
	outbound bool
}

// joinMesh accepts connections, and keeps dialling the targets and the peers of peers.
func (d *daemon) joinMesh() {
	l := must(net.Listen("tcp", fmt.Sprint(":", d.port)))
	go func() {
		for {
			go d.talk(must(l.Accept()), false)
		}
	}()
	go func() {
		tried := map[netip.Addr]time.Time{}
		for tick := time.Tick(gossipEvery); ; <-tick {
			for _, addr := range d.missing() {
				if time.Since(tried[addr]) > redialAfter {
					tried[addr] = time.Now()
					go d.dial(addr)
				}
			}
		}
	}()
}

func (d *daemon) dial(addr netip.Addr) {
	if c, err := net.DialTimeout("tcp", fmt.Sprint(addr, ":", d.port), redialAfter); err == nil {
		d.talk(c, true)
	}
}

// missing returns the targets and the peers of peers to which there is no link.
func (d *daemon) missing() (all []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range d.targets {
		all = append(all, netip.MustParseAddr(strings.TrimSuffix(t, fmt.Sprint(":", d.port))))
	}
	for _, l := range d.live() {
		for _, c := range l.Connections {
			if c.member != d.Self {
				all = append(all, c.Address.Addr())
			}
		}
	}
	return slices.DeleteFunc(all, d.connected)
}

// talk exchanges gossip until the connection ends.
func (d *daemon) talk(c net.Conn, outbound bool) {
	defer c.Close()
	_, _ = io.WriteString(c, greeting)
	got := make([]byte, len(greeting))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != greeting {
		return
	}
	go d.tell(c)
	l := &link{remote: netip.MustParseAddrPort(c.RemoteAddr().String()), outbound: outbound}
	for in := json.NewDecoder(c); ; {
		var g gossip
		if in.Decode(&g) != nil || g.Password != d.password {
			break
		}
		d.mu.Lock()
		if l.gossip = g; !slices.Contains(d.links, l) {
			d.links = append(d.links, l)
		}
		if d.merge(g.Ring...); g.Wants.IsValid() {
			d.donate(g.member, g.Wants)
		}
		d.mu.Unlock()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.links = slices.DeleteFunc(d.links, func(other *link) bool { return other == l })
}

func (d *daemon) tell(c net.Conn) {
	for tick := time.Tick(gossipEvery); ; <-tick {
		d.mu.Lock()
		text := must(json.Marshal(gossip{d.describe(), d.password, d.Ring, d.wants, d.names}))
		d.mu.Unlock()
		if _, err := c.Write(text); err != nil {
			return
		}
	}
}

// connected reports whether a host has a link. The caller holds d.mu.
func (d *daemon) connected(addr netip.Addr) bool {
	return slices.ContainsFunc(d.links, func(l *link) bool { return l.remote.Addr() == addr })
}

// live returns one link to each other peer. The caller holds d.mu.
func (d *daemon) live() []*link {
	all := slices.DeleteFunc(slices.Clone(d.links), func(l *link) bool { return l.member == d.Self })
	slices.SortStableFunc(all, func(a, b *link) int { return cmp.Compare(a.Name, b.Name) })
	return slices.CompactFunc(all, func(a, b *link) bool { return a.Name == b.Name })
}

// describe returns this peer. The caller holds d.mu.
func (d *daemon) describe() peer {
	p := peer{member: d.Self}
	for _, l := range d.live() {
		p.Connections = append(p.Connections, connection{l.member, l.remote, l.outbound, true})
	}
	return p
}

// peers returns this peer and the live ones. The caller holds d.mu.
func (d *daemon) peers() []peer {
	all := []peer{d.describe()}
	for _, l := range d.live() {
		all = append(all, l.peer)
	}
	return all
}
