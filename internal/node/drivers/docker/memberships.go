package docker

import (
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
			m := membership{Run: run, Aliases: e.Aliases, Subnets: prefixesOf(n)}
			service := serviceOf(c)
			given := service != "" && c.NetworkMode == n.Name || slices.Contains(all[n.Name].Aliases, service)
			if given && !slices.Contains(m.Aliases, service) {
				m.Aliases = append(slices.Clip(m.Aliases), service)
			}
			all[n.Name] = m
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

// lacksService reports whether a container was connected again without the name of its service.
func (m membership) lacksService(c runtime.Container, e runtime.Endpoint) bool {
	return slices.Contains(m.Aliases, serviceOf(c)) && !slices.Contains(e.Aliases, serviceOf(c))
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
