package render

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/api"
)

// overviewRows limits the hosts and the networks of the overview.
const overviewRows = 8

// Count returns a number with its noun, such as "2 hosts".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// HostList returns the output of `weave hosts`. Hosts that share a nickname have their peer names too.
func HostList(hosts []api.ListedHost, form api.Form) string {
	names, t := peerNames{}, table{dash: true}
	for _, h := range hosts {
		names[h.NickName]++
	}
	for _, h := range hosts {
		name, rtt, containers := h.Label(), "", ""
		if names[h.NickName] > 1 {
			name = label(h.Name, h.NickName)
		}
		if h.Self {
			h.Path = "self"
		}
		if h.RTT > 0 {
			rtt = milliseconds(h.RTT)
		}
		if h.Version != "" || h.Containers > 0 {
			containers = strconv.Itoa(h.Containers)
		}
		state := string(h.State)
		if h.Ephemeral && form == api.FormTable {
			state += " (ephemeral)"
		}
		t.add(name, h.Address, state, h.Path, rtt, containers, h.Version)
	}
	if form != api.FormTable {
		return t.String()
	}
	return t.headed("HOST", "ADDRESS", "STATE", "PATH", "RTT", "CONTAINERS", "VERSION")
}

// Overview returns the output of `weave status` for people: this host, all hosts, the networks and the problems.
func Overview(r api.Report, list api.HostList) string {
	hosts := list.Hosts
	if len(hosts) > overviewRows { // keep this host, and those that need attention
		ordinary := func(h api.ListedHost) bool { return !h.Missed() && !h.Self }
		hosts = slices.DeleteFunc(slices.Clone(hosts), ordinary)
		for _, h := range list.Hosts {
			if ordinary(h) {
				hosts = append(hosts, h)
			}
		}
		hosts = hosts[:overviewRows]
	}
	return strings.Join([]string{
		thisHost(r, list),
		HostList(hosts, api.FormTable) + more(len(list.Hosts)-len(hosts), "weave hosts"),
		networkRows(list.Networks),
		findings(list.Problems),
	}, "\n")
}

// more returns the line for rows that are left out, or "".
func more(rows int, command string) string {
	if rows <= 0 {
		return ""
	}
	return fmt.Sprintf("and %d more: see '%s'\n", rows, command)
}

func thisHost(r api.Report, list api.HostList) string {
	text := r.Router.NickName + " runs weave " + r.Version
	if r.Runtime != nil {
		for _, e := range r.Runtime.Engines {
			if e.Connected {
				text += ", " + e.Name + " " + e.Version
			}
		}
	}
	switch {
	case !r.Router.Encryption:
		text += ". The network has no password; 'weave invite' closes it."
	case len(list.Lax) > 0:
		text += ". A retired password still works on " + api.Listed(list.Lax) + "."
	default:
		text += ". The network has a password."
	}
	switch {
	case r.Policy == nil, r.Policy.OnlyLabels:
	case r.Policy.Audit:
		text += " Its policy only audits."
	default:
		text += " A policy is set."
	}
	return wrap(OneLine(text), tableWidth, "")
}

func networkRows(networks []api.ListedNetwork) string {
	t := table{dash: true}
	for _, n := range networks[:min(len(networks), overviewRows)] {
		t.add(n.Name, strings.Join(n.Subnets, " "), n.Containers)
	}
	return t.headed("NETWORK", "SUBNETS", "CONTAINERS") + more(len(networks)-overviewRows, "weave status networks")
}

func findings(all []api.Finding) string {
	if len(all) == 0 {
		return "No problems.\n"
	}
	text := Count(len(all), "problem") + ":\n"
	for _, f := range all[:min(len(all), maxWarnings)] {
		text += "- " + OneLine(f.Where+": "+f.Text) + "\n" // not wrapped, so that its command can be copied
	}
	return text + more(len(all)-maxWarnings, "weave status --all-hosts")
}

// Launched returns the output of `weave launch` for people.
func Launched(r api.Report) string {
	var others []string
	for _, c := range r.Router.Connections {
		if c.Peer != "" {
			others = append(others, c.NickName)
		}
	}
	slices.Sort(others)
	text := "weave runs on " + r.Router.NickName
	switch {
	case len(others) > 0:
		text += ", and is connected to " + api.Listed(others) + "."
	case len(r.Router.Targets)+len(r.Router.Connections) > 0:
		text += ", and has reached no other host yet. 'weave status' shows when it has."
	default:
		text += ". 'weave invite' prints the command that adds another host."
	}
	return OneLine(text) + "\n"
}

// Restored says what `weave restore` has restored, and what the network will overrule.
func Restored(r api.Restored) string {
	if r.BeforeJoin {
		return "Restored the key of " + r.Name + ", its addresses, names and services.\n" +
			"The backup is from before this host joined its network. The host is now outside it, and admits no other host.\n" +
			"'weave join' with a new invitation brings it back. Otherwise run 'weave remove " + r.Name + "' in that network."
	}
	passwords := "It has no password, so any host can join this one."
	switch {
	case r.Outdated:
		passwords = "Its password was retired since, so this host keeps the present one."
	case r.Passwords > 0:
		passwords = "It has " + Count(r.Passwords, "password") + ". If the network has rotated since, this host stays out until 'weave join'."
	}
	if r.Unconfirmed {
		passwords += "\nHosts that the backup does not know are refused until this one has met a known host or a target, or until 'weave invite'."
	}
	return fmt.Sprintf("Restored the key of %s, its addresses, names and services, and its targets: %s.\n%s\n"+
		"The other hosts overrule it where they know better: the policy, networks, clients, removed hosts and the shares of the range.",
		r.Name, list(r.Targets), passwords)
}
