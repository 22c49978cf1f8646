package check

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// word is four bytes of an nf_tables register. Every known field of a packet fits into one.
type word struct {
	data []byte // nil if unknown
	port bool   // the value is the destination port
	not  []byte // a value that unknown data cannot have: the loopback interface
}

// registers is the register file. nf_tables addresses it as four registers of 16 bytes, or sixteen of four bytes.
type registers [16]word

// from returns the words of a register and those after it.
func (r *registers) from(number uint32) []word {
	switch {
	case number >= unix.NFT_REG_1 && number <= unix.NFT_REG_4:
		return r[(number-unix.NFT_REG_1)*4:]
	case number >= unix.NFT_REG32_00 && number <= unix.NFT_REG32_15:
		return r[number-unix.NFT_REG32_00:]
	}
	return make([]word, 1)
}

// setReader returns the elements of a table's set.
type setReader func(name string) ([]nftables.SetElement, error)

// evaluate runs the expressions of one rule. A verdict map yields a decision for each element that may match.
//
// The nftables library omits expressions that it does not know. Registers are therefore cleared after each test, so that a missing or
// unsupported load leaves them unknown.
func evaluate(exprs []expr.Any, sets setReader, p packet) []decision {
	var regs registers
	d := decision{match: always}
	for i, e := range exprs {
		switch e := e.(type) {
		case *expr.Meta:
			if !e.SourceRegister {
				regs.from(e.Register)[0] = loadMeta(e.Key, p)
			}
		case *expr.Payload:
			regs.from(e.DestRegister)[0] = loadPayload(e, p)
		case *expr.Ct:
			if e.Key == expr.CtKeySTATE {
				regs.from(e.Register)[0] = word{data: binary.NativeEndian.AppendUint32(nil, stateNew)}
			}
		case *expr.Bitwise:
			regs.from(e.DestRegister)[0] = masked(regs.from(e.SourceRegister)[0], e)
		case *expr.Cmp:
			w := regs.from(e.Register)[0]
			d.require(compare(w, e.Op, e.Data), w.port)
			if e.Op != expr.CmpOpGte || !isCmp(exprs[i+1:]) { // keep them for the second comparison of a range
				regs = registers{}
			}
		case *expr.Range:
			w := regs.from(e.Register)[0]
			d.require(between(w, e.FromData, e.ToData).invertedIf(e.Op == expr.CmpOpNeq), w.port)
			regs = registers{}
		case *expr.Lookup:
			hits := lookUp(regs.from(e.SourceRegister), sets, e.SetName)
			if e.IsDestRegSet && e.DestRegister == unix.NFT_REG_VERDICT {
				return mapped(d, hits)
			}
			best := hit{byPort: regs.from(e.SourceRegister)[0].port}
			for _, h := range hits {
				best.match, best.byPort = max(best.match, h.match), h.byPort
			}
			d.require(best.match.invertedIf(e.Invert), best.byPort)
			regs = registers{}
		case *expr.Match:
			d.require(matchExtension(e, p))
		case *expr.Limit, *expr.Quota, *expr.Connlimit, *expr.Dynset:
			d.require(maybe, false)
		case *expr.Verdict:
			d.verdict, d.target = verdicts[e.Kind], e.Chain
		case *expr.Reject:
			d.verdict = drop
		case *expr.Target:
			if e.Name == "REJECT" {
				d.verdict = drop
			}
		}
		if d.match == never {
			return nil
		}
	}
	return []decision{d}
}

var verdicts = map[expr.VerdictKind]verdict{
	expr.VerdictAccept: accept, expr.VerdictDrop: drop, expr.VerdictReturn: leave, expr.VerdictJump: jump, expr.VerdictGoto: goTo,
}

func isCmp(rest []expr.Any) bool {
	if len(rest) == 0 {
		return false
	}
	_, ok := rest[0].(*expr.Cmp)
	return ok
}

func loadMeta(key expr.MetaKey, p packet) word {
	family, etherType := byte(unix.NFPROTO_IPV4), uint16(unix.ETH_P_IP)
	if p.ipv6 {
		family, etherType = unix.NFPROTO_IPV6, unix.ETH_P_IPV6
	}
	switch key {
	case expr.MetaKeyL4PROTO:
		return word{data: []byte{p.proto}}
	case expr.MetaKeyNFPROTO:
		return word{data: []byte{family}}
	case expr.MetaKeyPROTOCOL:
		return word{data: binary.BigEndian.AppendUint16(nil, etherType)}
	case expr.MetaKeyIIFNAME, expr.MetaKeyOIFNAME:
		return word{not: []byte("lo\x00")}
	case expr.MetaKeyIIF, expr.MetaKeyOIF:
		return word{not: binary.NativeEndian.AppendUint32(nil, 1)}
	}
	return word{}
}

