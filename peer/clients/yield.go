package clients

import (
	"slices"

	"weave.example/weave/peer"
)

// AdoptionTime is how long the clients of a host that has stopped or restarted may be in no log.
const AdoptionTime = sweepDelay * 3 / 2

// Yield makes a host that reaches no other take the catalogue of the hosts that it joins. It forgets its own removals. Its remaining
// clients become younger than all of theirs, so that they lose every conflict.
type Yield struct {
	Theirs map[string][]byte // the values of Save, by key
	Drop   []string          // IDs of the clients to forget
}

func (Yield) input() {}

func (c *Core) yield(in Yield) *Reply {
	own := c.items
	c.items = map[key]*item{}
	for k := range own {
		c.fx.Save = append(c.fx.Save, Save{Key: k.String()})
	}
	var youngest int64
	for _, value := range in.Theirs {
		if i, err := parse(value); err == nil {
			youngest = max(youngest, millis(i.client.Created))
			c.merge(i)
		}
	}
	for _, s := range c.view.Clients {
		if slices.Contains(in.Drop, s.ID) {
			continue
		}
		if in.Theirs[s.ID] == nil {
			youngest = max(youngest+1, millis(s.Created))
			c.merge(own[key{id: s.ID}].createdAt(youngest))
		}
		if visit := own[key{s.ID, true}]; visit != nil {
			c.merge(visit)
		}
	}
	c.changed = true
	c.sweepAt = c.now // the log must not offer what is forgotten
	return &Reply{}
}

// createdAt returns a record with a time of creation, in milliseconds.
func (i *item) createdAt(at int64) *item {
	if millis(i.client.Created) == at {
		return i
	}
	return i.change(func(w *WireClient) { w.Created = at })
}

// Listed reports whether a peer has sent all items of its log.
func (c *Core) Listed(n peer.Name) bool { return c.log.Listed(n) }
