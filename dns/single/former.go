package single

import (
	"maps"
	"slices"
)

// A former claim is what remains of a service after its container's removal: its name, its networks and its moves. The project may be about
// to create it again, and its other containers must not get another project's service meanwhile. An earlier holder may know nothing of the
// moves. A former claim is nobody's rival.

// Running lists the projects that have containers on any host. It ends the former claims that nobody needs.
type Running struct{ Projects map[string]bool }

func (Running) input() {}

// release ends a claim, and leaves a former one if it was the last of its service.
func (c *Core) release(id string) {
	one, known := c.own[id]
	delete(c.own, id)
	remains := slices.ContainsFunc(slices.Collect(maps.Values(c.own)), func(o Claim) bool { return o.Service == one.Service && !o.Copy })
	if known && !one.Copy && !remains && !c.cfg.Ephemeral && len(encode(c.former)) < maxStatement/8 {
		c.former[one.Service] = Claim{Name: one.Name, Service: one.Service, Networks: one.Networks, Moves: one.Moves}
	}
}

// forget ends the former claims whose projects do not run, unless an earlier holder of one of their names exists.
func (c *Core) forget(in Running) {
	v := c.view().Indexed()
	maps.DeleteFunc(c.former, func(service string, one Claim) bool {
		needed := func(name string) bool {
			own := standing{Hosted: &Hosted{Claim: one}, Move: one.Moves[name]}
			return in.Projects[own.Project] || slices.ContainsFunc(v.contenders(name, own), func(s standing) bool { return s.ID != "" })
		}
		return !in.Projects[ProjectOf(service)] && !slices.ContainsFunc(one.Taken(), needed)
	})
}

// Former returns this host's former claims.
func (v *View) Former() (own []Claim) {
	for _, h := range v.former {
		if h.Host == v.self {
			own = append(own, h.Claim)
		}
	}
	return own
}
