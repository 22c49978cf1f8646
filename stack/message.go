package stack

import (
	"encoding/binary"

	"weave.example/weave/internal/util/inetsum"
)

// messageKind classifies IGMP and MLD messages by their meaning for a switch.
type messageKind uint8

const (
	msgOther        messageKind = iota // ignored: group-specific queries and unknown types
	msgGeneralQuery                    // every member answers within resp seconds
	msgReport                          // one member of one group; other members that hear it suppress their reports
	msgLeave                           // a member leaves; only routers may receive it
	msgRecords                         // IGMPv3 or MLDv2 report: many groups, no suppression
	msgRouter                          // a PIM message, which reveals a router
)

// message is a validated IGMP or MLD message.
type message struct {
	kind    messageKind
	resp    Stamp     // msgGeneralQuery: maximum response time in seconds, rounded up
	group   groupAddr // msgReport: the group
	records []byte    // msgRecords: the group records, with count and lengths validated
	width   int       // msgRecords: address length in bytes
}

// IGMP types: RFC 1112 appendix I, RFC 2236 section 2, RFC 3376 section 4.
const (
	igmpQuery    = 0x11
	igmpReportV1 = 0x12
	igmpReportV2 = 0x16
	igmpLeave    = 0x17
	igmpReportV3 = 0x22
)

// parseIGMP parses an IGMP message. It returns false if the message is malformed.
//
//	v1, v2  type (1) | response time (1) | checksum (2) | group (4)
//	v3      query: then flags (1) | interval (1) | number of sources (2) | sources, 4 each
//	        report: type (1) | - (1) | checksum (2) | - (2) | number of records (2) | records
func parseIGMP(p *packet) (message, bool) {
	b := p.body
	if !p.whole || len(b) < 8 || inetsum.Checksum(0, b) != 0 {
		return message{}, false
	}
	switch b[0] {
	case igmpQuery:
		return parseIGMPQuery(p)
	case igmpReportV1, igmpReportV2:
		g, ok := readGroup(b[4:], 4)
		return message{kind: msgReport, group: g}, ok
	case igmpLeave:
		_, ok := readGroup(b[4:], 4)
		return message{kind: msgLeave}, ok
	case igmpReportV3:
		records, ok := cutRecords(b[8:], int(binary.BigEndian.Uint16(b[6:])), 4)
		return message{kind: msgRecords, records: records, width: 4}, ok
	}
	return message{}, true
}

// parseIGMPQuery distinguishes the versions by length (RFC 3376 section 7.1). A general query counts only if it goes to all hosts and has a
// source address: 0.0.0.0 marks a switch's own query (RFC 4541 section 2.1.1 point 1b).
func parseIGMPQuery(p *packet) (message, bool) {
	b := p.body
	tenths := uint32(b[1])
	switch {
	case len(b) == 8 && tenths == 0:
		tenths = 100 // IGMPv1
	case len(b) == 8:
	case len(b) < 12 || len(b) < 12+4*int(binary.BigEndian.Uint16(b[10:])):
		return message{}, false
	default:
		tenths = expandFloat(tenths, 4)
	}
	if binary.BigEndian.Uint32(b[4:]) != 0 {
		_, ok := readGroup(b[4:], 4)
		return message{}, ok
	}
	if len(b) > 8 && binary.BigEndian.Uint16(b[10:]) != 0 {
		return message{}, false // sources without a group: hosts do not answer
	}
	allHosts := group4([]byte{224, 0, 0, 1})
	if p.dst != allHosts || p.src == group4(make([]byte, 4)) {
		return message{}, true
	}
	return message{kind: msgGeneralQuery, resp: Stamp(tenths+9) / 10}, true
}

// MLD types, carried in ICMPv6: RFC 2710 section 3.1, RFC 3810 section 5.
const (
	mldQuery    = 130
	mldReportV1 = 131
	mldDone     = 132
	mldReportV2 = 143
)

func isMLD(icmpType byte) bool {
	return icmpType >= mldQuery && icmpType <= mldDone || icmpType == mldReportV2
}

