package api

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// The operations on the network's list of hosts.
var (
	// GetHost describes this host as a survey does, without asking any other.
	GetHost = Op[None, Host]{Route: "GET /host"}
	// ListHosts asks all hosts, and adds those that are down.
	ListHosts = Op[None, HostList]{Route: "GET /hosts"}
	// RemoveHost makes all hosts refuse and forget the host with a peer name. RemovePeer then takes over its addresses.
	RemoveHost = Op[PeerRef, Warnings]{Route: "DELETE /hosts/{peer}"}
	// SyncNetworks returns when Docker, if it runs, has the networks that this host knows. A join ends with it.
	SyncNetworks = Op[None, None]{Route: "POST /networks/sync"}
)

// HostList is the reply of ListHosts.
type HostList struct {
	Hosts    []ListedHost // this host, and then the others by nickname
	Gone     []ListedHost // hosts that were reset or have only visited; targets may still lead to them
	Refused  bool         // the others have removed this host
	Lax      []string     // the nicknames of the hosts that accept a retired password
	Networks []ListedNetwork
	Problems []Finding
}

// ListedNetwork is a network, with the number of its containers on the hosts that are up.
type ListedNetwork struct {
	SurveyNetwork
	Containers int
}

// HostState says whether a host takes part in the network.
type HostState string

// The states of a host.
const (
	HostUp      HostState = "up"
	HostStopped HostState = "stopped" // its daemon does not answer, but the kernel path still reaches its containers
	HostApart   HostState = "apart"   // it has no password in common with this host
	HostDown    HostState = "down"
)

// ListedHost is a row of `weave hosts`.
type ListedHost struct {
	Name, NickName string
	Self           bool
	Address        string // "ip:port", or "" if none is known
	State          HostState
	Path           string  // Link.Path from this host, or ""
	RTT            float64 // milliseconds; 0: not measured
	Containers     int     // of a host that is not up: those that it had, if they are known
	Version        string

	Replaced bool `json:",omitempty"` // it is down, and this host has its nickname and its address

	Ephemeral bool `json:",omitempty"` // it is forgotten when it has been absent for its timeout
}

// Missed reports whether the host is not up although it should be.
func (h ListedHost) Missed() bool { return h.State != HostUp && !h.Ephemeral }

// Label returns the name by which users know the host.
func (h ListedHost) Label() string { return cmp.Or(h.NickName, h.Name) }

// Listed joins the first few names and counts the rest.
func Listed(names []string) string {
	const most = 5
	if more := len(names) - most; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), more)
	}
	return strings.Join(names, ", ")
}

// HostWord returns a word for a host that is safe to paste into a shell.
func HostWord(name, nickname string) string {
	if validHost(strings.Replace(nickname, "@", ".", 1)) {
		return nickname
	}
	return name
}

// Is reports whether a word is the host's name, nickname or address. host2 also stands for the nickname anna@host2.
func (h ListedHost) Is(word string) bool {
	ip, _, _ := net.SplitHostPort(h.Address)
	_, machine, _ := strings.Cut(h.NickName, "@")
	return word != "" && slices.ContainsFunc([]string{h.Name, h.NickName, machine, h.Address, ip}, func(own string) bool { return strings.EqualFold(own, word) })
}

// Find returns the host that a user wants to remove. Among several it prefers one that is down, as after a replacement.
func (l HostList) Find(word string) (ListedHost, error) {
	down := slices.DeleteFunc(slices.Clone(l.Hosts), func(h ListedHost) bool { return h.State != HostDown })
	exact := word != "" && slices.ContainsFunc(l.Hosts, func(h ListedHost) bool { return h.NickName == word })
	for _, among := range [][]ListedHost{down, l.Hosts, l.Gone} {
		var names []string
		var found ListedHost
		for _, h := range among {
			if h.NickName == word && exact || !exact && h.Is(word) {
				found, names = h, append(names, h.Name)
			}
		}
		switch {
		case len(names) == 1:
			return found, nil
		case len(names) > 1:
			return ListedHost{}, Invalid(fmt.Sprintf("%d hosts are called %s: name one of %s, see 'weave hosts --json'", len(names), word, strings.Join(names, ", ")))
		}
	}
	var known []string
	for _, h := range l.Hosts {
		known = append(known, h.Label())
	}
	if near := spelling.Closest(word, known); near != "" {
		return ListedHost{}, Invalid(fmt.Sprintf("no host is called %s; the nearest in 'weave hosts' is %s", word, near))
	}
	return ListedHost{}, Invalid(fmt.Sprintf("no host is called %s: 'weave hosts' lists them", word))
}
