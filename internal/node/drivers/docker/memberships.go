package docker

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"weave.example/weave/runtime"
)

// memberships lists the weave networks that a container has been in, by name. It is saved as JSON.
//
// Docker shows a network that it has forgotten like one that the user has disconnected. But it forgets only during a start, so a network
// that goes while the container runs was left on purpose.
type memberships map[string]membership

type membership struct {
	Run     int64          `json:",omitempty"` // the start of the last run with this network, in Unix nanoseconds; 0: none was seen
	Aliases []string       `json:",omitempty"` // Docker forgets them with the network
	Subnets []netip.Prefix // a later network may have them too
	Left    bool           `json:",omitempty"` // on purpose
}

// update records in which of weave's networks a running container is. had lists its earlier addresses. forgets says whether this version
// of Docker forgets networks. On others, only a container without any network counts as having lost one.
func (all memberships) update(c runtime.Container, networks []runtime.EngineNetwork, had []netip.Prefix, forgets bool) {
	run := c.Started.UnixNano()
	var others []runtime.EngineNetwork
	for _, n := range networks {
		switch e, listed := endpointIn(c, n.Name); {
		case !listed:
			others = append(others, n)
		case e.ID != "": // otherwise its `network connect` has failed
			all[n.Name] = membership{Run: run, Aliases: all.aliases(c, e), Subnets: prefixesOf(n)}
		}
	}
	for _, n := range others {
		m, known := all[n.Name]
		if !known {
			m, known = all.infer(c, n, had)
		}
		if known {
			m.Left = m.Left || m.Run == run || !forgets && len(c.Endpoints) > 0
			all[n.Name] = m
		}
	}
}

// serviceOf returns the alias that Compose gives a container in each of its networks, or "".
func serviceOf(c runtime.Container) string {
	if c.ReplicaOf() == "" {
		return ""
	}
	return path.Base(c.Service())
}

// aliases returns a container's aliases in a network. If it was connected again without the name of its service, as Compose does when it
// replaces a network, they include that name and its earlier aliases.
func (all memberships) aliases(c runtime.Container, e runtime.Endpoint) []string {
	service := serviceOf(c)
	had := all[e.Network].Aliases
	given := service != "" && c.NetworkMode == e.Network || slices.Contains(had, service)
	if !given || slices.Contains(e.Aliases, service) {
		return e.Aliases
	}
	list := slices.Concat(e.Aliases, had, []string{service})
	slices.Sort(list)
	return slices.Compact(list)
}

// savedMemberships returns what the audit has saved of a container.
func (d *Part) savedMemberships(id string) (all memberships) {
	text, _ := d.Store.Get(membershipsPrefix + id)
	_ = json.Unmarshal(text, &all) // there may be none
	return all
}

// infer returns a membership that was never recorded. It reports whether the container was created in the
// network, or had an address there that no recorded membership explains.
func (all memberships) infer(c runtime.Container, n runtime.EngineNetwork, had []netip.Prefix) (membership, bool) {
	m := membership{Subnets: prefixesOf(n)}
	if _, service, composed := strings.Cut(c.Service(), "/"); composed {
		m.Aliases = []string{service}
	}
	const shortID = 12
	if c.NetworkMode == n.Name || len(c.NetworkMode) >= shortID && strings.HasPrefix(n.ID, c.NetworkMode) {
		return m, true
	}
	unexplained := m.Subnets
	for _, other := range all {
		unexplained = runtime.Remove(unexplained, other.Subnets)
	}
	return m, slices.ContainsFunc(unexplained, func(s netip.Prefix) bool { return runtime.InSubnet(had, s).IsValid() })
}

// lost reports whether a network that Docker does not list for the container was forgotten.
func (all memberships) lost(network string) bool {
	m, known := all[network]
	return known && !m.Left
}

// notConnected describes a running container that must be connected to a network again.
func notConnected(container, network string, aliases []string, why string) string {
	connect := "docker network connect"
	for _, alias := range aliases {
		connect += " --alias " + shellWord(alias)
	}
	return fmt.Sprintf("the container %s runs without its network %s, which %s; run '%s %s %[1]s' with any further --alias or --ip that it needs, "+
		"or recreate it. If it is not meant to be there, connect and then disconnect it", container, network, why, connect, shellWord(network))
}

func prefixesOf(n runtime.EngineNetwork) (list []netip.Prefix) {
	for _, s := range n.Subnets {
		list = append(list, s.Prefix)
	}
	return list
}

// endpointIn returns a container's endpoint in the network with a name.
func endpointIn(c runtime.Container, network string) (runtime.Endpoint, bool) {
	for _, e := range c.Endpoints {
		if e.Network == network {
			return e, true
		}
	}
	return runtime.Endpoint{}, false
}

// shellWord quotes text for a shell, if it needs that.
func shellWord(text string) string {
	word, _ := syntax.Quote(strings.ReplaceAll(text, "\x00", ""), syntax.LangBash) // fails only for a NUL
	return word
}
