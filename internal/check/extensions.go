package check

import (
	"encoding/binary"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
)

// matchExtension evaluates an iptables match inside an nf_tables rule.
func matchExtension(e *expr.Match, p packet) (m match, byPort bool) {
	switch info := e.Info.(type) {
	case *xt.Comment:
		return always, false
	case *xt.Tcp:
		m, byPort = matchPorts(info.SrcPorts, info.DstPorts, info.InvFlags&xt.TcpInvDestPorts != 0, p)
		return min(m, matchIf(tcpFlags&info.FlagsMask == info.FlagsCmp).invertedIf(info.InvFlags&xt.TcpInvFlags != 0)), byPort
	case *xt.Udp:
		return matchPorts(info.SrcPorts, info.DstPorts, info.InvFlags&xt.UdpInvDestPorts != 0, p)
	case *xt.ConntrackMtinfo2:
		return matchConntrack(info), false
	case *xt.ConntrackMtinfo3:
		return matchConntrack(&info.ConntrackMtinfo2), false
	case *xt.Unknown:
		if e.Name == "multiport" {
			return matchMultiport(*info, p)
		}
		if e.Name == "state" && len(*info) >= 4 {
			return matchIf(binary.NativeEndian.Uint32(*info)&stateNew != 0), false
		}
	}
	return maybe, false
}

func matchPorts(source, destination [2]uint16, invert bool, p packet) (m match, byPort bool) {
	all := [2]uint16{0, 65535}
	m = matchIf(destination[0] <= p.port && p.port <= destination[1]).invertedIf(invert)
	if source != all {
		m = min(m, maybe)
	}
	return m, destination != all
}

func matchConntrack(info *xt.ConntrackMtinfo2) match {
	const state = uint16(xt.ConntrackState)
	m := always
	if info.MatchFlags&state != 0 {
		m = matchIf(info.StateMask&stateNew != 0).invertedIf(info.InvertFlags&state != 0)
	}
	if info.MatchFlags&^(state|uint16(xt.ConntrackStateAlias)) != 0 {
		m = min(m, maybe)
	}
	return m
}

// matchMultiport reads a struct xt_multiport_v1: direction, count, 15 ports, 15 flags for the starts of ranges, inversion.
func matchMultiport(info []byte, p packet) (m match, byPort bool) {
	const slots, source = 15, 0
	const ports, ranges, invert = 2, 2 + 2*slots, 2 + 3*slots
	if len(info) <= invert || info[0] == source {
		return maybe, false
	}
	port := func(i int) uint16 { return binary.NativeEndian.Uint16(info[ports+2*i:]) }
	listed := false
	for i, count := 0, min(int(info[1]), slots); i < count; i++ {
		from := port(i)
		if info[ranges+i] != 0 && i+1 < count {
			i++
		}
		listed = listed || from <= p.port && p.port <= port(i)
	}
	return matchIf(listed).invertedIf(info[invert] != 0), true
}
