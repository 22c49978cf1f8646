package single

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/peer"
)

// A doubt keeps a project's single names from leading anywhere after a start, because they may have been moved meanwhile. It ends when
// its hosts have listed their statements or are gone, or when the user confirms the project. A name that is moved after the start is exempt.
type doubt struct {
	hosts  map[peer.Name]string   // those that are still awaited, with their nicknames; immutable
	behind map[string][]peer.Name // by name, its earlier holders that have yet to learn of its move; immutable
}

// heard has the hosts whose present statements were read since the start, each with the time of the latest move in the first one.
// A host's moves ascend, so the later ones were made after the start, whatever the clocks say.
type heard map[peer.Name]int64

// isNew reports whether a host has made a move after the start.
func (h heard) isNew(n peer.Name, m Move) bool {
	since, ok := h[n]
	return ok && m.At > since && !m.Lost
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

// latestMove returns the time of the latest move in a statement, which may be nil.
func (s *statement) latestMove() (at int64) {
	if s == nil {
		return 0
	}
	for _, one := range slices.Concat(s.Claims, s.Former) {
		for _, m := range one.Moves {
			at = max(at, m.At)
		}
	}
	return at
}

// spread returns the projects that have containers on several hosts, each with those hosts in order.
func (c *Core) spread() map[string][]peer.Name {
	all := map[string][]peer.Name{}
	for _, n := range slices.SortedFunc(maps.Keys(c.all), peer.Name.Compare) {
		var claimed []string
		for _, one := range c.all[n].Claims {
			if !one.Copy {
				claimed = append(claimed, ProjectOf(one.Service))
			}
		}
		for _, project := range union(claimed, c.all[n].Projects) {
			all[project] = append(all[project], n)
		}
	}
	maps.DeleteFunc(all, func(_ string, hosts []peer.Name) bool { return len(hosts) == 1 })
	return all
}

// Await begins a doubt for each project that has a claim and is on several hosts. It waits for those of them that may have news.
// Await must be called between Restore and the first Step.
func (c *Core) Await(mayHaveNews func(peer.Name) bool) {
	c.heard = heard{c.cfg.Name: c.all[c.cfg.Name].latestMove()}
	spread := c.spread()
	for project, claims := range c.projects() {
		d := doubt{hosts: map[peer.Name]string{}, behind: outdated(claims)}
		for _, n := range spread[project] {
			if n != c.cfg.Name && mayHaveNews(n) {
				d.hosts[n] = cmp.Or(c.all[n].Nickname, n.String())
			}
		}
		c.doubts[project] = d // the first Step ends one without hosts
	}
}

// outdated returns for each name the hosts whose claims still have it, although it was moved away from them.
func outdated(claims []Hosted) map[string][]peer.Name {
	latest := map[string]int64{}
	for _, h := range claims {
		for name, m := range h.Moves {
			latest[name] = max(latest[name], m.At)
		}
	}
	hosts := map[string][]peer.Name{}
	for _, h := range claims {
		for name, s := range h.standings() {
			if s.At < latest[name] {
				hosts[name] = append(hosts[name], h.Host)
			}
		}
	}
	return hosts
}

// resolve ends the doubts that news has resolved.
func (c *Core) resolve() {
	if len(c.doubts) == 0 {
		return
	}
	complete := c.log.Complete() // a host's statement may be in another's log
	for n, s := range c.all {
		if _, ok := c.heard[n]; !ok && complete && c.log.Listed(n) {
			c.heard[n] = s.latestMove()
		}
	}
	// By moving a container's own name to it, the user says that there was no failover.
	confirms := func(h Hosted) bool { return c.heard.isNew(h.Host, h.Moves[strings.ToLower(h.Name)]) }
	projects := c.projects()
	for project, d := range c.doubts {
		d.hosts = maps.Clone(d.hosts)
		maps.DeleteFunc(d.hosts, func(n peer.Name, _ string) bool {
			_, ok := c.heard[n]
			return ok || c.all[n] == nil
		})
		c.doubts[project] = d
		if len(d.hosts) == 0 || slices.ContainsFunc(projects[project], confirms) {
			delete(c.doubts, project)
		}
	}
}

// MayLose reports whether a local container has a single name in a project on several hosts. Only a running daemon would learn of its move.
func (v *View) MayLose(id, name string) bool {
	return slices.ContainsFunc(v.named[name], func(s standing) bool { return s.ID == id && s.right != shares && v.spread[s.Project] != nil })
}

// Awaited returns the hosts that single names wait for. They may have news for the next run too.
func (v *View) Awaited() (hosts []peer.Name) {
	for _, d := range v.doubts {
		hosts = slices.AppendSeq(hosts, maps.Keys(d.hosts))
	}
	return hosts
}

// unheard returns the nicknames of the hosts that a single name with this strongest standing waits for.
func (v *View) unheard(name string, best standing) (hosts []string) {
	d := v.doubts[best.Project]
	for n, nickname := range d.hosts {
		if !slices.Contains(d.behind[name], n) && !v.heard.isNew(best.Host, best.Move) {
			hosts = append(hosts, nickname)
		}
	}
	slices.Sort(hosts)
	return hosts
}

// Doubts describes the projects that run, but whose single names wait for other hosts. The remedy moves a container's own name to it, which
// overrides no failover.
func (v *View) Doubts() (texts []string) {
	for project, d := range v.doubts {
		var running []Hosted
		var answering []string
		for name, list := range v.named {
			for _, s := range list {
				if ProjectOf(s.Service) == project && s.Running && s.Reachable {
					running = append(running, *s.Hosted)
				}
			}
			if list[0].Project == project && v.unheard(name, list[0]) == nil {
				answering = append(answering, name)
			}
		}
		if len(running) == 0 {
			continue
		}
		which := cmp.Or(project, "containers without a project")
		if answering != nil {
			which += ", except " + strings.Join(union(answering, nil), " and ") + ","
		}
		h := slices.MinFunc(running, func(a, b Hosted) int { return strings.Compare(a.Name, b.Name) })
		texts = append(texts, messagef("the single names of %s lead nowhere until this host has heard from %s, where a failover may have moved them. "+
			"If you know that there was no failover there, this command on %s ends the wait and changes nothing else: "+
			"weave dns-add %s -h %[4]s --move",
			which, strings.Join(slices.Sorted(maps.Values(d.hosts)), " and "), h.Nickname, h.Name))
	}
	return union(texts, nil)
}
