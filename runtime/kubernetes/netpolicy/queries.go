package netpolicy

import (
	"net/netip"
	"slices"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/stack/filter"
)

// Verdict is the policies' decision on one direction of a connection.
type Verdict struct {
	Direction Direction
	Pod       kubernetes.Key // the sender or the receiver
	Allowed   bool
	Policies  []kubernetes.Key // those that allow the connection or, if it is denied, those that select the pod; empty if none selects it
}

// Explain returns the verdict of a pod's policies on a connection. The pod may be on any node.
func (c *Core) Explain(d Direction, k kubernetes.Key, from, to netip.Addr, proto uint8, port uint16) Verdict {
	v := Verdict{Direction: d, Pod: k, Allowed: true}
	p := c.pods[k]
	if p == nil || p.ended || from == to { // a pod always reaches itself
		return v
	}
	t := &translator{Core: c, direction: d, only: p, operands: map[string]int{}, rules: map[string]int{}}
	side := t.side()
	if side.Document == nil {
		return v
	}
	m := filter.NewMembers(side.Document)
	for other := range c.pods {
		if e := c.endpoint(other); slices.Contains(e.Addrs, from) || slices.Contains(e.Addrs, to) {
			m.Put(e)
		}
	}
	verdict := m.Explain(from, to, proto, port)
	if verdict.Rule < 0 {
		return v
	}
	v.Allowed, v.Policies = verdict.Action == filter.Allow, side.Reasons[verdict.Rule]
	return v
}

// Holder returns the pod that has an address.
func (c *Core) Holder(a netip.Addr) (k kubernetes.Key, ok bool) {
	for k := range c.pods {
		if slices.Contains(c.endpoint(k).Addrs, a) {
			return k, true
		}
	}
	return k, false
}

// Addresses returns the addresses of a pod.
func (c *Core) Addresses(k kubernetes.Key) []netip.Addr { return c.endpoint(k).Addrs }

// InUse returns the addresses that the cluster lists for pods that have not ended, in no particular order.
func (c *Core) InUse() []netip.Addr {
	var out []netip.Addr
	for _, p := range c.pods {
		if !p.ended {
			out = append(out, p.addrs...)
		}
	}
	return out
}