func loadPayload(e *expr.Payload, p packet) word {
	at := func(base expr.PayloadBase, offset, length uint32) bool {
		return e.Base == base && e.Offset == offset && e.Len == length
	}
	switch {
	case at(expr.PayloadBaseNetworkHeader, 9, 1) && !p.ipv6, at(expr.PayloadBaseNetworkHeader, 6, 1) && p.ipv6:
		return word{data: []byte{p.proto}}
	case at(expr.PayloadBaseTransportHeader, 2, 2):
		return word{data: binary.BigEndian.AppendUint16(nil, p.port), port: true}
	case at(expr.PayloadBaseTransportHeader, 13, 1) && p.tcp():
		return word{data: []byte{tcpFlags}}
	}
	return word{}
}

func masked(w word, e *expr.Bitwise) word {
	if len(e.Mask) != len(w.data) || len(e.Xor) != len(w.data) {
		return word{}
	}
	out := word{port: w.port}
	for i, b := range w.data {
		out.data = append(out.data, b&e.Mask[i]^e.Xor[i])
	}
	return out
}

func compare(w word, op expr.CmpOp, data []byte) match {
	if op == expr.CmpOpEq || op == expr.CmpOpNeq {
		return between(w, data, data).invertedIf(op == expr.CmpOpNeq)
	}
	if w.data == nil {
		return maybe
	}
	order := bytes.Compare(w.data, data)
	return matchIf(order < 0 && (op == expr.CmpOpLt || op == expr.CmpOpLte) || order > 0 && (op == expr.CmpOpGt || op == expr.CmpOpGte) ||
		order == 0 && (op == expr.CmpOpLte || op == expr.CmpOpGte))
}

// between tests from ≤ w ≤ to. The bounds may be padded to a whole word, or shorter than w to test a prefix.
func between(w word, from, to []byte) match {
	if w.data == nil {
		if w.not != nil && bytes.HasPrefix(from, w.not) && bytes.HasPrefix(to, w.not) {
			return never
		}
		return maybe
	}
	n := min(len(w.data), len(from), len(to))
	return matchIf(bytes.Compare(from[:n], w.data[:n]) <= 0 && bytes.Compare(w.data[:n], to[:n]) <= 0)
}

// hit is an element of a set that a key may match.
type hit struct {
	match  match
	byPort bool
	value  []byte
}

// lookUp returns the elements of a set that the key in words may match.
func lookUp(words []word, sets setReader, name string) []hit {
	elements, err := sets(name)
	if err != nil {
		return []hit{{match: maybe}}
	}
	if slices.ContainsFunc(elements, func(e nftables.SetElement) bool { return e.IntervalEnd }) && words[0].data != nil {
		return lookUpInterval(words[0], elements)
	}
	var hits []hit
	for _, e := range elements {
		if e.IntervalEnd || len(e.Key) == 0 {
			continue
		}
		end := e.KeyEnd
		if len(end) != len(e.Key) {
			end = e.Key
		}
		h := hit{match: always, value: e.Val}
		for i := 0; 4*i < len(e.Key) && i < len(words); i++ {
			h.match, h.byPort = min(h.match, between(words[i], e.Key[4*i:], end[4*i:])), h.byPort || words[i].port
		}
		if h.match != never {
			hits = append(hits, h)
		}
	}
	return hits
}

// lookUpInterval searches a set whose elements are the starts of intervals and their exclusive ends.
func lookUpInterval(w word, elements []nftables.SetElement) []hit {
	last := nftables.SetElement{IntervalEnd: true}
	for _, e := range elements {
		if order := bytes.Compare(e.Key, last.Key); bytes.Compare(e.Key, w.data) <= 0 && (order > 0 || order == 0 && !e.IntervalEnd) {
			last = e
		}
	}
	if last.IntervalEnd {
		return nil
	}
	return []hit{{always, w.port, last.Val}}
}

// mapped returns the decisions of a verdict map. A value is two netlink attributes: the code, and the chain if there is one.
func mapped(before decision, hits []hit) []decision {
	var all []decision
	for _, h := range hits {
		if len(h.value) < 8 {
			continue
		}
		d := before
		d.require(h.match, h.byPort)
		d.verdict = verdicts[expr.VerdictKind(int32(binary.BigEndian.Uint32(h.value[4:])))]
		if len(h.value) > 12 {
			d.target = strings.TrimRight(string(h.value[12:]), "\x00")
		}
		all = append(all, d)
	}
	return all
}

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
