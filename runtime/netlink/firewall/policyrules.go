package firewall

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// variant is one of the four forms in which the rules are generated: for each IP version, for first packets and (back) for their replies.
type variant struct {
	*family
	back bool
}

// portAt returns the offset of the port that rules are about. In a reply it is the source port.
func (w variant) portAt() uint32 {
	if w.back {
		return 0
	}
	return 2
}

func (w variant) chain() string {
	if w.back {
		return w.set("again")
	}
	return w.set("rules")
}

// rest returns the chain with the rules after those of labels.
func (w variant) rest() string { return "rest-" + w.chain() }

// rules generates the rules of labels, the policy's own and its default.
func (p *program) rules(w variant) {
	c := w.chain()
	p.rule(c, nft.Jump(w.set("seeing")))
	if p.policy.Claimed > 0 {
		p.parts(w, c, nil, p.plan.Claims)
		p.rule(c, nft.Goto(w.rest()))
		c = w.rest()
	}
	p.parts(w, c, nil, p.plan.Parts)
	p.rule(c, w.ending(countDefault, p.policy.Allow))
}

// parts adds the rules of parts to a chain, directly or behind jumps. in is their leaf, or nil.
func (p *program) parts(w variant, chain string, in *runtime.PolicyLeaf, list []runtime.PolicyPart) {
	for i := range list {
		part := &list[i]
		if part.From == runtime.NoSide && part.To == runtime.NoSide {
			p.leaves(w, chain, part.Leaves)
			for _, r := range part.Rules {
				p.oneRule(w, chain, in, r)
			}
			continue
		}
		run := p.run(w, in, []runtime.PolicyPart{{From: runtime.NoSide, To: runtime.NoSide, Rules: part.Rules}})
		for _, from := range p.side(w, part.From, w.back) {
			for _, to := range p.side(w, part.To, !w.back) {
				p.rule(chain, from, to, nft.Jump(run))
			}
		}
	}
}

// leaves dispatches packets to their leaf by protocol and port. Each protocol has its own map, because nft 1.0.6 cannot load a lookup of
// both in a map of ranges.
func (p *program) leaves(w variant, chain string, list []runtime.PolicyLeaf) {
	byPort := map[byte][]nft.Element{}
	for i := range list {
		l := &list[i]
		run, proto := p.run(w, l, l.Parts), w.proto(l.Proto)
		if !runtime.HasPorts(l.Proto) {
			p.rule(chain, w.protoIs(proto), nft.Jump(run))
			continue
		}
		byPort[proto] = append(byPort[proto], nft.Element{Key: nft.U16(l.Ports.First), Chain: run})
		if l.Ports.Last < math.MaxUint16 {
			byPort[proto] = append(byPort[proto], nft.Element{Key: nft.U16(l.Ports.Last + 1), End: true})
		}
	}
	for _, proto := range slices.Sorted(maps.Keys(byPort)) {
		p.rule(chain, w.protoIs(proto), nft.Transport(w.portAt(), 2, nft.R0), nft.JumpBy(p.portMap(w, byPort[proto])))
	}
}

// portMap registers a map from port ranges to chains, and returns its name.
func (p *program) portMap(w variant, list []nft.Element) string {
	var all []byte
	for _, e := range list {
		all = append(append(all, e.Key...), e.Chain...)
	}
	name := w.set(portRanges) + "-" + contentName(all) + p.after.edition
	p.constants[name] = constantSet{nft.Set{Name: name, KeyType: nft.TypePort, KeyLen: 2, Flags: unix.NFT_SET_MAP | unix.NFT_SET_INTERVAL}, list}
	return name
}

// contentName returns a hash of b for use in a name.
func contentName(b []byte) string {
	sum := sha256.Sum256(b)
	return fmt.Sprintf("%x", sum[:9])
}

