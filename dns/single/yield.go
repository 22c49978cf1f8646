package single

import (
	"slices"

	"weave.example/weave/peer"
)

// Yield makes a host that reaches no other take the statements of the hosts that it joins, and forget all others. Its claims become younger
// than theirs, unless they know them already.
type Yield struct {
	Theirs map[peer.Name][]byte // the values of Effects.Save
	Copies []string             // IDs of claims to services that they run without a claim
}

func (Yield) input() {}

func (c *Core) giveWay(in Yield) {
	for n := range c.all {
		if n != c.cfg.Name {
			delete(c.all, n)
			c.fx.Save[n] = nil
		}
	}
	var youngest int64
	known := map[string]bool{}
	for _, value := range in.Theirs {
		s, err := readStatement(value)
		if err != nil {
			continue
		}
		for _, one := range s.Claims {
			youngest = max(youngest, one.Since)
			known[one.Service] = known[one.Service] || s.Host == c.cfg.Name && !one.Copy
		}
		if s.Host != c.cfg.Name {
			c.all[s.Host] = s
			c.fx.Save[s.Host] = value
		}
	}
	for id, one := range c.own {
		if !known[one.Service] {
			one.Since = max(one.Since, youngest+1)
			one.Copy = one.Copy || slices.Contains(in.Copies, id)
			c.own[id] = one
		}
	}
}

// Listed reports whether a peer has sent all statements of its log.
func (c *Core) Listed(n peer.Name) bool { return c.log.Listed(n) }
