package firewall

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// way is one of the four ways in which rules are written: of a family, and forth, or back: as they are for the answers of what they are about.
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

// rules writes the policy's own, and its default.
func (p *program) rules(w variant) {
	p.parts(w, w.chain(), nil, p.plan.Parts)
	p.rule(w.chain(), w.ending(countDefault, p.policy.Allow))
}

// parts writes rules, and jumps to others, into a chain. in is the leaf that they are of, nil if they are of none.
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

// leaves leads packets to rules about their service.
func (p *program) leaves(w variant, chain string, list []runtime.PolicyLeaf) {
	var byPort []nft.Element
	for i := range list {
		l := &list[i]
		run, proto := p.run(w, l, l.Parts), w.proto(l.Proto)
		if !runtime.HasPorts(l.Proto) {
			p.rule(chain, w.protoIs(proto), nft.Jump(run))
			continue
		}
		byPort = append(byPort, nft.Element{Key: serviceBytes(proto, l.Ports.First), Last: serviceBytes(proto, l.Ports.Last), Chain: run})
	}
	if len(byPort) == 0 {
		return
	}
	p.rule(chain, nft.L4Proto(nft.R0), nft.Transport(w.portAt(), 2, nft.Reg(1)), nft.JumpBy(p.portMap(w, byPort)))
}

// portMap is a map of protocol and ports to chains.
func (p *program) portMap(w variant, list []nft.Element) string {
	var all []byte
	for _, e := range list {
		all = append(append(append(all, e.Key...), e.Last...), e.Chain...)
	}
	name := w.set("ports") + "-" + contentName(all)
	p.constants[name] = constantSet{
		spec: nft.Set{
			Name: name, KeyType: nft.Concat(nft.TypeProto, nft.TypePort), KeyLen: 8, Fields: []uint32{1, 2},
			Flags: unix.NFT_SET_MAP | unix.NFT_SET_INTERVAL,
		}, elements: list,
	}
	return name
}

// named is a name for what something says: the same for the same only.
func contentName(b []byte) string {
	sum := sha256.Sum256(b)
	return fmt.Sprintf("%x", sum[:9])
}

// run makes a chain of rules, or finds it: it is called after all that is in it.
func (p *program) run(w variant, in *runtime.PolicyLeaf, parts []runtime.PolicyPart) string {
	name := w.set("run") + "-" + contentName(p.content(w, in, parts))
	if p.made[name] {
		return name
	}
	p.made[name] = true
	if old, ok := p.before.chains[name]; ok { // it is there as it would be written
		p.after.chains[name] = old
		p.nested(w, in, parts)
		return name
	}
	p.chain(name)
	p.parts(w, name, in, parts)
	return name
}

// nested keeps the chains that one that stays leads to.
func (p *program) nested(w variant, in *runtime.PolicyLeaf, parts []runtime.PolicyPart) {
	for i := range parts {
		if part := &parts[i]; part.From != runtime.NoSide || part.To != runtime.NoSide {
			p.run(w, in, []runtime.PolicyPart{{From: runtime.NoSide, To: runtime.NoSide, Rules: part.Rules}})
		}
	}
}

// content is all by which two runs can differ.
func (p *program) content(w variant, in *runtime.PolicyLeaf, parts []runtime.PolicyPart) []byte {
	b := []byte(w.chain())
	if in != nil {
		b = append(append(b, in.Proto), append(nft.U16(in.Ports.First), nft.U16(in.Ports.Last)...)...)
	}
	number := func(side int) {
		n := ^uint32(0)
		if side != runtime.NoSide {
			n = p.numbers[side]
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

// oneRule writes a rule of the policy in all ways in which a packet can match it.
func (p *program) oneRule(w variant, chain string, in *runtime.PolicyLeaf, number int) {
	r := &p.policy.Rules[number]
	end := w.ending(counterName(r.Text), r.Allow)
	for _, service := range w.services(r, in) {
		for _, from := range p.side(w, r.From, w.back) {
			for _, to := range p.side(w, r.To, !w.back) {
				p.rule(chain, service, from, to, end)
			}
		}
	}
}

// ending is what a rule does.
func (w variant) ending(counter string, allow bool) nft.Expr {
	switch {
	case w.back && allow:
		return nft.Seq(nft.Goto(w.set("answer")))
	case w.back:
		return nft.Seq(nft.Goto(w.set("forget")))
	case allow:
		return nft.Seq(nft.CountIn(counter), nft.Goto(w.set("allowed")))
	}
	return nft.Seq(nft.CountIn(counter), nft.Drop())
}

// side gives the ways in which an address can be on a side.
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
	if s.Living {
		number := nft.Constant(nft.R0, binary.BigEndian.AppendUint32(nil, p.numbers[side])...)
		out = append(out, nft.Seq(number, nft.Network(at, f.Size, nft.Reg(1)), nft.InSet(memberSet(f), nft.R0)))
	}
	list := p.nets[f][side]
	if len(list) > fewNets {
		return append(out, nft.Seq(nft.Network(at, f.Size, nft.R0), nft.InSet(p.netSet(f, side), nft.R0)))
	}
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

// netSets makes sets of the subnets of sides that have several. A side that has others has another number.
func (p *program) netSets() {
	for _, f := range families {
		p.nets[f] = make([][]nft.Element, len(p.sides))
		for side := range p.sides {
			list := f.intervals(p.sides[side].Nets)
			if p.nets[f][side] = list; len(list) > fewNets {
				name := p.netSet(f, side)
				p.constants[name] = constantSet{nft.Set{Name: name, KeyType: f.Type, KeyLen: f.Size, Flags: unix.NFT_SET_INTERVAL}, list}
			}
		}
	}
}

func (p *program) netSet(f *family, side int) string {
	return fmt.Sprintf("nets%d-%s", p.numbers[side], f.Suffix)
}

// proto is a protocol as the family has it: 1 in rules is ICMP of both.
func (f *family) proto(p uint8) byte {
	if p == unix.IPPROTO_ICMP {
		return f.icmp
	}
	return p
}

// services gives the ways in which a packet, one that a leaf is about, can have a rule's protocol and port. An answer has the port as its source.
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
				out = append(out, nft.Seq(match, load, nft.Compare(unix.NFT_CMP_GTE, w.spare(), first...), nft.Compare(unix.NFT_CMP_LTE, w.spare(), last...)))
			}
		}
	}
	return out
}

// memberSet has the members of all sides: a key is the number of a side and an address. With a set for each the kernel would look for
// every one of them in a list of all.
func memberSet(f *family) string { return "members" + f.Suffix }

// memberID is an element of it.
type memberID struct {
	side uint32
	addr netip.Addr
}

func (m memberID) family() *family { return familyOf(m.addr) }

func (m memberID) element() nft.Element {
	return nft.Element{Key: append(binary.BigEndian.AppendUint32(nil, m.side), m.addr.AsSlice()...)}
}

// membersOf collects those of all sides and unions.
func (p *program) membersOf() {
	add := func(number uint32, side int) {
		for _, a := range p.policy.Members[side] {
			p.after.members[memberID{number, a}] = struct{}{}
		}
	}
	for i := range p.policy.Sides {
		add(p.numbers[i], i)
	}
	for i, sides := range p.plan.Unions {
		for _, s := range sides {
			add(p.numbers[len(p.policy.Sides)+i], s)
		}
	}
}
