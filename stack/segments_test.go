package stack

import (
	"maps"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// oracleSegments is a naive reference for Segments: every segment is a separate switch with all peers.
type oracleSegments struct {
	each  map[SegmentID]*oracle
	where map[Port]SegmentID // of local ports
	peers map[Port]bool
}

func newOracle() *oracle {
	return &oracle{
		capacity: 8, maxGroups: 4, maxAge: 600,
		ports: map[Port]PortKind{}, macs: map[MAC]Entry{}, domains: map[[2]int]*oracleDomain{}, flooded: map[oracleFlood]uint32{},
	}
}

func (o *oracleSegments) join(p Port, id SegmentID) {
	if o.each[id] == nil {
		o.each[id] = newOracle()
		for peer := range o.peers {
			o.each[id].ports[peer] = Remote
		}
	}
	o.where[p], o.each[id].ports[p] = id, Local
}

func (o *oracleSegments) leave(p Port) {
	id := o.where[p]
	delete(o.where, p)
	o.each[id].removePort(p)
	for _, other := range o.where {
		if other == id {
			return
		}
	}
	delete(o.each, id)
}

// Each segment switches in isolation. No frame, address or membership leaks into another, whatever the frame contains, VLAN tags included.
func TestSegmentsEqualOracle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := &oracleSegments{each: map[SegmentID]*oracle{}, where: map[Port]SegmentID{}, peers: map[Port]bool{}}
		s := NewSegments(Config{Capacity: 8, MaxGroups: 4, Seed: rapid.Uint64().Draw(t, "seed")})
		drawLocal := rapid.Custom(func(t *rapid.T) Port { return Port(rapid.IntRange(1, 6).Draw(t, "local")) })
		drawPeer := rapid.Custom(func(t *rapid.T) Port { return Port(rapid.IntRange(11, 13).Draw(t, "peer")) })
		drawSegment := rapid.SampledFrom([]SegmentID{1, 2, LastSegment})
		now := 0
		join := func(p Port, id SegmentID) {
			if _, there := o.where[p]; !there {
				s.AddLocal(id, p)
				o.join(p, id)
			}
		}
		for p, id := range []SegmentID{1, 1, 2, 2} {
			join(Port(p+1), id)
		}
		t.Repeat(map[string]func(*rapid.T){
			"join": func(t *rapid.T) { join(drawLocal.Draw(t, "port"), drawSegment.Draw(t, "segment")) },
			"leave": func(t *rapid.T) {
				if p := drawLocal.Draw(t, "port"); o.where[p] != 0 {
					s.RemoveLocal(o.where[p], p)
					o.leave(p)
				}
			},
			"peer comes": func(t *rapid.T) {
				p := drawPeer.Draw(t, "port")
				s.AddPeer(p, false)
				for _, each := range o.each {
					each.ports[p] = Remote
				}
				o.peers[p] = true
			},
			"peer goes": func(t *rapid.T) {
				p := drawPeer.Draw(t, "port")
				s.RemovePeer(p)
				for _, each := range o.each {
					each.removePort(p)
				}
				delete(o.peers, p)
			},
			"wait": func(t *rapid.T) {
				now += rapid.SampledFrom([]int{1, 11, 255, 600}).Draw(t, "seconds")
				s.Age(Stamp(now))
				for _, each := range o.each {
					each.age(now)
				}
			},
			"frames": func(t *rapid.T) {
				for range rapid.IntRange(1, 10).Draw(t, "frames") {
					in := rapid.OneOf(drawLocal, drawPeer).Draw(t, "in")
					id := o.where[in]
					if in > 10 {
						id = drawSegment.Draw(t, "segment") // chosen by the peer
					}
					f, m := drawFrame(t)
					sw := s.Of(id)
					if sw == nil {
						if o.each[id] != nil {
							t.Fatalf("segment %d has ports and no switch", id)
						}
						continue
					}
					v := sw.Decide(Stamp(now), f, in)
					want := o.each[id].decide(now, m, in)
					if diff := gocmp.Diff(want, outcome{Action: v.Action, Reason: v.Reason, Ports: outs(v)}); diff != "" {
						t.Fatalf("second %d, segment %d, port %d, %+v (-oracle +switch):\n%s", now, id, in, m, diff)
					}
				}
			},
			"": func(t *rapid.T) {
				for id, each := range o.each {
					agree(t, s.Of(id), each)
				}
				if used := s.InUse(); len(used) != len(o.each) {
					t.Fatalf("in use: %v; want %v", used, maps.Keys(o.each))
				}
			},
		})
	})
}

// A segment's counters survive its removal.
func TestSegmentsKeepCounters(t *testing.T) {
	s := NewSegments(Config{})
	sw := s.AddLocal(7, 1)
	sw.Decide(1, frameOf(number(2), number(1), EtherTypeIPv4), 1) // dropped: there is no other port
	s.RemoveLocal(7, 1)
	if s.Of(7) != nil || s.Counters().Drops[DropNoPort] != 1 {
		t.Fatalf("%v, %+v", s.Of(7), s.Counters())
	}
	if sw := s.AddLocal(7, 2); len(sw.MACs()) != 0 {
		t.Fatalf("an address of before is known: %v", sw.MACs())
	}
}
