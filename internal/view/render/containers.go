package render

import (
	"net/netip"
	"strings"

	"weave.example/weave/internal/api"
)

// Containers returns the output of `weave ps`: ID, MAC and addresses, separated by single spaces. It shortens a container ID of 64
// hex digits to 12, unless the request names the containers. A Name follows the ID in parentheses, and on a terminal so does a Health
// the addresses.
func Containers(containers []api.Container, q api.ContainersRequest) string {
	var b strings.Builder
	for _, c := range containers {
		id := shownID(c, q)
		if c.Name != "" {
			id += "(" + c.Name + ")"
		}
		fields := append([]string{id, c.MAC.String()}, api.Texts(c.Addresses)...)
		b.WriteString(strings.Join(fields, " ") + healthMark(c.Health, q.Form()) + "\n")
	}
	return b.String()
}

// ContainerTable is like Containers, with a header, in columns, and with the network of each interface.
func ContainerTable(containers []api.Container, q api.ContainersRequest, networkOf func(api.Container) string) string {
	t := table{dash: true}
	for _, c := range containers {
		t.add(shownID(c, q), c.Name, networkOf(c), c.MAC, strings.Join(api.Texts(c.Addresses), " ")+healthMark(c.Health, api.FormTable))
	}
	return t.headed("ID", "NAME", "NETWORK", "MAC", "ADDRESSES")
}

func shownID(c api.Container, q api.ContainersRequest) string {
	if len(q.Names) == 0 && isEngineID(c.ID) {
		return c.ID[:12]
	}
	return c.ID
}

// healthMark returns what ends the line of a container that is not healthy. Only a terminal gets it, because scripts read the last field.
func healthMark(health string, form api.Form) string {
	if health == "" || form != api.FormTable {
		return ""
	}
	return " (" + health + ")"
}

// Addresses returns the output of attach and detach: bare addresses on one line.
func Addresses(prefixes []netip.Prefix) string {
	parts := make([]string, len(prefixes))
	for i, p := range prefixes {
		parts[i] = p.Addr().String()
	}
	return strings.Join(parts, " ") + "\n"
}

func isEngineID(id string) bool { return len(id) == 64 && strings.Trim(id, "0123456789abcdef") == "" }

// HostContainers returns the output of `weave ps --all-hosts`: a row for each interface, and one for each host that does not answer.
func HostContainers(list []api.HostContainers, form api.Form) string {
	names := peerNames{}
	for _, h := range list {
		names[h.NickName]++
	}
	t := table{dash: true}
	t.add("HOST", "CONTAINER", "ID", "NETWORK", "MAC", "ADDRESSES")
	for _, h := range list {
		host := names.of(h.Name, h.NickName)
		if h.Error != "" {
			t.add(host, "", "", "", "", "")
			t.note(h.Error)
		}
		for _, c := range h.Containers {
			if isEngineID(c.ID) {
				c.ID = c.ID[:12]
			}
			t.add(host, c.Name, c.ID, c.Network, c.MAC, strings.Join(api.Texts(c.Addresses), " ")+healthMark(c.Health, form))
		}
	}
	return t.String()
}
