package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// problemsOf lists the problems of a host's links, and then one for each target of a service that is down. advice ends those
// that have no other.
func problemsOf(links []Link, services []ServiceTarget, advice string) (list []Problem) {
	for _, l := range links {
		if l.Problem != "" {
			list = append(list, Problem{ProblemLink, "link to " + l.Label() + ": " + l.Advice()})
		}
	}
	all, down := map[string]int{}, map[string]int{} // addresses, by target
	reasons := map[string]string{}
	var targets []string
	for _, t := range services {
		if t.Spare {
			continue
		}
		target := fmt.Sprintf("service %s/%s: the target %s", t.At, t.Proto, t.Target)
		if all[target]++; t.State == "down" {
			reasons[target] = cmp.Or(reasons[target], t.Reason)
			if down[target]++; down[target] == 1 {
				targets = append(targets, target)
			}
		}
	}
	for _, target := range targets {
		text := target + " is down"
		partly := down[target] < all[target]
		if partly {
			text += fmt.Sprintf(" at %d of its %d addresses", down[target], all[target])
		}
		if reasons[target] != "" {
			text += ": " + reasons[target]
		} else if partly {
			text += "; see 'weave service list'"
		} else {
			text += advice
		}
		list = append(list, Problem{ProblemService, text})
	}
	return list
}

// Conflicts lists the problems of the survey's networks, which belong to no host.
func (s Survey) Conflicts() (list []string) {
	for _, n := range s.Networks {
		if n.Problem != "" {
			list = append(list, "the network "+n.Name+" starts no containers: "+n.Problem)
		}
	}
	return list
}

// AllProblems lists why a host is silent, its own problems, and those of its links and services.
func (h Host) AllProblems() []string {
	return append(h.ownProblems(), Texts(problemsOf(h.Links, h.Services, ""))...)
}

func (h Host) ownProblems() []string {
	list := []string{}
	if h.Ephemeral && h.Down {
		return list
	}
	if !h.Since.IsZero() {
		list = append(list, "down since "+h.Since.UTC().Format(time.DateTime)+" UTC: "+h.Silent)
	} else if h.Silent != "" {
		list = append(list, h.Silent)
	}
	return append(list, h.Problems...)
}

// WithoutSymptoms returns the survey without the problems of links to hosts that are down. It keeps a refused password, which is a cause.
// It does not change s.
func (s Survey) WithoutSymptoms() Survey {
	down := map[string]bool{}
	for _, h := range s.Hosts {
		down[h.Name] = h.Down
	}
	symptom := func(l Link) bool { return l.Problem != "" && down[l.Peer] && !l.refused() }
	s.Hosts = slices.Clone(s.Hosts)
	for i, h := range s.Hosts {
		if !slices.ContainsFunc(h.Links, symptom) {
			continue
		}
		links := slices.Clone(h.Links)
		for j, l := range links {
			if symptom(l) {
				links[j].Problem, links[j].Remedy = "", ""
			}
		}
		s.Hosts[i].Links = links
	}
	return s
}

// remedies ends the findings of the kinds whose texts name none. The texts themselves are in lines that scripts read, and stay as released.
var remedies = map[ProblemKind]string{
	ProblemAllocation:   "; if this lasts, connect missing hosts or free addresses, see 'weave status ipam'",
	ProblemEngine:       "; start or restart it, or leave it out of --runtime",
	ProblemInterference: "; configure that program, often NetworkManager or systemd-networkd, to ignore weave* and vethwe*",
	ProblemPolicy:       "; run 'sudo weave check' there, and upgrade the host if it is older than the others",
}

// targetRemedy is like remedies, for a service's target that does not answer.
const targetRemedy = "; check that it runs and listens on that port, see 'weave service list'"

// A Finding is a problem of the network.
type Finding struct {
	ID    string // stays the same while the numbers in Text change
	Where string // hosts, a network or a client
	Text  string
}

// Findings lists each problem of the network once. That of a link or of a duplicate address is listed at the first host that reports it.
// Hosts whose services fail alike share one.
func (s Survey) Findings() (list []Finding) {
	index := map[string]int{}
	add := func(id, where, text string) {
		if _, listed := index[id]; !listed && text != "" {
			index[id], list = len(list), append(list, Finding{id, where, text})
		}
	}
	for _, h := range s.WithoutSymptoms().byLabel() {
		doubled := map[string]int{} // several networks may have one address
		for i, text := range h.ownProblems() {
			id := fmt.Sprintf("host %s %06d", h.Name, i)
			if at := slices.Index(h.Problems, text); at >= 0 && at < len(h.ProblemKinds) {
				if kind := h.ProblemKinds[at]; kind != ProblemPolicy || !strings.Contains(text, "; ") { // some of those have their own remedy
					text += remedies[kind]
				}
				if h.ProblemKinds[at] == ProblemDuplicate { // each host words it from its own side
					address, _, _ := strings.Cut(text, " is used by ")
					doubled[address]++
					id = fmt.Sprintf("duplicate %s %d", address, doubled[address])
				}
			}
			add(id, h.Label(), text)
		}
		for i, l := range h.Links {
			for _, p := range problemsOf(h.Links[i:i+1], nil, "") {
				far := cmp.Or(l.Peer, l.Address)
				add("link "+min(h.Name, far)+" "+max(h.Name, far), h.Label(), p.Text)
			}
		}
		for _, p := range problemsOf(nil, h.Services, targetRemedy) {
			if i, listed := index[p.Text]; listed {
				list[i].Where += "," + h.Label()
			}
			add(p.Text, h.Label(), p.Text)
		}
	}
	for _, n := range s.Networks {
		add("network "+n.Name, "network "+n.Name, n.Problem)
	}
	for _, c := range s.Clients {
		add("client "+c.Name+c.PublicKey, "client "+c.Name, c.Fault)
	}
	return list
}
