package single

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/peer"
)

// A doubt keeps a project's single names from leading anywhere after a start, because they may have been moved meanwhile. It ends when
// its hosts have listed their statements or are gone, or with a new move in the project.
type doubt struct {
	hosts []peer.Name // they have claims of the project
	moved int64       // the project's latest Move.At at the start
}

// projects returns the claims of all hosts by their project, without copies.
func (c *Core) projects() map[string][]Hosted {
	all := map[string][]Hosted{}
	for _, n := range slices.SortedFunc(maps.Keys(c.all), peer.Name.Compare) {
		for _, one := range c.all[n].Claims {
			if project := ProjectOf(one.Service); !one.Copy {
				all[project] = append(all[project], Hosted{Claim: one, Host: n})
			}
		}
	}
	return all
}

func latestMove(claims []Hosted) (at int64) {
	for _, h := range claims {
		for _, m := range h.Moves {
			at = max(at, m.At)
		}
	}
	return at
}

// Await begins a doubt for each project that has claims on several hosts. It waits for those of them that may have news, except the
// earlier holders that have yet to learn of a move. Await must be called between Restore and the first Step.
func (c *Core) Await(mayHaveNews func(peer.Name) bool) {
	for project, claims := range c.projects() {
		var hosts []peer.Name
		for _, h := range claims {
			hosts = append(hosts, h.Host)
		}
		hosts = slices.Compact(hosts)
		if len(hosts) > 1 {
			behind := outdated(claims)
			hosts = slices.DeleteFunc(hosts, func(n peer.Name) bool { return n == c.cfg.Name || behind[n] || !mayHaveNews(n) })
			c.doubts[project] = doubt{hosts, latestMove(claims)}
		}
	}
}

// outdated returns the hosts whose claims still have a name that was moved away from them.
func outdated(claims []Hosted) map[peer.Name]bool {
	latest := map[string]int64{}
	for _, h := range claims {
		for name, m := range h.Moves {
			latest[name] = max(latest[name], m.At)
		}
	}
	hosts := map[peer.Name]bool{}
	for _, h := range claims {
		for name, s := range h.standings() {
			hosts[h.Host] = hosts[h.Host] || s.At < latest[name]
		}
	}
	return hosts
}

// resolve ends the doubts that news has resolved.
func (c *Core) resolve() {
	if len(c.doubts) == 0 {
		return
	}
	projects := c.projects()
	for project, d := range c.doubts {
		d.hosts = slices.DeleteFunc(slices.Clone(d.hosts), func(n peer.Name) bool { return c.log.Listed(n) || c.all[n] == nil })
		c.doubts[project] = d
		if len(d.hosts) == 0 || latestMove(projects[project]) > d.moved {
			delete(c.doubts, project)
		}
	}
}

// awaited returns the hosts of the doubts, by project, each with its nickname.
func (c *Core) awaited() map[string]map[peer.Name]string {
	all := map[string]map[peer.Name]string{}
	for project, d := range c.doubts {
		all[project] = map[peer.Name]string{}
		for _, n := range d.hosts {
			all[project][n] = cmp.Or(c.all[n].Nickname, n.String())
		}
	}
	return all
}

// Awaited returns the hosts that single names wait for. They may have news for the next run too.
func (v *View) Awaited() (hosts []peer.Name) {
	for _, some := range v.awaited {
		hosts = slices.AppendSeq(hosts, maps.Keys(some))
	}
	return hosts
}

// unheard returns the nicknames of the hosts that a project's single names wait for, or "".
func (v *View) unheard(project string) string {
	return strings.Join(slices.Sorted(maps.Values(v.awaited[project])), " and ")
}

// Doubts describes the projects that run, but whose single names wait for other hosts. The remedy moves a container's own name to it, which
// overrides no failover.
func (v *View) Doubts() (texts []string) {
	for project := range v.awaited {
		var running []Hosted
		for _, list := range v.named {
			for _, s := range list {
				if ProjectOf(s.Service) == project && s.Running && s.Reachable {
					running = append(running, *s.Hosted)
				}
			}
		}
		if len(running) == 0 {
			continue
		}
		h := slices.MinFunc(running, func(a, b Hosted) int { return strings.Compare(a.Name, b.Name) })
		texts = append(texts, messagef("the single names of %s lead nowhere until this host has heard from %s, where a failover may have moved them. "+
			"If you know that there was no failover, any move in the project ends the wait; "+
			"this one, on %s, changes nothing else: weave dns-add %s -h %[4]s --move",
			cmp.Or(project, "containers without a project"), v.unheard(project), h.Nickname, h.Name))
	}
	return union(texts, nil)
}
