package filter

import (
	"net/netip"
	"slices"
)

// WithBarred returns a document in which two rules on line 0 follow those of labels. They deny all traffic from and to some addresses. name stands for
// these in the rules' texts. d is not modified, but shares memory with the result.
func (d *Document) WithBarred(name string, addrs []netip.Addr) *Document {
	if len(addrs) == 0 {
		return d
	}
	var nets []netip.Prefix
	for _, a := range addrs {
		nets = append(nets, netip.PrefixFrom(a, a.BitLen()))
	}
	slices.SortFunc(nets, netip.Prefix.Compare)
	barred := len(d.Operands)
	all := barred + 1
	out := *d
	out.Operands = append(slices.Clip(d.Operands),
		Operand{Text: name, Denies: true, Terms: []Term{{Subnets: slices.Compact(nets)}}},
		Operand{Text: "*", Denies: true, Any: true})
	out.Rules = slices.Insert(slices.Clone(d.Rules), d.Claimed, Rule{Action: Deny, From: barred, To: all}, Rule{Action: Deny, From: all, To: barred})
	return &out
}
