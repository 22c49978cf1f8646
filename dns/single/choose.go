package single

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Asker describes the container, host or client that looks up a name.
type Asker struct {
	Project  string // of Compose, or ""
	Networks []string
	Created  bool // the project has a container of the service with that name on this host, running or not
}

// Candidate is whatever has registered a name in one of the Asker's networks.
type Candidate struct {
	ID      string
	Service string // as in a Claim; "" while it is not known
}

// Choice says which candidates answer for a name.
type Choice struct {
	Own      bool     // the asker's project has the name
	Awaited  bool     // only Asker.Created says so
	Holders  []Hosted // the claims that hold a single name, whether they run or not; the first stands for all
	Reserved bool     // it is their service's name, or was moved to them
	Between  []string // the services of several projects between which the asker would have to choose
	Unheard  string   // the hosts that may have taken a single name over; no holder answers meanwhile

	project string // whose name it is
	moved   bool
}

// Choose applies the rules of names to a short name in lower case:
//
//   - The asker's project comes first. If it has a service of that name, or a single service with that alias, no other project answers.
//     That begins when the service is created on the asker's host. It lasts while a single service is down, and after its removal while
//     the project runs.
//   - A single name has one holder in each project: the service that it was last moved to, or else the one that is called so, or else the
//     oldest with the label weave.single that has it as an alias. Nothing else answers, even while the holder is down.
//   - Any other asker gets no answer if it would have to choose between projects.
//   - After a start, a single name waits for news from the hosts to which it may have been moved; see Core.Await.
//
// Other names lead to all candidates.
func (v *View) Choose(name string, by Asker, all []Candidate) (c Choice) {
	var list []standing
	for _, s := range v.named[name] {
		if s.in(by.Networks) {
			list = append(list, s)
		}
	}
	ownService := func(o Candidate) bool { return ProjectOf(o.Service) == by.Project && isCalled(o.Service, name) }
	ownClaim := func(s standing) bool { return s.Project == by.Project }
	c.Own = by.Project != "" && (slices.ContainsFunc(all, ownService) || slices.ContainsFunc(list, ownClaim))
	c.Awaited = by.Created && !c.Own
	c.Own = c.Own || by.Created
	list = slices.DeleteFunc(list, func(s standing) bool { return s.right == shares || c.Own && !ownClaim(s) })
	if len(list) == 0 {
		c.project = by.Project
		return c
	}

	best := list[0]
	c.project = best.Project
	c.moved = best.At > 0
	c.Reserved = best.right == owns
	c.Unheard = strings.Join(v.unheard(name, best), " and ")
	rivals := map[string]string{} // a service of each project
	for _, s := range list {
		if s.Service == best.Service && s.Move == best.Move && !s.Lost {
			c.Holders = append(c.Holders, *s.Hosted)
		}
		rivals[s.Project] = cmp.Or(rivals[s.Project], s.Service)
	}
	for _, o := range all { // only a volume has made the name single, so the user has not said which service is meant
		if project := ProjectOf(o.Service); !c.Own && !best.Single && !c.moved && isCalled(o.Service, name) {
			rivals[project] = cmp.Or(rivals[project], o.Service)
		}
	}
	if len(rivals) > 1 {
		c.Between = slices.Sorted(maps.Values(rivals))
		c.Holders = nil
	}
	return c
}

// Single reports whether a name leads only to its Holders, of which there may be none.
func (c Choice) Single() bool { return c.Holders != nil || c.Between != nil || c.moved }

// Admits reports whether a candidate answers.
func (c Choice) Admits(o Candidate) bool {
	if c.Single() { // a replica with weave.single=false makes no claim
		return slices.ContainsFunc(c.Holders, func(h Hosted) bool { return h.ID == o.ID || h.Service == o.Service && !c.moved })
	}
	project := ProjectOf(o.Service)
	return !c.Own || project == c.project || project == "" && o.Service != ""
}

