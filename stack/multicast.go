package stack

import "maps"

// route says where a multicast frame goes.
type route uint8

const (
	routeMembers route = iota // data: to the group's members
	routeAll                  // to every port
	routeRouters              // to local routers, and to all peers for their routers; to every port while no router is known
	routeKnown                // like routeRouters, but never to other local ports
)

// multicast decides on a frame for a group address. It forwards to the group's members if they are known, and floods otherwise.
func (s *Switch) multicast(p *plan, now Stamp, f Frame, in Port) Verdict {
	kind := p.kind(in)
	if f.dstBits() == macBroadcast {
		return s.flood(p.groups, p, now, in, broadcasts)
	}
	pkt, vlan, ok := parsePacket(f)
	if !ok {
		return s.flood(p.groups, p, now, in, multicasts)
	}
	key := newSegmentKey(vlan, pkt.dst)
	switch r := s.control(now, key, &pkt, in); r {
	case routeMembers:
		seg := p.segments[key]
		if seg == nil || now >= seg.until || pkt.dst.isLinkScope() {
			break
		}
		if o := seg.groups[pkt.dst]; o != nil {
			return s.spread(o.from(in, kind), Group, DropNoMember)
		}
	case routeRouters, routeKnown:
		if seg := p.segments[key]; seg != nil && seg.reports != nil {
			return s.spread(seg.reports.from(in, kind), Group, DropNoRouter)
		}
		if r == routeKnown {
			return s.flood(p.peers, p, now, in, multicasts)
		}
	case routeAll:
	}
	return s.flood(p.groups, p, now, in, multicasts)
}

// control learns from IGMP, MLD and PIM packets and returns a packet's route. IGMPv1, IGMPv2 and MLDv1 reports must not reach other
// members, which would suppress their own reports and stay unknown (RFC 4541 section 2.1.1 point 1). All peers must receive them, since
// each tracks members itself. IGMPv3 and MLDv2 have no report suppression.
//
// Each IPv6 interface reports its link-scope groups when its carrier returns. After a restart, flooding those reports would take time in
// the square of the number of containers, and no router forwards such groups.
func (s *Switch) control(now Stamp, key segmentKey, pkt *packet, in Port) route {
	var m message
	ok := true
	switch {
	case pkt.proto == protoIGMP && pkt.dst.is4():
		if m, ok = parseIGMP(pkt); !ok {
			s.badIGMP.Add(1)
		}
	case pkt.proto == protoICMPv6 && !pkt.dst.is4() && len(pkt.body) > 0 && isMLD(pkt.body[0]):
		if m, ok = parseMLD(pkt); !ok {
			s.badMLD.Add(1)
		}
	case pkt.proto == protoPIM && pkt.whole && pkt.dst.isLinkScope():
		m.kind = msgRouter
	default:
		return routeMembers
	}
	if !ok {
		return routeAll
	}
	s.observe(now, key, &m, in)
	if m.kind == msgReport || m.kind == msgLeave {
		return routeRouters
	}
	if m.kind == msgRecords && m.linkScope() {
		return routeKnown
	}
	return routeAll
}

// observe updates the snooping state from a message. It ignores leaves: a member expires when it stops answering queries. That is late but
// never too early, and makes a forged leave harmless.
func (s *Switch) observe(now Stamp, key segmentKey, m *message, in Port) {
	if m.kind == msgOther || m.kind == msgLeave {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.plan.Load()
	if p.kind(in) == 0 {
		return // the port was removed concurrently
	}
	switch m.kind {
	case msgGeneralQuery:
		if d := s.snoop.domain(key); d != nil && d.query(p, in, now, m.resp) {
			s.publish(key, d)
		}
	case msgRouter:
		if d := s.snoop.domain(key); d != nil && d.router(in, now) {
			s.publish(key, d)
		}
	case msgReport:
		s.join(now, key, []groupAddr{m.group}, in)
	case msgRecords:
		s.join(now, key, m.joined(), in)
	}
}

// join records group members behind a port. It skips link-scope groups, which are always flooded.
func (s *Switch) join(now Stamp, key segmentKey, groups []groupAddr, in Port) {
	var news []groupAddr
	var d *domain
	for _, g := range groups {
		if g.isLinkScope() {
			continue
		}
		if d == nil {
			d = s.snoop.domain(key)
		}
		changed, refused := false, true
		if d != nil {
			changed, refused = s.snoop.join(d, g, in, now)
		}
		if refused {
			s.groupsRefused.Add(1)
		}
		if changed {
			news = append(news, g)
		}
	}
	switch len(news) {
	case 0:
	case 1:
		s.publishGroup(key, d, news[0])
	default:
		s.publish(key, d)
	}
}

// publish replaces a domain in the plan. A nil domain removes it.
func (s *Switch) publish(key segmentKey, d *domain) {
	next := *s.plan.Load()
	next.segments = maps.Clone(next.segments)
	if d == nil {
		delete(next.segments, key)
	} else {
		next.segments[key] = d.segment(&next)
	}
	s.plan.Store(&next)
}

// publishGroup replaces one group of a domain in the plan. It is cheaper than publish, and joins are the most frequent change.
func (s *Switch) publishGroup(key segmentKey, d *domain, g groupAddr) {
	old := s.plan.Load().segments[key]
	if old == nil {
		s.publish(key, d)
		return
	}
	next := *s.plan.Load()
	seg := *old
	seg.groups = maps.Clone(old.groups)
	seg.groups[g] = d.outlet(&next, g)
	next.segments = maps.Clone(next.segments)
	next.segments[key] = &seg
	s.plan.Store(&next)
}
