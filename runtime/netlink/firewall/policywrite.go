package firewall

import (
	"fmt"
	"maps"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// written describes the policy's table as it was last written. Except for the fixed chains, the names of chains and constant sets determine
// their content. A new policy is therefore written as the difference between two written values.
type written struct {
	chains    map[string]chainMark
	constants map[string]int // by set name: the number of elements that name a chain
	edition   string         // ends the names of the sets with ranges
	counters  map[string]bool
	members   map[memberID]struct{}
	reach     map[served]bool
	about     uint32     // number of the side with the selected pods; 0 in the network's policy
	numbers   []uint32   // of sides and unions
	unions    [][]uint32 // for each side: indexes into parts of the unions that contain it
	parts     [][]uint32 // for each union: the numbers of its sides, and then its own
}

// chainMark summarizes a chain's rules.
type chainMark struct {
	digest      [32]byte
	rules, uses int // uses counts the rules that name a chain
}

func markOf(c *nft.Batch) chainMark { return chainMark{c.Digest(), c.Len(), c.Jumps()} }

// constantSet is a set that is only added and deleted as a whole.
type constantSet struct {
	spec     nft.Set
	elements []nft.Element
}

// program generates the table of a policy.
type program struct {
	*nft.Batch
	rangeChanges
	podTable
	fw         *Firewall
	policy     *runtime.Policy
	plan       runtime.PolicyPlan
	byName     bool
	unrecorded bool
	generation uint64
	sides      []runtime.Side // including unions
	before     *written
	after      *written
	fresh      map[string]*nft.Batch // generated chains, by name
	constants  map[string]constantSet
	nets       map[nft.IP][][]nft.Element // intervals of each side, by family
}

// policyHooks are the base chains of a policy's table.
var policyHooks = map[string]uint32{"prerouting": nft.Prerouting, "input": nft.Input, "forward": nft.Forward, "output": nft.Output}

// emptyProgram returns a program that has generated nothing yet.
func (t *policyTable) emptyProgram() *program {
	return &program{
		Batch: t.table().Batch(), podTable: t.podTable, fw: t.fw, policy: t.policy, byName: t.byName, unrecorded: t.unrecorded, generation: t.generation,
		fresh: map[string]*nft.Batch{}, constants: map[string]constantSet{}, nets: map[nft.IP][][]nft.Element{},
	}
}

// nextGeneration makes every flow be judged again.
func (t *policyTable) nextGeneration() error {
	b := t.table().Batch()
	was := t.emptyProgram()
	was.generationSets()
	t.generation++
	now := t.emptyProgram()
	now.remembered()
	for name, s := range now.constants {
		b.AddSet(s.spec)
		t.written.constants[name] = 0
	}
	for name, c := range now.fresh {
		b.FlushChain(name)
		b.Append(c)
		t.written.chains[name] = markOf(c)
	}
	for name := range was.constants {
		b.DelSet(name)
		delete(t.written.constants, name)
	}
	return t.fw.commit(b)
}

// newProgram generates the desired contents of the table. before is what the table has, or empty if that is unknown.
func (t *policyTable) newProgram(before *written, plan runtime.PolicyPlan) *program {
	p := t.emptyProgram()
	p.plan, p.before = plan, before
	p.after = &written{chains: map[string]chainMark{}, constants: map[string]int{}, counters: map[string]bool{}, members: map[memberID]struct{}{}}
	p.after.edition = before.edition
	p.rangeChanges = rangeChanges{p.Table.Batch(), p.Table.Batch(), p.Table.Batch()}
	p.number(&t.sides)
	p.netSets()
	p.chains()
	for name, c := range p.fresh {
		p.after.chains[name] = markOf(c)
	}
	for name, s := range p.constants {
		p.after.constants[name] = 0
		for _, e := range s.elements {
			if e.Chain != "" {
				p.after.constants[name]++
			}
		}
	}
	for _, name := range []string{countDefault, countOther, countTagged, countMalformed, countFragments, countUntracked} {
		p.after.counters[name] = true
	}
	for i := range p.policy.Rules {
		p.after.counters[counterName(p.policy.Rules[i].Text)] = true
	}
	p.membersOf()
	p.after.reach = t.reachable(p.after)
	return p
}

// sideNumbers assigns numbers to sides that stay the same from one policy to the next.
type sideNumbers struct {
	known map[string]uint32
	last  uint32
}

// number numbers the sides and unions.
func (p *program) number(all *sideNumbers) {
	now := map[string]uint32{}
	give := func(key string) uint32 {
		for _, taken := now[key]; taken; _, taken = now[key] { // two sides with the same description
			key += "\x00"
		}
		n, known := all.known[key]
		if !known {
			all.last++
			n = all.last
		}
		now[key] = n
		p.after.numbers = append(p.after.numbers, n)
		return n
	}
	p.sides = slices.Clone(p.policy.Sides)
	p.after.unions = make([][]uint32, len(p.sides))
	for _, s := range p.sides {
		give(fmt.Sprint("side ", s.Text, s.Any, s.Dynamic, s.Nets))
	}
	for _, list := range p.plan.Unions {
		union := runtime.Side{}
		var parts []uint32
		for _, s := range list {
			union.Dynamic = union.Dynamic || p.sides[s].Dynamic
			union.Nets = append(union.Nets, p.sides[s].Nets...)
			parts = append(parts, p.after.numbers[s])
		}
		slices.Sort(parts)
		n := give(fmt.Sprint("union ", parts))
		for _, s := range list {
			p.after.unions[s] = append(p.after.unions[s], uint32(len(p.after.parts)))
		}
		p.sides, p.after.parts = append(p.sides, union), append(p.after.parts, append(parts, n))
	}
	all.known = now
	if p.ofPods() {
		p.after.about = p.after.numbers[p.policy.About]
	}
}

// chain returns the rules of a chain that is being generated, and creates it if necessary.
func (p *program) chain(name string) *nft.Batch {
	if p.fresh[name] == nil {
		p.fresh[name] = p.Table.Batch()
	}
	return p.fresh[name]
}

// rule appends a rule to a chain that is being generated.
func (p *program) rule(chain string, parts ...nft.Expr) { p.chain(chain).Rule(chain, parts...) }

// writeAll replaces the contents seen with the whole program. It keeps the dynamic sets.
func (p *program) writeAll(seen nft.Contents) {
	p.AddTable()
	if seen.Exists {
		p.FlushTable()
	}
	if !seen.Exists && slices.ContainsFunc(slices.Collect(maps.Keys(p.constants)), hasRanges) {
		p.early.AddTable()
		defer p.undo.DelTable() // after its sets
	}
	p.remove(slices.DeleteFunc(slices.Clone(seen.Sets), isDynamic), lacking(seen.Chains, p.after.chains))
	p.before = &written{counters: map[string]bool{}}
	for name := range seen.Counters {
		p.before.counters[name] = true
	}
	for name := range p.after.chains {
		if hook, base := policyHooks[name]; base {
			p.AddBaseChain(name, nft.Hook{Num: hook, Priority: policyPriority})
		} else {
			p.AddChain(name)
		}
	}
	p.dynamicSets()
	p.beginTracking(seen)
	for _, f := range families {
		p.AddSet(nft.Set{Name: memberSet(f), KeyType: nft.Concat(nft.TypeMark, f.Type), KeyLen: 4 + f.Size})
		p.AddSet(f.reachMap())
		p.AddSet(f.selves())
	}
	p.difference()
}

// difference adds the changes from before to after.
func (p *program) difference() {
	b := p.before
	for name := range p.after.counters {
		if !b.counters[name] {
			p.AddCounter(name)
		}
	}
	for name := range p.after.chains {
		if _, there := b.chains[name]; !there && b.chains != nil {
			p.AddChain(name)
		}
	}
	for name, s := range p.constants {
		if _, there := b.constants[name]; !there {
			p.addConstant(s)
		}
	}
	p.memberDifference()
	reachDifference(p.Batch, b.reach, p.after.reach)
	for _, name := range slices.Sorted(maps.Keys(p.fresh)) {
		was, there := b.chains[name]
		if there && was == p.after.chains[name] {
			continue
		}
		if there {
			p.FlushChain(name)
		}
		p.Append(p.fresh[name])
	}
	p.removals()
}

// memberDifference deletes the members that have left and adds the new ones.
func (p *program) memberDifference() {
	apply := func(write func(string, ...nft.Element), from, except *written) {
		lists := map[string][]nft.Element{}
		for m := range from.members {
			if _, both := except.members[m]; both {
				continue
			}
			members, selves := memberSet(m.family()), m.family().set("selves")
			lists[members] = append(lists[members], m.element())
			if m.side == from.about {
				lists[selves] = append(lists[selves], m.itself())
			}
		}
		for set, list := range lists {
			write(set, list...)
		}
	}
	apply(p.DelElements, p.before, p.after)
	apply(p.AddElements, p.after, p.before)
}

// removals deletes what is no longer needed. An object is deleted before those that it refers to.
func (p *program) removals() {
	b := p.before
	gone := lacking(b.chains, p.after.chains)
	for _, name := range gone {
		p.FlushChain(name)
	}
	p.remove(lacking(b.constants, p.constants), gone)
	for name := range b.counters {
		if !p.after.counters[name] {
			p.DelCounter(name)
		}
	}
}

// lacking returns the keys of before that after does not have.
func lacking[B, A any](before map[string]B, after map[string]A) (names []string) {
	for name := range before {
		if _, stays := after[name]; !stays {
			names = append(names, name)
		}
	}
	return names
}

// shape returns the counts that an undamaged table has. The uses of chains include their own rules and the references to them.
func (w *written) shape() policyShape {
	s := policyShape{chains: len(w.chains), sets: len(w.constants) + len(families)*(len(dynamicKinds)+len(denialKinds)+3)}
	for _, c := range w.chains {
		s.uses += c.rules + c.uses
	}
	s.uses += len(w.reach)
	for _, calls := range w.constants {
		s.uses += calls
	}
	return s
}

type policyShape struct{ chains, sets, uses int }

func shapeOf(seen nft.Contents) policyShape {
	s := policyShape{chains: len(seen.Chains), sets: len(seen.Sets)}
	for _, uses := range seen.Chains {
		s.uses += uses
	}
	return s
}