// Reason tells the user why the choice for a single name leaves out all others.
func (c Choice) Reason(name string) string {
	switch {
	case c.Between != nil:
		return messagef("%s is the name of %s", name, strings.Join(c.Between, " and of "))
	case c.Unheard != "":
		return messagef("%s may have been moved to %s", name, c.Unheard)
	case c.Holders == nil:
		return messagef("%s was moved to a container that no longer has it", name)
	}
	return messagef("%s belongs to %s on %s", name, c.Holders[0].Name, c.Holders[0].Nickname)
}

// Vacancy tells the user why a single name that has Holders leads nowhere.
func (c Choice) Vacancy(name string) string {
	switch h := c.Holders[0]; {
	case c.Unheard != "":
		return c.Reason(name) + ", which this host has not heard from since its start; 'weave status' says how to end the wait"
	case h.Running && h.Reachable:
		return messagef("%s, which runs without that name; add it there with 'weave dns-add %s -h %s'", c.Reason(name), h.Name, name)
	}
	return c.Reason(name) + ", which is stopped or away"
}

// ProjectOf returns the project of a Claim.Service, or "".
func ProjectOf(service string) string { return service[:max(strings.LastIndexByte(service, '/'), 0)] }

// shortName returns a Claim.Service without its project.
func shortName(service string) string { return service[strings.LastIndexByte(service, '/')+1:] }

func isCalled(service, name string) bool { return strings.EqualFold(shortName(service), name) }

// A right is what a claim may demand of a name.
type right int

const (
	shares right = iota // others may have it too: an alias of a service without the label, or the name of one that is not single now
	holds               // an alias of a service with the label
	owns                // the name of the service or the container, or one that was moved
)

// A standing is a claim with one of its names. Unless that has been moved, the Move has only the claim's project.
type standing struct {
	*Hosted
	Move
	right right
}

func (s standing) in(networks []string) bool {
	return slices.ContainsFunc(networks, func(n string) bool {
		return slices.ContainsFunc(s.Networks, func(own string) bool { return strings.EqualFold(own, n) })
	})
}

// byRight orders the standings of a name, the strongest first.
func byRight(a, b standing) int {
	if a.At == b.At && a.Lost != b.Lost {
		if a.Lost {
			return 1
		}
		return -1
	}
	return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(b.right, a.right), byAge(*a.Hosted, *b.Hosted), strings.Compare(a.ID, b.ID))
}

// standings returns the names of a claim. A copy has none.
func (h Hosted) standings() map[string]standing {
	all := map[string]standing{}
	if h.Copy {
		return all
	}
	add := func(name string, r right) {
		all[strings.ToLower(name)] = standing{&h, Move{Project: ProjectOf(h.Service)}, r}
	}
	alias := shares
	if h.Single {
		alias = holds
	}
	add(shortName(h.Service), shares)
	if h.Single || h.Volume {
		for _, name := range h.Aliases {
			add(name, alias)
		}
		add(h.Name, owns)
		add(shortName(h.Service), owns)
	}
	for name, m := range h.Moves {
		all[name] = standing{&h, m, owns}
	}
	return all
}

// Indexed returns a copy of the view in which Choose finds the names of the claims.
func (v View) Indexed() *View {
	v.named = map[string][]standing{}
	add := func(h Hosted) {
		for name, s := range h.standings() {
			v.named[name] = append(v.named[name], s)
		}
	}
	for _, c := range v.Own {
		add(Hosted{c, v.self, v.nickname, true})
	}
	for _, list := range slices.AppendSeq([][]Hosted{v.former}, maps.Values(v.others)) {
		for _, h := range list {
			add(h)
		}
	}
	for _, list := range v.named {
		slices.SortFunc(list, byRight)
	}
	return &v
}

// Claimed reports whether any claim has a name.
func (v *View) Claimed(name string) bool { return v.named[name] != nil }