// run returns the name of a chain with these parts, and generates the chain if necessary. The name is a hash of the content.
func (p *program) run(w variant, in *runtime.PolicyLeaf, parts []runtime.PolicyPart) string {
	name := w.set("run") + "-" + contentName(p.content(w, in, parts))
	if _, kept := p.after.chains[name]; kept || p.fresh[name] != nil {
		return name
	}
	if old, ok := p.before.chains[name]; ok { // the kernel has the chain already
		p.after.chains[name] = old
		p.nested(w, in, parts)
		return name
	}
	p.chain(name)
	p.parts(w, name, in, parts)
	return name
}

// nested keeps the chains that an unchanged chain jumps to.
func (p *program) nested(w variant, in *runtime.PolicyLeaf, parts []runtime.PolicyPart) {
	for i := range parts {
		if part := &parts[i]; part.From != runtime.NoSide || part.To != runtime.NoSide {
			p.run(w, in, []runtime.PolicyPart{{From: runtime.NoSide, To: runtime.NoSide, Rules: part.Rules}})
		}
	}
}

// content encodes everything that distinguishes one run from another.
func (p *program) content(w variant, in *runtime.PolicyLeaf, parts []runtime.PolicyPart) []byte {
	b := []byte(w.chain())
	if in != nil {
		b = append(append(b, in.Proto), append(nft.U16(in.Ports.First), nft.U16(in.Ports.Last)...)...)
	}
	number := func(side int) {
		n := ^uint32(0)
		if side != runtime.NoSide {
			n = p.after.numbers[side]
		}
		b = binary.BigEndian.AppendUint32(b, n)
	}
	for _, part := range parts {
		number(part.From)
		number(part.To)
		for _, i := range part.Rules {
			r := &p.policy.Rules[i]
			number(r.From)
			number(r.To)
			b = append(append(b, r.Text...), 0)
		}
	}
	return b
}

// oneRule adds one nftables rule for each way in which a packet can match a rule of the policy.
func (p *program) oneRule(w variant, chain string, in *runtime.PolicyLeaf, number int) {
	r := &p.policy.Rules[number]
	end := w.ending(counterName(r.Text), r.Allow)
	if number < p.policy.Claimed && r.Allow {
		end = nft.Goto(w.rest())
	}
	for _, service := range w.services(r, in) {
		for _, from := range p.side(w, r.From, w.back) {
			for _, to := range p.side(w, r.To, !w.back) {
				p.rule(chain, service, from, to, end)
			}
		}
	}
}

// ending returns the action of a rule.
func (w variant) ending(counter string, allow bool) nft.Expr {
	switch {
	case w.back && allow:
		return nft.Goto(w.set("answer"))
	case w.back:
		return nft.Goto(w.set("refuse"))
	case allow:
		return nft.Seq(nft.CountIn(counter), nft.Goto(w.set("allowed")))
	}
	return nft.Seq(nft.CountIn(counter), nft.Goto(w.set("denied")))
}

// side returns the alternative matches for a source or destination on a side.
func (p *program) side(w variant, side int, dest bool) []nft.Expr {
	if side == runtime.NoSide || p.sides[side].Any {
		return []nft.Expr{nil}
	}
	s, f := &p.sides[side], w.family
	at := f.Source
	if dest {
		at = f.Dest
	}
	var out []nft.Expr
	if s.Dynamic {
		number := nft.Mark(nft.R0, p.after.numbers[side])
		out = append(out, nft.Seq(f.typed(), number, nft.Network(at, f.Size, nft.Reg(1)), nft.InSet(memberSet(f), nft.R0)))
	}
	list := p.nets[f.IP][side]
	if len(list) > fewNets {
		return append(out, nft.Seq(f.typed(), nft.Network(at, f.Size, nft.R0), nft.InSet(p.netSet(f, side), nft.R0)))
	}
	return append(out, f.within(at, list)...)
}

