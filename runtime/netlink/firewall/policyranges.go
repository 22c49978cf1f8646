package firewall

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/runtime/netlink/nft"
)

// A transaction is not atomic for sets of ranges. The kernel may switch to the new rules before it publishes the elements of their sets,
// and it empties a deleted map while packets still follow the old rules. A packet would then miss its rule, and its flow would stay allowed.
// Such a set is therefore filled in a transaction before the one with the rules, and deleted in one after it.

// The prefixes of the names of sets with ranges.
const portRanges, netRanges = "ports", "nets"

func hasRanges(set string) bool {
	return strings.HasPrefix(set, portRanges) || strings.HasPrefix(set, netRanges)
}

// unusedEdition returns a suffix that no set seen has, so that a rewrite can fill its sets beside those in use.
func unusedEdition(seen nft.Contents) string {
	for n := 0; ; n++ {
		suffix := fmt.Sprint("-e", n)
		if !slices.ContainsFunc(seen.Sets, func(set string) bool { return strings.HasSuffix(set, suffix) }) {
			return suffix
		}
	}
}

// rangeChanges holds the transactions around the one with the rules. They are empty unless a set of ranges changes.
type rangeChanges struct {
	early *nft.Batch
	undo  *nft.Batch // of early, if the kernel refuses the rules
	late  *nft.Batch
}

// addConstant adds a set with its elements.
func (p *program) addConstant(s constantSet) {
	b := p.Batch
	if hasRanges(s.spec.Name) {
		b = p.early
		p.undo.DelSet(s.spec.Name)
	}
	for _, e := range s.elements {
		if e.Chain != "" {
			b.AddChain(e.Chain)
		}
	}
	b.AddSet(s.spec)
	b.AddElements(s.spec.Name, s.elements...)
}

// remove deletes sets that no rule uses, and then empty chains to which only those sets may refer.
func (p *program) remove(sets, chains []string) {
	last := p.Batch
	for _, name := range sets {
		if hasRanges(name) {
			p.late.DelSet(name)
			last = p.late
		} else {
			p.DelSet(name)
		}
	}
	for _, name := range chains {
		last.DelChain(name)
	}
}

// commit applies the program's transactions.
func (p *program) commit() error {
	if err := p.fw.commit(p.early); err != nil {
		return err
	}
	if err := p.fw.commit(p.Batch); err != nil {
		return errors.Join(err, p.fw.commit(p.undo))
	}
	return p.fw.commit(p.late)
}
