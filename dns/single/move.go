package single

import (
	"errors"
	"maps"
	"slices"
	"time"
)

var errEphemeral = errors.New("this host is ephemeral, so no single name can move to it: choose a host without --ephemeral")

// A Move is the user's decision that a project's single name leads to another container. Each claim that had the name notes the move too, so
// it never gets the name back by itself, whatever becomes of the new holder.
type Move struct {
	Project string `json:",omitempty"`
	At      int64  // in milliseconds since 1970; later than its host's own moves, and than all that it knew of the name
	Lost    bool   `json:",omitempty"` // the name went to another container
}

// Take moves a short name in lower case to a local container, and makes its claim if need be.
type Take struct {
	Claim Claim
	Name  string
}

// Waive ends the move of a name to a local container. An earlier holder does not get it back by that.
type Waive struct{ ID, Name string }

func (Take) input()  {}
func (Waive) input() {}

// withMove returns the claim with another move of a name.
func (c Claim) withMove(name string, m Move) Claim {
	moves := map[string]Move{}
	maps.Copy(moves, c.Moves)
	moves[name] = m
	c.Moves = moves
	return c
}

// Taken returns the names that were moved to the claim, sorted.
func (c Claim) Taken() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.Moves)), func(name string) bool { return c.Moves[name].Lost })
}

func (c *Core) take(now time.Time, in Take) error {
	if c.cfg.Ephemeral {
		return errEphemeral
	}
	v := c.view().Indexed()
	m := Move{At: now.UnixMilli()}
	m.Project = v.Choose(in.Name, Asker{Project: ProjectOf(in.Claim.Service), Networks: in.Claim.Networks}, nil).project
	m.At = max(m.At, c.all[c.cfg.Name].latestMove()+1, c.heard[c.cfg.Name]+1)
	for _, s := range v.named[in.Name] {
		m.At = max(m.At, s.At+1)
	}
	return c.want(now, Want{Claim: in.Claim.withMove(in.Name, m)})
}

func (c *Core) waive(in Waive) {
	one := c.own[in.ID]
	m, moved := one.Moves[in.Name]
	if !moved {
		return
	}
	m.Lost = true
	one = one.withMove(in.Name, m)
	if len(c.view().Indexed().named[in.Name]) == 1 { // there is no earlier holder to keep from it
		delete(one.Moves, in.Name)
	}
	c.own[in.ID] = one
}

// contenders returns the standings that compete with that of a local claim, the strongest first. They include its own.
func (v *View) contenders(name string, own standing) []standing {
	return slices.DeleteFunc(slices.Clone(v.named[name]), func(s standing) bool { return s.Project != own.Project || !s.in(own.Networks) })
}

// noteMoves marks the names that local claims have lost.
func (c *Core) noteMoves() {
	moved := func(one Claim) bool { return one.Moves != nil }
	lists := func(s *statement) bool {
		return slices.ContainsFunc(s.Claims, moved) || slices.ContainsFunc(s.Former, moved)
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(c.all)), lists) && !slices.ContainsFunc(slices.Collect(maps.Values(c.own)), moved) {
		return // most networks have none
	}
	v := c.view().Indexed()
	for id, one := range c.own {
		for name, s := range (Hosted{Claim: one}).standings() {
			if all := v.contenders(name, s); len(all) > 0 && all[0].At > s.At {
				c.own[id] = c.own[id].withMove(name, Move{Project: s.Project, At: all[0].At, Lost: true})
			}
		}
	}
}