// within returns a match for each of some intervals, for the address at an offset.
func (f *family) within(at uint32, list []nft.Element) (out []nft.Expr) {
	for len(list) > 0 {
		match := nft.Seq(nft.Network(at, f.Size, nft.R0), nft.Compare(unix.NFT_CMP_GTE, nft.R0, list[0].Key...))
		if list = list[1:]; len(list) > 0 && list[0].End {
			match = nft.Seq(match, nft.Compare(unix.NFT_CMP_LT, nft.R0, list[0].Key...))
			list = list[1:]
		}
		out = append(out, match)
	}
	return out
}

// netSets computes the intervals of each side, and registers a set for each side with many. A side with other subnets has another number,
// and so another set.
func (p *program) netSets() {
	for _, f := range families {
		p.nets[f.IP] = make([][]nft.Element, len(p.sides))
		for side := range p.sides {
			list := f.intervals(p.sides[side].Nets)
			if p.nets[f.IP][side] = list; len(list) > fewNets {
				name := p.netSet(f, side)
				p.constants[name] = constantSet{nft.Set{Name: name, KeyType: f.Type, KeyLen: f.Size, Flags: unix.NFT_SET_INTERVAL}, list}
			}
		}
	}
}

func (p *program) netSet(f *family, side int) string {
	return fmt.Sprintf("%s%d-%s%s", netRanges, p.after.numbers[side], f.Suffix, p.after.edition)
}

// proto maps a rule's protocol to the family: 1 stands for both ICMP and ICMPv6.
func (f *family) proto(p uint8) byte {
	if p == unix.IPPROTO_ICMP {
		return f.icmp
	}
	return p
}

// services returns the alternative matches for a rule's protocols and ports. It omits the checks that the leaf in has already made.
func (w variant) services(r *runtime.PolicyRule, in *runtime.PolicyLeaf) []nft.Expr {
	if len(r.Protos) == 0 {
		return []nft.Expr{nil}
	}
	protos := r.Protos
	if in != nil {
		protos = []uint8{in.Proto}
	}
	var out []nft.Expr
	for _, proto := range protos {
		var match nft.Expr
		if in == nil {
			match = w.protoIs(w.proto(proto))
		}
		if len(r.Ports) == 0 || in != nil && slices.ContainsFunc(r.Ports, func(p runtime.PortRange) bool { return p.First <= in.Ports.First && in.Ports.Last <= p.Last }) {
			out = append(out, match)
			continue
		}
		for _, ports := range r.Ports {
			first, last := nft.U16(ports.First), nft.U16(ports.Last)
			load := nft.Transport(w.portAt(), 2, w.spare())
			switch {
			case in != nil && (ports.Last < in.Ports.First || in.Ports.Last < ports.First):
			case ports.First == ports.Last:
				out = append(out, nft.Seq(match, load, nft.Is(w.spare(), first...)))
			default:
				out = append(out, nft.Seq(match, load,
					nft.Compare(unix.NFT_CMP_GTE, w.spare(), first...), nft.Compare(unix.NFT_CMP_LTE, w.spare(), last...)))
			}
		}
	}
	return out
}

// memberSet names the set of the members of all sides. A key is a side's number and an address. One set for each side would be slow to
// write, because the kernel finds sets by a linear search.
func memberSet(f *family) string { return "members" + f.Suffix }

// memberID is an element of a memberSet.
type memberID struct {
	side uint32
	addr netip.Addr
}

func (m memberID) family() *family { return familyOf(m.addr) }

func (m memberID) element() nft.Element {
	return nft.Element{Key: append(nft.Native32(m.side), m.addr.AsSlice()...)}
}

// membersOf collects the members of all sides and unions.
func (p *program) membersOf() {
	add := func(number uint32, side int) {
		for _, a := range p.policy.Members[side] {
			p.after.members[memberID{number, a}] = struct{}{}
		}
	}
	for i := range p.policy.Sides {
		add(p.after.numbers[i], i)
	}
	for i, sides := range p.plan.Unions {
		for _, s := range sides {
			add(p.after.numbers[len(p.policy.Sides)+i], s)
		}
	}
}
