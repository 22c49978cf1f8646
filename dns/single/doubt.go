package single

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"weave.example/weave/peer"
)

// A doubt keeps a project's single names from leading anywhere after a start, because they may have been moved meanwhile. It ends when
// its hosts have listed their statements or are gone, or when the user confirms the project. A name that is moved after the start is exempt.
type doubt struct {
	hosts map[peer.Name]string // those that are still awaited, with their nicknames; immutable
	since int64                // the start, as a Move.At; not before any move of the project that was known then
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

// Await begins a doubt for each project that has a claim and is on several hosts. It waits for those of them that may have news, except the
// earlier holders that have yet to learn of a move. Await must be called between Restore and the first Step.
func (c *Core) Await(now time.Time, mayHaveNews func(peer.Name) bool) {
	spread := c.spread()
	for project, claims := range c.projects() {
		d := doubt{hosts: map[peer.Name]string{}, since: max(now.UnixMilli(), latestMove(claims))}
		behind := outdated(claims)
		for _, n := range spread[project] {
			if n != c.cfg.Name && !behind[n] && mayHaveNews(n) {
				d.hosts[n] = cmp.Or(c.all[n].Nickname, n.String())
			}
		}
		c.doubts[project] = d // the first Step ends one without hosts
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
		d.hosts = maps.Clone(d.hosts)
		maps.DeleteFunc(d.hosts, func(n peer.Name, _ string) bool { return c.log.Listed(n) || c.all[n] == nil })
		c.doubts[project] = d
		if len(d.hosts) == 0 || slices.ContainsFunc(projects[project], d.confirmedBy) {
			delete(c.doubts, project)
		}
	}
}

// confirmedBy reports whether a container's own name was moved to it after the start. By that the user says that there was no failover.
func (d doubt) confirmedBy(h Hosted) bool {
	m := h.Moves[strings.ToLower(h.Name)]
	return m.At > d.since && !m.Lost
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

// unheard returns the nicknames of the hosts that a single name with this latest move waits for, or "".
func (v *View) unheard(m Move) string {
	d := v.doubts[m.Project]
	if m.At > d.since {
		return ""
	}
	return strings.Join(slices.Sorted(maps.Values(d.hosts)), " and ")
}

// Doubts describes the projects that run, but whose single names wait for other hosts. The remedy moves a container's own name to it, which
// overrides no failover.
func (v *View) Doubts() (texts []string) {
	for project := range v.doubts {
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
			"If you know that there was no failover, this command on %s ends the wait and changes nothing else: "+
			"weave dns-add %s -h %[4]s --move",
			cmp.Or(project, "containers without a project"), v.unheard(Move{Project: project}), h.Nickname, h.Name))
	}
	return union(texts, nil)
}
