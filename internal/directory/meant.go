package directory

import (
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
)

// A Chooser is single.View.Choose for a name in any form. It sets Asker.Created from the services on the host with the given peer name,
// if it knows them.
type Chooser func(name string, by single.Asker, peer string, all []single.Candidate) single.Choice

// Meant splits the entries that were found for a Ref into those that the container from would get for that name, and the others. why tells
// the user what to write for one of the others. A Ref with a host means what it says.
func (choose Chooser) Meant(from Entry, ref Ref, found []Entry) (meant, others []Entry, why string) {
	if choose == nil || ref.Host != "" || ref.Addr.IsValid() {
		return found, nil, ""
	}
	by := single.Asker{Project: single.ProjectOf(from.Service)}
	for _, c := range from.Interfaces {
		if ref.Network == "" || c.In(ref.Network) {
			by.Networks = append(by.Networks, segmentName(c))
		}
	}
	near := func(e Entry) bool {
		return slices.ContainsFunc(e.Interfaces, func(c api.Interface) bool { return slices.Contains(by.Networks, segmentName(c)) })
	}
	var all []single.Candidate
	for _, e := range found {
		if near(e) {
			all = append(all, e.candidate())
		}
	}
	peer := from.Peer
	if ref.Network != "" { // a service that does not run is in no network
		peer = ""
	}
	choice := choose(ref.Name, by, peer, all)
	for _, e := range found {
		project := single.ProjectOf(e.Service)
		foreign := by.Project != "" && project != by.Project && strings.EqualFold(e.Service, project+"/"+ref.Name)
		if choice.Admits(e.candidate()) && choice.Unheard == "" && (near(e) || !foreign || ref.Network != "") {
			meant = append(meant, e)
		} else {
			others = append(others, e)
		}
	}
	switch {
	case others == nil:
	case choice.Between != nil:
		why = fmt.Sprintf("%s, and %s is in neither project; write %s, or in a program a container's name such as %s",
			choice.Reason(ref.Name), from.Name, strings.Join(choice.Between, " or "), others[0].Name)
	case choice.Holders != nil:
		why = fmt.Sprintf("%s; write %s if you mean that container", choice.Vacancy(ref.Name), others[0])
	case choice.Single():
		why = fmt.Sprintf("%s; write %s if you mean that container", choice.Reason(ref.Name), others[0])
	default:
		why = fmt.Sprintf("%s/%s is stopped or does not exist; start it, or write %s if you mean the other project's", by.Project, ref.Name, others[0].Name)
	}
	return meant, others, why
}

func (e Entry) candidate() single.Candidate { return single.Candidate{ID: e.ID, Service: e.Service} }

// segmentName returns the name of an interface's network as claims have it. All networks that share the default one have its name.
func segmentName(c api.Interface) string {
	if c.Segment == 0 {
		return api.DefaultNetwork
	}
	return c.Network
}