// parseMLD parses an MLD message. It returns false if the message is malformed.
//
//	v1  type (1) | code (1) | checksum (2) | response time, ms (2) | - (2) | group (16)
//	v2  query: then flags (1) | interval (1) | number of sources (2) | sources, 16 each
//	    report: type (1) | - (1) | checksum (2) | - (2) | number of records (2) | records
func parseMLD(p *packet) (message, bool) {
	b := p.body
	if !p.whole || len(b) < 8 || inetsum.Checksum(p.pseudoSum(len(b)), b) != 0 {
		return message{}, false
	}
	if b[0] == mldReportV2 {
		records, ok := cutRecords(b[8:], int(binary.BigEndian.Uint16(b[6:])), 16)
		return message{kind: msgRecords, records: records, width: 16}, ok
	}
	if len(b) < 24 {
		return message{}, false
	}
	switch b[0] {
	case mldQuery:
		return parseMLDQuery(p)
	case mldReportV1:
		g, ok := readGroup(b[8:], 16)
		return message{kind: msgReport, group: g}, ok
	case mldDone:
		_, ok := readGroup(b[8:], 16)
		return message{kind: msgLeave}, ok
	}
	return message{}, true
}

// parseMLDQuery distinguishes the versions by length (RFC 3810 section 8.1). A general query counts only if hosts must answer it: to all
// nodes, from a link-local address, with hop limit 1 and a Router Alert (sections 5.1.14 and 6.2).
func parseMLDQuery(p *packet) (message, bool) {
	b := p.body
	ms := uint32(binary.BigEndian.Uint16(b[4:]))
	switch {
	case len(b) == 24:
	case len(b) < 28 || len(b) < 28+16*int(binary.BigEndian.Uint16(b[26:])):
		return message{}, false
	default:
		ms = expandFloat(ms, 12)
	}
	if g, ok := readGroup(b[8:], 16); g != (groupAddr{}) {
		return message{}, ok
	}
	if len(b) > 24 && binary.BigEndian.Uint16(b[26:]) != 0 {
		return message{}, false // sources without a group: hosts do not answer
	}
	allNodes := groupAddr{0: 0xff, 1: 0x02, 15: 1}
	linkLocal := p.src[0] == 0xfe && p.src[1]&0xc0 == 0x80
	if p.dst != allNodes || !linkLocal || p.hopLimit != 1 || !p.alert {
		return message{}, true
	}
	return message{kind: msgGeneralQuery, resp: Stamp(ms+999) / 1000}, true
}

// expandFloat decodes a maximum response code. If its top bit is set, the code is a float with a 3-bit exponent (RFC 3376 section 4.1.1,
// RFC 3810 section 5.1.3).
func expandFloat(code uint32, mantissaBits int) uint32 {
	if code>>(mantissaBits+3) == 0 {
		return code
	}
	mantissa := code&(1<<mantissaBits-1) | 1<<mantissaBits
	return mantissa << (code>>mantissaBits&7 + 3)
}

// Group record types: RFC 3376 section 4.2.12, RFC 3810 section 5.2.12.
const (
	recordIsInclude = 1
	recordIsExclude = 2
	recordToInclude = 3
	recordToExclude = 4
	recordAllow     = 5
)

// recordLen returns the length of the first record in b, or 0 if it is truncated. width is the address length, 4 or 16.
//
//	type (1) | auxiliary length in words (1) | number of sources (2) | group (w) | sources (w each) | auxiliary
func recordLen(b []byte, width int) int {
	if len(b) < 4+width {
		return 0
	}
	n := 4 + width + width*int(binary.BigEndian.Uint16(b[2:])) + 4*int(b[1])
	if n > len(b) {
		return 0
	}
	return n
}

// cutRecords returns the first count records of b. It returns false if one is truncated or does not name a multicast group.
func cutRecords(b []byte, count, width int) ([]byte, bool) {
	rest := b
	for range count {
		n := recordLen(rest, width)
		if n == 0 {
			return nil, false
		}
		if _, ok := readGroup(rest[4:], width); !ok {
			return nil, false
		}
		rest = rest[n:]
	}
	return b[:len(b)-len(rest)], true
}

// joined returns the groups whose records announce a member.
func (m *message) joined() []groupAddr {
	var out []groupAddr
	for b := m.records; len(b) > 0; b = b[recordLen(b, m.width):] {
		if joins(b) {
			g, _ := readGroup(b[4:], m.width)
			out = append(out, g)
		}
	}
	return out
}

// linkScope reports whether all records are of link-scope groups.
func (m *message) linkScope() bool {
	for b := m.records; len(b) > 0; b = b[recordLen(b, m.width):] {
		if g, _ := readGroup(b[4:], m.width); !g.isLinkScope() {
			return false
		}
	}
	return true
}

// joins reports whether the first record in b announces a member: it is in exclude mode, or includes at least one source. Sources are not
// tracked, so a member receives everything sent to the group.
func joins(b []byte) bool {
	switch b[0] {
	case recordIsExclude, recordToExclude:
		return true
	case recordIsInclude, recordToInclude, recordAllow:
		return binary.BigEndian.Uint16(b[2:]) > 0
	}
	return false
}
