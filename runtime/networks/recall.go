package networks

import "weave.example/weave/peer"

// Recall restores what an earlier daemon knew about other hosts, as if they had just become unreachable. Their occupants may be outdated,
// so they count only as strays, unless the kernel path to their host has lasted. Recall must precede Reachable.
type Recall struct {
	Occupants, Confirmed map[peer.Name][]Occupant     // as in View
	Uses                 map[peer.Name]map[string]int // numbers of containers, by network ID
}

func (Recall) input() {}

// Recall returns the input for the next daemon of the host self.
func (v *View) Recall(self peer.Name) Recall {
	uses := map[peer.Name]map[string]int{}
	for _, n := range v.Networks {
		for host, containers := range n.Use {
			if uses[host] == nil {
				uses[host] = map[string]int{}
			}
			uses[host][n.ID] = containers
		}
	}
	delete(uses, self)
	return Recall{Occupants: v.Occupants, Confirmed: v.Confirmed, Uses: uses}
}

func (c *Core) recall(in Recall) {
	logs := map[peer.Name]map[key]*item{}
	put := func(host peer.Name, k key, value *item) {
		if logs[host] == nil {
			logs[host] = map[key]*item{}
		}
		logs[host][k] = value
	}
	for host, uses := range in.Uses {
		for id, containers := range uses {
			put(host, key{id, true}, &item{containers: containers, recalled: true})
		}
	}
	c.recalled = map[peer.Name]bool{}
	for host, list := range in.Occupants {
		c.recalled[host] = true
		put(host, occupantsKey, occupantsItem(list))
		if confirmed := in.Confirmed[host]; len(confirmed) > 0 {
			c.receipts.confirmed[host] = occupantsItem(confirmed).occupants
		}
	}
	for host, entries := range logs {
		c.log.Recall(c.now, host, entries)
	}
}
